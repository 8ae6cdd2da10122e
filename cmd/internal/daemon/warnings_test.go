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
	"rollcall/cmd/internal/daemon/readers"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestWarningsAreLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	logger := warningLogger{log: zerolog.New(&log)}
	for _, step := range []struct {
		warnings []string
		lines    []string
	}{
		{nil, nil},
		{[]string{"program detached"}, []string{"warn", "program detached"}},
		{[]string{"program detached"}, nil},
		{[]string{"no priority", "program detached"}, []string{"warn", "no priority"}},
		{[]string{"no priority"}, []string{"info", "program detached", "cleared"}},
	} {
		log.Reset()
		logger.update(step.warnings)
		if got := strings.Count(log.String(), "\n"); got != min(len(step.lines), 1) {
			t.Errorf("warnings %q: the log got %d lines: %s", step.warnings, got, &log)
		}
		for _, want := range step.lines {
			if !strings.Contains(log.String(), want) {
				t.Errorf("warnings %q: the log is %s, want it to contain %q", step.warnings, &log, want)
			}
		}
	}
}

// failingSender reports the same failures in both directions.
type failingSender []rpc.Failing

func (s failingSender) InboundFailures() []rpc.Failing { return s }
func (s failingSender) Failing() []rpc.Failing         { return s }

// A member causes a warning only if RPCs kept failing while its daemon was alive.
func TestUnreachableMemberCausesWarning(t *testing.T) {
	for name, c := range map[string]struct {
		state       view.State
		since, last time.Duration // the first and the latest failure, counted from the member's join
		want        int
	}{
		"keeps failing":           {view.Alive, time.Second, 12 * time.Second, 1},
		"stale":                   {view.Stale, time.Second, 12 * time.Second, 0},
		"failed once":             {view.Alive, 20 * time.Second, 20 * time.Second, 0},
		"failed before its start": {view.Alive, -20 * time.Second, -time.Second, 0},
		"failed during its start": {view.Alive, -20 * time.Second, time.Second, 0},
	} {
		b, _, _ := snapshottest.OneGroup()
		joined := time.Now().Add(-time.Minute)
		b.Install(b.Installed().WithHistory(slices.Repeat([]snapshot.Moment{snapshot.MomentOf(joined)}, 3), nil))
		own := &b.Host().Status.Group
		own.Roster.Entries[1].RPC, own.States[1] = "10.0.0.7:7746", c.state
		own.Members.Set(1)
		s := &warningSet{State: b, sender: failingSender{
			{Address: "10.0.0.7:7746", Why: "i/o timeout", Since: joined.Add(c.since), Last: joined.Add(c.last)},
			{Address: "cn009:7746", Why: "no such host", Since: joined, Last: time.Now()},
		}}
		list := s.unreachableMembers()
		if len(list) != c.want ||
			c.want == 1 && !(strings.Contains(list[0], "cn002 is running but unreachable") && strings.Contains(list[0], "`rollcall ping cn002`")) {
			t.Errorf("%s: %q", name, list)
		}
	}
}

// A peer that cannot connect to this daemon causes a warning only if it keeps reporting that. The warning names that
// peer, and suggests a test for packet loss.
func TestInboundFailureNamesThePeer(t *testing.T) {
	b, _, _ := snapshottest.OneGroup()
	first := time.Now().Add(-2 * unreachableAfter)
	failures := failingSender{{Address: "10.0.0.7:7746", Why: "i/o timeout", Since: first, Last: first}}
	s := &warningSet{State: b, sender: failures}
	if got := s.inboundFailure(unreachableAfter); got != "" {
		t.Errorf("one old report causes the warning %q", got)
	}
	failures[0].Last = time.Now()
	got := s.inboundFailure(unreachableAfter)
	if !strings.HasPrefix(got, "the daemon at 10.0.0.7 cannot connect") || !strings.Contains(got, "`rollcall ping 10.0.0.7`") {
		t.Errorf("repeated reports cause the warning %q", got)
	}
}

// A key or configuration file in a world-writable directory causes a warning.
func TestUnsafePermissionsCauseWarning(t *testing.T) {
	dir := t.TempDir()
	s := &warningSet{State: &snapshot.State{Config: &config.Config{
		File: filepath.Join(dir, "rollcall.toml"), KeyFile: filepath.Join(dir, "none"), StateDir: dir,
	}}}
	for mode, want := range map[os.FileMode]bool{0o777: true, 0o755: false} {
		must.Do(t, os.Chmod(dir, mode))
		s.checkPermissions()
		if got := s.permissions.Text(); (got != "") != want || want && !strings.Contains(got, "chmod go-w "+dir) {
			t.Errorf("in a directory with mode %o: %q", mode, got)
		}
	}
}

