package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/control/protocol"
	"rollcall/view"
	"rollcall/view/publish"
)

// follow starts a command whose output the test reads line by line while it runs.
func follow(t *testing.T, socket string, args ...string) (lines *bufio.Scanner, stop func() int) {
	t.Helper()
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	code := make(chan int, 1)
	env := command.Environment{Stdout: w, Stderr: io.Discard, Getenv: func(string) string { return socket }}
	go func() {
		code <- command.Run(ctx, env, commands, args)
		w.Close()
	}()
	return bufio.NewScanner(r), func() int {
		cancel()
		go io.Copy(io.Discard, r)
		return <-code
	}
}

func TestWatchShowsEachChange(t *testing.T) {
	for _, args := range [][]string{{"watch", "-o", "json"}, {"view", "--watch", "-o", "json"}} {
		f := clitest.Start(t)
		lines, stop := follow(t, f.Socket, args...)
		for epoch := uint64(7); epoch < 10; epoch++ {
			if !lines.Scan() {
				t.Fatalf("%v: ended before epoch %d", args, epoch)
			}
			var d publish.Document
			if err := json.Unmarshal(lines.Bytes(), &d); err != nil || d.Epoch != epoch {
				t.Fatalf("%v: epoch %d, error %v, want epoch %d", args, d.Epoch, err, epoch)
			}
			f.Set(func(d *publish.Document) { *d = clitest.Document(epoch + 1) })
		}
		if code := stop(); code != command.ExitOK {
			t.Errorf("%v: interrupted: exit %d", args, code)
		}
	}
}

func TestWatchNodeset(t *testing.T) {
	f := clitest.Start(t)
	lines, stop := follow(t, f.Socket, "watch", "-o", "nodeset", "-s", "alive")
	for _, want := range []string{"cn[001,003]", "cn003"} {
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("got %q, want %q", lines.Text(), want)
		}
		f.Set(func(d *publish.Document) {
			members := append([]publish.Member(nil), d.Members...)
			members[0].State = view.Suspect
			d.Members = members
		})
	}
	stop()
}

func TestEventsAcceptEveryKind(t *testing.T) {
	for k := protocol.EventInstalled; k < protocol.EventKinds; k++ {
		if err := (&eventsFlags{kinds: []string{k.String()}}).parse(new(cobra.Command)); k.String() == "" || err != nil {
			t.Errorf("kind %d, %q: %v", k, k, err)
		}
	}
	if err := (&eventsFlags{kinds: []string{""}}).parse(new(cobra.Command)); err == nil {
		t.Error("an empty kind was accepted")
	}
}

func TestEventsFollow(t *testing.T) {
	f := clitest.Start(t)
	lines, stop := follow(t, f.Socket, "events", "--watch", "--since", "3", "-o", "json")
	for number := uint64(4); number < 7; number++ {
		var e publish.EventDocument
		if !lines.Scan() || json.Unmarshal(lines.Bytes(), &e) != nil || e.Number != number {
			t.Fatalf("got %q, want event %d", lines.Text(), number)
		}
		f.Mu.Lock()
		f.History = append(f.History, publish.EventDocument{Number: number + 1, Kind: "installed"})
		f.Mu.Unlock()
		f.Raise()
	}
	stop()
}

func TestWaitEndsWhenTheStateIsReached(t *testing.T) {
	f := clitest.Start(t)
	ended := make(chan clitest.Result, 1)
	go func() { ended <- invoke(t.Context(), f.Socket, "wait", "cn[001-003]", "alive") }()
	// Only the last of these views ends the wait, regardless of when the command starts.
	f.Set(func(d *publish.Document) { d.Valid = false })
	f.Set(func(d *publish.Document) {
		*d = clitest.Document(8)
		members := append([]publish.Member(nil), d.Members...)
		for i := range members {
			members[i].State = view.Alive
		}
		d.Members = members
	})
	if r := <-ended; r.Code != command.ExitOK || r.Stdout != "" || r.Stderr != "" {
		t.Errorf("wait: %v", r)
	}
}

// TestWaitCountsExcludedNodeAsGone checks that waiting for "gone" accepts quarantine and probation. A removed node may
// enter these states immediately, because it tries to rejoin.
func TestWaitCountsExcludedNodeAsGone(t *testing.T) {
	for state, want := range map[view.State]string{
		view.Gone: "", view.Quarantined: "", view.Probation: "", view.Alive: "cn001 alive", view.Left: "cn001 left",
	} {
		d := &publish.Document{Valid: true, Members: []publish.Member{{Name: "cn001", State: state}}}
		if got := describeMismatches(d, []string{"cn001"}, view.Gone); got != want {
			t.Errorf("%v, waited for as gone: %q, want %q", state, got, want)
		}
	}
	d := &publish.Document{Valid: true, Members: []publish.Member{{Name: "cn001", State: view.Gone}}}
	if describeMismatches(d, []string{"cn001"}, view.Quarantined) == "" {
		t.Error("a gone node counts as quarantined")
	}
}

func TestWaitAnyNeedsOneNodeInAValidView(t *testing.T) {
	f := clitest.Start(t)
	if r := invoke(t.Context(), f.Socket, "wait", "--any", "cn[001-004]", "gone", "-t", "1m"); r.Code != command.ExitOK || r.Stdout != "cn004\n" {
		t.Errorf("with one gone node: %v", r)
	}
	if r := invoke(t.Context(), f.Socket, "wait", "--any", "cn[001-003]", "gone", "-t", "300ms"); r.Code != command.ExitTimeout || r.Stdout != "" {
		t.Errorf("without a gone node: %v", r)
	}
	f.Set(func(d *publish.Document) { d.Valid = false })
	if r := invoke(t.Context(), f.Socket, "wait", "--any", "cn[001-004]", "gone", "-t", "300ms"); r.Code != command.ExitTimeout || r.Stdout != "" {
		t.Errorf("with an invalid view: %v", r)
	}
}

