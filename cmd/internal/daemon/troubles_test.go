package daemon

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestWarnedOnce(t *testing.T) {
	var log bytes.Buffer
	told := warnedOf{log: zerolog.New(&log)}
	for _, step := range []struct {
		warnings []string
		lines    []string
	}{
		{nil, nil},
		{[]string{"the door is gone"}, []string{"warn", "the door is gone"}},
		{[]string{"the door is gone"}, nil},
		{[]string{"no priority", "the door is gone"}, []string{"warn", "no priority"}},
		{[]string{"no priority"}, []string{"info", "the door is gone", "over"}},
	} {
		log.Reset()
		told.look(step.warnings)
		if got := strings.Count(log.String(), "\n"); got != min(len(step.lines), 1) {
			t.Errorf("warnings %q: the log got %d lines: %s", step.warnings, got, &log)
		}
		for _, want := range step.lines {
			if !strings.Contains(log.String(), want) {
				t.Errorf("warnings %q: the log says %s, expected %q in it", step.warnings, &log, want)
			}
		}
	}
}

// vain calls two daemons that do not answer.
type vain struct{}

func (vain) InboundFailures() []rpc.Failing { return nil }

func (vain) Failing() []rpc.Failing {
	return []rpc.Failing{{Address: "10.0.0.7:7746", Why: "no route to host"}, {Address: "cn009:7746", Why: "no such host"}}
}

// TestUncallable: a member whose kernel answers while its daemon cannot be called is told of; one that is away is not.
func TestUncallable(t *testing.T) {
	b, _, _ := snapshottest.OneGroup()
	s := &troubles{State: b, sender: vain{}}
	seen := *s.Host()
	own := &seen.Status.Group
	slot := own.Roster.Seats[1].Slot
	own.Roster = &control.Roster{Seats: slices.Clone(own.Roster.Seats)}
	own.Roster.Seats[1].RPC = "10.0.0.7:7746" // as vain tells of it
	own.Members.Set(slot)
	for state, want := range map[view.State]int{view.Alive: 1, view.Stale: 0} {
		own.States[slot] = state
		s.SetHost(&seen)
		if list := s.uncallable(); len(list) != want || want == 1 && !strings.Contains(list[0], own.Roster.Seats[1].Name+" lives, but cannot be called") {
			t.Errorf("%v: %q", state, list)
		}
	}
}

// TestWhoMayChangeWhatIsRead: a key or configuration in a folder that anybody may write is told of.
func TestWhoMayChangeWhatIsRead(t *testing.T) {
	dir := t.TempDir()
	s := &troubles{State: &snapshot.State{Config: &config.Config{File: filepath.Join(dir, "rollcall.toml"), KeyFile: filepath.Join(dir, "none"), StateDir: dir}}}
	for mode, want := range map[os.FileMode]bool{0o777: true, 0o755: false} {
		must.Do(t, os.Chmod(dir, mode))
		s.seeWhoMayChange()
		if got := s.changeable.Text(); (got != "") != want || want && !strings.Contains(got, "chmod go-w "+dir) {
			t.Errorf("in a folder of mode %o: %q", mode, got)
		}
	}
}

// A thread that keeps the beat is told once, with the reason, and so is that it does no longer; what was
// configured is not worth a word.
func TestPacingIsTold(t *testing.T) {
	var log bytes.Buffer
	told := pacingTold{log: zerolog.New(&log)}
	for _, c := range []struct{ refused, attach, want string }{
		{"", dataplane.AttachAuto, ""},
		{dataplane.ByConfiguration, dataplane.AttachAuto, ""},
		{"the socket plane has no clock", dataplane.AttachSocket, ""},
		{"no TBF here", dataplane.AttachAuto, `"level":"warn","why":"no TBF here"`},
		{"no TBF here", dataplane.AttachAuto, ""},
		{"", dataplane.AttachAuto, `"level":"info"`},
		{"", dataplane.AttachAuto, ""},
	} {
		log.Reset()
		told.look(&dataplane.Description{Pacing: dataplane.Pacing{Refused: c.refused}}, c.attach)
		if got := log.String(); !strings.Contains(got, c.want) || (c.want == "") != (got == "") || strings.Count(got, "\n") > 1 {
			t.Errorf("after %q of attach %s the log says %q, want %q", c.refused, c.attach, got, c.want)
		}
	}
}