// The fallback to a pacing thread is logged once with its reason, and so is the return to the kernel. A thread that the
// configuration asks for is not logged.
func TestPacingChangesAreLogged(t *testing.T) {
	var log bytes.Buffer
	logger := pacingLogger{log: zerolog.New(&log)}
	for _, c := range []struct{ refused, attach, want string }{
		{"", plane.AttachAuto, ""},
		{plane.ByConfiguration, plane.AttachAuto, ""},
		{"the socket plane has no clock", plane.AttachSocket, ""},
		{"no TBF here", plane.AttachAuto, `"level":"warn","why":"no TBF here"`},
		{"no TBF here", plane.AttachAuto, ""},
		{"", plane.AttachAuto, `"level":"info"`},
		{"", plane.AttachAuto, ""},
	} {
		log.Reset()
		logger.update(&plane.Description{Pacing: plane.Pacing{Refused: c.refused}}, c.attach)
		if got := log.String(); !strings.Contains(got, c.want) || (c.want == "") != (got == "") || strings.Count(got, "\n") > 1 {
			t.Errorf("after %q with attach = %s, the log is %q, want %q", c.refused, c.attach, got, c.want)
		}
	}
}

// The next daemon knows whether the node must stay out, and since when.
func TestLeaveStateSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	next := func() *leaveState {
		s := &leaveState{dir: dir}
		s.load()
		return s
	}
	if s := next(); !s.leftAt().IsZero() {
		t.Errorf("out since %v although it never left", s.leftAt())
	}
	s := next()
	<-s.set(false)
	<-s.set(true)
	since := s.leftAt()
	<-s.set(true)
	if since.IsZero() || !s.leftAt().Equal(since) || !next().leftAt().Equal(since) {
		t.Errorf("out since %v, then %v, then %v", since, s.leftAt(), next().leftAt())
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, statedir.LeftFile), []byte("yes\n"), 0o600))
	if s := next(); s.leftAt().IsZero() {
		t.Error("a handwritten file was ignored")
	}
	<-next().set(false)
	if s := next(); !s.leftAt().IsZero() || s.unsaved.Text() != "" {
		t.Errorf("out since %v though it joined", s.leftAt())
	}
}

// If the state cannot be written, it still applies, causes a warning, and is written as soon as possible.
func TestLeaveStateWriteIsRetried(t *testing.T) {
	s := &leaveState{dir: filepath.Join(t.TempDir(), "later")}
	<-s.set(true)
	if w := s.unsaved.Text(); s.leftAt().IsZero() || !strings.Contains(w, "would make this node rejoin") {
		t.Errorf("out since %v, warnings %q", s.leftAt(), w)
	}
	must.Do(t, os.Mkdir(s.dir, 0o700))
	for end := time.Now().Add(time.Minute); s.unsaved.Text() != "" && time.Now().Before(end); time.Sleep(time.Millisecond) {
		s.retrySave()
	}
	next := &leaveState{dir: s.dir}
	if next.load(); !next.leftAt().Equal(s.leftAt()) {
		t.Errorf("the next daemon sees the node as out since %v, want %v", next.leftAt(), s.leftAt())
	}
}

// Every kind of event has a name and a log message.
func TestEveryEventHasALogMessage(t *testing.T) {
	for k := protocol.EventInstalled; k < protocol.EventKinds; k++ {
		if eventMessages[k] == "" || k.String() == "" {
			t.Errorf("kind %d, %q, is logged as %q", k, k, eventMessages[k])
		}
	}
}

// A node that only loses its membership of the top level is still in the cluster, so it is not logged as removed.
func TestLeavingTopLevelIsNotLoggedAsRemoval(t *testing.T) {
	for level, want := range map[uint8]bool{0: true, 1: false} {
		var text bytes.Buffer
		logEvent(zerolog.New(&text), &protocol.Event{Kind: protocol.EventRemoved, Level: level}, nil, expectations{})
		line := text.String()
		if strings.Contains(line, "this node was removed") != want || strings.Contains(line, `"level":"warn"`) != want {
			t.Errorf("level %d: logged %s", level, line)
		}
	}
}

// `systemctl status` shows whether the view is valid.
func TestStatusFollowsTheLease(t *testing.T) {
	publisher, err := publish.NewPublisher(make([]byte, 1<<16))
	must.Do(t, err)
	a := &viewPublisher{
		log: zerolog.Nop(), publisher: publisher, watchers: readers.NewWaker(), state: &snapshot.State{},
		notifier: newNotifier(), hooks: hooks.New(hooks.Options{}), summary: "epoch 7",
	}
	for _, step := range []struct {
		valid bool
		want  string
	}{{false, "not valid: epoch 7"}, {true, "epoch 7"}} {
		a.reportValidity(step.valid)
		if got := <-a.notifier.status; got != step.want {
			t.Errorf("valid %v: status %q, want %q", step.valid, got, step.want)
		}
	}
}