func TestWaitTimesOut(t *testing.T) {
	f := clitest.Start(t)
	r := invoke(t.Context(), f.Socket, "wait", "cn[001-004]", "alive", "-t", "300ms")
	if r.Code != command.ExitTimeout {
		t.Fatalf("exit %d, want %d", r.Code, command.ExitTimeout)
	}
	for _, want := range []string{"cn002 stale", "cn004 gone"} {
		if !strings.Contains(r.Stderr, want) {
			t.Errorf("%q does not say %q", r.Stderr, want)
		}
	}
	f.Set(func(d *publish.Document) { d.Valid = false })
	if r := invoke(t.Context(), f.Socket, "wait", "cn001", "alive", "-t", "300ms"); r.Code != command.ExitTimeout ||
		!strings.Contains(r.Stderr, "not valid") {
		t.Errorf("with an invalid view: %v", r)
	}
}

func TestStatusRefreshes(t *testing.T) {
	f := clitest.Start(t)
	lines, stop := follow(t, f.Socket, "status", "--watch", "-o", "json")
	for range 2 {
		var d publish.StatusDocument
		if !lines.Scan() || json.Unmarshal(lines.Bytes(), &d) != nil || d.Node != "cn001" {
			t.Fatalf("got %q", lines.Text())
		}
	}
	if code := stop(); code != command.ExitOK {
		t.Errorf("interrupted: exit %d", code)
	}
}

// TestCommandsOutliveTheDaemon checks that commands that keep running continue after the daemon restarts, as it does
// during an upgrade.
func TestCommandsOutliveTheDaemon(t *testing.T) {
	t.Parallel()
	const looks = 4 // This is more than the refreshes that can be in flight when the daemon stops.
	for _, c := range []struct{ command, next string }{
		{"watch", `"epoch":99,`}, {"view --watch", `"epoch":99,`}, {"events --watch", `"number":99,`},
		{"status --watch", ""}, {"tree --watch", ""}, {"vc list --watch", ""},
	} {
		f := clitest.Start(t)
		lines, stop := follow(t, f.Socket, append(strings.Fields(c.command), "-o", "json")...)
		if !lines.Scan() {
			t.Fatalf("%s: exited immediately", c.command)
		}
		f.Stop()
		f.Doc.Epoch, f.History = 99, append(f.History, publish.EventDocument{Number: 99})
		back := make(chan struct{})
		time.AfterFunc(2*command.RefreshInterval, func() { f.Serve(t); close(back) }) // Until then, the command's requests fail.
		for n := 0; c.next != "" || n < looks; n++ {
			if !lines.Scan() {
				t.Fatalf("%s: exited when the daemon stopped", c.command)
			}
			if c.next != "" && strings.Contains(lines.Text(), c.next) {
				break
			}
		}
		<-back
		if code := stop(); code != command.ExitOK {
			t.Errorf("%s: interrupted: exit %d", c.command, code)
		}
	}
}

// TestWaitOutlivesTheDaemon checks that a restart of the daemon ends neither wait nor vc wait.
func TestWaitOutlivesTheDaemon(t *testing.T) {
	t.Parallel()
	f := clitest.Start(t)
	ended := make(chan clitest.Result, 1)
	go func() { ended <- invoke(t.Context(), f.Socket, "wait", "cn001", "gone", "-t", "1m") }()
	f.Mu.Lock()
	for f.ViewRequests == 0 {
		f.Mu.Unlock()
		time.Sleep(time.Millisecond)
		f.Mu.Lock()
	}
	f.Mu.Unlock()
	f.Stop()
	f.Doc.Members = append([]publish.Member{}, f.Doc.Members...)
	f.Doc.Members[0].State = view.Gone
	f.Serve(t)
	if r := <-ended; r.Code != command.ExitOK {
		t.Errorf("wait: %v", r)
	}
	go func() { ended <- invoke(t.Context(), f.Socket, "vc", "wait", "mpi", "-t", "3s") }()
	time.Sleep(command.RefreshInterval / 2)
	f.Stop()
	f.Serve(t)
	if r := <-ended; r.Code != command.ExitTimeout {
		t.Errorf("vc wait: %v", r)
	}
}

// TestSlowReaderOfAPipeGetsTheNewest checks that a slow reader gets the newest view after at most a few buffered ones.
func TestSlowReaderOfAPipeGetsTheNewest(t *testing.T) {
	f := clitest.Start(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int)
	go func() {
		defer w.Close()
		ended <- command.Run(ctx, command.Environment{Stdout: w, Stderr: io.Discard, Getenv: func(string) string { return f.Socket }}, commands,
			[]string{"watch", "-o", "json"})
	}()
	lines := bufio.NewReader(r)
	if _, err := lines.ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	const last = 300
	for epoch := uint64(8); epoch <= last; epoch++ {
		f.Set(func(d *publish.Document) { *d = clitest.Document(epoch) })
		time.Sleep(time.Millisecond) // The pause lets the command see most of the views.
	}
	old := 0
	for text := ""; !strings.Contains(text, `"epoch":300,`); old++ {
		if text, err = lines.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	if old > 4 {
		t.Errorf("read %d views to reach the newest", old)
	}
	cancel()
	<-ended
}