// TestStayedOutlivesTheDaemon: the next one knows whether the node is to stay out, and since when.
func TestStayedOutlivesTheDaemon(t *testing.T) {
	dir := t.TempDir()
	next := func() *stayed {
		s := &stayed{dir: dir}
		s.load()
		return s
	}
	if s := next(); !s.out().IsZero() {
		t.Errorf("out since %v though nobody said so", s.out())
	}
	s := next()
	s.set(false)
	s.set(true)
	since := s.out()
	s.set(true)
	if since.IsZero() || !s.out().Equal(since) || !next().out().Equal(since) {
		t.Errorf("out since %v, then %v, then %v", since, s.out(), next().out())
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, statedir.LeftFile), []byte("yes\n"), 0o600))
	if s := next(); s.out().IsZero() {
		t.Error("a file that somebody wrote by hand says nothing")
	}
	next().set(false)
	if s := next(); !s.out().IsZero() || s.forget.Text() != "" {
		t.Errorf("out since %v though it joined", s.out())
	}
}

// TestStayedFindsRoom: what could not be written holds, is warned of, and is written as soon as it can be.
func TestStayedFindsRoom(t *testing.T) {
	s := &stayed{dir: filepath.Join(t.TempDir(), "later")}
	s.set(true)
	if w := s.forget.Text(); s.out().IsZero() || !strings.Contains(w, "would bring this node back") {
		t.Errorf("out since %v, warnings %q", s.out(), w)
	}
	must.Do(t, os.Mkdir(s.dir, 0o700))
	for end := time.Now().Add(time.Minute); s.forget.Text() != "" && time.Now().Before(end); time.Sleep(time.Millisecond) {
		s.pass()
	}
	next := &stayed{dir: s.dir}
	if next.load(); !next.out().Equal(s.out()) {
		t.Errorf("the next daemon has it out since %v, want %v", next.out(), s.out())
	}
}

// TestEveryEventHasItsLine: what happens is told in words, whatever kind it is of.
func TestEveryEventHasItsLine(t *testing.T) {
	for k := control.EventInstalled; k < control.EventKinds; k++ {
		if eventMessages[k] == "" || k.String() == "" {
			t.Errorf("kind %d, %q, is logged as %q", k, k, eventMessages[k])
		}
	}
}

// TestOnlyARemovedNodeIsSaidToBe: one that gives a seat of a higher level to another is in the cluster as before.
func TestOnlyARemovedNodeIsSaidToBe(t *testing.T) {
	for level, want := range map[uint8]bool{0: true, 1: false} {
		var text bytes.Buffer
		logEvent(zerolog.New(&text), &control.Event{Kind: control.EventRemoved, Level: level}, nil)
		line := text.String()
		if strings.Contains(line, "this node was removed") != want || strings.Contains(line, `"level":"warn"`) != want {
			t.Errorf("level %d: logged %s", level, line)
		}
	}
}

// TestStatusFollowsTheLease: `systemctl status` must not go on showing a view that this node
// may not trust any more.
func TestStatusFollowsTheLease(t *testing.T) {
	readers, err := publish.NewPublisher(make([]byte, 1<<16))
	must.Do(t, err)
	a := &views{log: zerolog.Nop(), publisher: readers, board: &snapshot.State{}, notifier: newNotifier(), hooks: hooks.New(hooks.Options{}), summary: "epoch 7"}
	for _, step := range []struct {
		valid bool
		want  string
	}{{false, "not valid: epoch 7"}, {true, "epoch 7"}} {
		a.validity(step.valid)
		if got := <-a.notifier.status; got != step.want {
			t.Errorf("valid %v: status %q, want %q", step.valid, got, step.want)
		}
	}
}
