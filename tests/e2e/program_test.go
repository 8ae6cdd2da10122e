package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"rollcall/tests/must"
)

// TestProgramOutlivesDaemon runs a C program that reads the memory-mapped view. The view must stay valid while the
// daemon is killed and restarted, and the new daemon must notify the program of the next view.
func TestProgramOutlivesDaemon(t *testing.T) { retryOnStall(testProgramOutlivesDaemon)(t) }

func testProgramOutlivesDaemon(t T) {
	r := sharedCluster(t)
	program := filepath.Join(t.TempDir(), "ask")
	_, err := exec.LookPath("clang")
	must.Need(t, "needs clang", err)
	if out, err := exec.Command("clang", "-I../../view/c", "-o", program, "../../view/publish/testdata/query.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	host, crashed := r.members(2)[0], r.members(2)[1]
	n := r.named(host)
	cmd := exec.CommandContext(r.waitContext(), program, n.Socket())
	in, err := cmd.StdinPipe()
	r.must(err)
	out, err := cmd.StdoutPipe()
	r.must(err)
	r.must(cmd.Start())
	lines := bufio.NewScanner(out)
	expect := func(want string) {
		t.Helper()
		if lines.Scan(); !strings.HasPrefix(lines.Text()+" ", want+" ") {
			t.Errorf("the program printed %q, want %s", lines.Text(), want)
		}
	}
	ask := func(what string) {
		t.Helper()
		_, err := io.WriteString(in, what+"\n")
		r.must(err)
	}
	current := fmt.Sprintf("valid 1 retired 0 epoch %d instance %d", r.first.Epoch, r.first.Instance)
	expect("open")
	ask("show")
	expect(current)
	ask("wait -1")
	expect(fmt.Sprint("epoch ", r.first.Epoch))

	r.must(r.Terminate(syscall.SIGKILL, host))
	ask("show")
	expect(current)
	ask("wait -1")
	r.must(r.Start(host))
	r.checkMembersUnchanged()
	fault, err := r.Crash(crashed)
	r.must(err)
	next := r.removed(fault, crashed).Record.To
	expect(fmt.Sprint("epoch ", next))
	ask("show")
	expect(fmt.Sprintf("valid 1 retired 0 epoch %d instance %d", next, r.first.Instance))
	r.must(in.Close())
	r.must(cmd.Wait())
	r.reboot(crashed)
}
