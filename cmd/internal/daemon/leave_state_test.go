package daemon

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control/protocol"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// loadLeaveState starts a daemon of the named node on a state directory.
func loadLeaveState(dir, node string) *leaveState {
	s := &leaveState{dir: dir, node: node}
	s.load()
	return s
}

// The files of a node that left under release 0.3.
const (
	releasedLeft   = `{"since":"2026-12-19T10:00:00Z"}` + "\n"
	releasedEvents = `{"boot":"b","cluster":"lab","number":7,"kind":"left","at":"2026-12-19T10:00:00.4Z","node":"n04"}` + "\n"
)

func TestCloneOfNodeThatLeftJoins(t *testing.T) {
	for name, leave := range map[string]func(dir string){
		"this release": func(dir string) { <-loadLeaveState(dir, "n04").set(true) },
		"release 0.3": func(dir string) {
			must.Do(t, os.WriteFile(filepath.Join(dir, statedir.LeftFile), []byte(releasedLeft), 0o600))
			must.Do(t, os.WriteFile(filepath.Join(dir, statedir.EventsFile), []byte(releasedEvents), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			leave(dir)
			if s := loadLeaveState(dir, "n04"); s.leftAt().IsZero() || s.cloned.Text() != "" {
				t.Errorf("the node that left is out since %v, with the warning %q", s.leftAt(), s.cloned.Text())
			}
			if s := loadLeaveState(dir, "n05"); !s.leftAt().IsZero() || !strings.Contains(s.cloned.Text(), "copied from n04") {
				t.Errorf("the clone is out since %v, with the warning %q", s.leftAt(), s.cloned.Text())
			}
			if _, err := os.Stat(filepath.Join(dir, statedir.LeftFile)); err == nil {
				t.Error("the clone kept the file, which would keep it out after a downgrade")
			}
		})
	}
}

func TestLeftFileIsCompatible(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, statedir.LeftFile)
	must.Do(t, os.WriteFile(path, []byte(releasedLeft), 0o600))
	s, want := loadLeaveState(dir, "n04"), time.Date(2026, 12, 19, 10, 0, 0, 0, time.UTC)
	if !s.leftAt().Equal(want) {
		t.Errorf("a file without an owner keeps the node out since %v, want %v", s.leftAt(), want)
	}
	<-s.set(true)
	written, err := os.ReadFile(path)
	must.Do(t, err)
	var released struct { // Release 0.3 decodes into this type, and ignores unknown fields.
		Since time.Time `json:"since"`
	}
	if err := json.Unmarshal(written, &released); err != nil || !released.Since.Equal(want) {
		t.Errorf("release 0.3 reads %s as %v: %v", written, released.Since, err)
	}
}

// The unit's leave during a shutdown must not undo a leave that the operator has requested earlier.
func TestOnlyJoinUndoesLeave(t *testing.T) {
	dir := t.TempDir()
	d := &daemon{
		effectRunner: &effectRunner{warnings: &warningSet{leave: leaveState{dir: dir, node: "n04"}}},
		loop:         newLoop(nil, &fakeNode{}, &fakeNode{}),
	}
	for _, step := range []struct {
		order    publish.Order
		staysOut bool
	}{
		{publish.Order{Verb: publish.Leave, UntilStart: true}, false},
		{publish.Order{Verb: publish.Leave}, true},
		{publish.Order{Verb: publish.Leave, UntilStart: true}, true},
		{publish.Order{Verb: publish.Shutdown}, true},
		{publish.Order{Verb: publish.Join}, false},
	} {
		go func() { (<-d.loop.inbox).done <- nil }()
		must.Do(t, d.Submit(t.Context(), step.order, protocol.HostInput{}))
		if got := !loadLeaveState(dir, "n04").leftAt().IsZero(); got != step.staysOut {
			t.Errorf("after %+v, the next daemon stays out: %v, want %v", step.order, got, step.staysOut)
		}
	}
}

func TestUnreadableLeftFileKeepsNodeOut(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.Mkdir(filepath.Join(dir, statedir.LeftFile), 0o700)) // Even root cannot read a directory.
	if loadLeaveState(dir, "n04").leftAt().IsZero() {
		t.Error("the node joins")
	}
}

// orderWithStateDir sends a command to a daemon whose loop accepts it.
func orderWithStateDir(t *testing.T, dir string, verb publish.Verb) (*leaveState, error) {
	d := &daemon{effectRunner: &effectRunner{warnings: &warningSet{leave: leaveState{dir: dir}}}, loop: newLoop(nil, &fakeNode{}, &fakeNode{})}
	go func() { (<-d.loop.inbox).done <- nil }()
	return &d.warnings.leave, d.Submit(t.Context(), publish.Order{Verb: verb}, protocol.HostInput{})
}

func TestUnsavedLeaveOrJoinIsAnError(t *testing.T) {
	full, readOnly := must.Mount(t, "tmpfs", "size=1"), must.Mount(t, "tmpfs", "")
	must.Do(t, os.WriteFile(filepath.Join(full, "filler"), make([]byte, os.Getpagesize()), 0o600))
	must.Do(t, <-loadLeaveState(readOnly, "").set(true))
	must.Do(t, unix.Mount("", readOnly, "", unix.MS_REMOUNT|unix.MS_RDONLY|unix.MS_BIND, ""))
	for _, c := range []struct {
		dir   string
		verb  publish.Verb
		cause error
	}{{full, publish.Leave, unix.ENOSPC}, {readOnly, publish.Leave, unix.EROFS}, {readOnly, publish.Join, unix.EROFS}, {full, publish.Join, nil}} {
		s, err := orderWithStateDir(t, c.dir, c.verb)
		if !errors.Is(err, c.cause) || err != nil && !strings.Contains(err.Error(), "free space in state_dir "+c.dir) {
			t.Errorf("%s: got %v, want the cause %v and a remedy", c.verb, err, c.cause)
		}
		if s.leftAt().IsZero() != (c.verb == publish.Join) || s.isUnsaved() != (c.cause != nil) {
			t.Errorf("%+v: out since %v, unsaved %v", c, s.leftAt(), s.isUnsaved())
		}
	}
}

func TestHungWriteIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := statedir.AwaitWrite(t.Context(), "dir", nil); err == nil || !strings.Contains(err.Error(), "has not finished") {
			t.Errorf("got %v", err)
		}
	})
}
