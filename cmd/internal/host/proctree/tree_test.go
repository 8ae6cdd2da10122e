package proctree

import (
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestSignalAllEndsOrphansAndSparesInheritedChildren(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	t.Chdir(t.TempDir())
	inherited := exec.Command("sleep", "100")
	if err := inherited.Start(); err != nil {
		t.Fatal(err)
	}
	defer inherited.Wait()
	defer inherited.Process.Kill()
	const script = `trap '' TERM; (setsid sh -c 'sleep 100 & touch ready; wait' &); exit 3`
	tree, err := Start([]string{"sh", "-c", script}, os.Environ(), 0)
	if err != nil {
		t.Fatal(err)
	}
	must.Await(t, time.Minute, "only the orphan is left", func() bool {
		tree.Reap()
		_, err := os.Stat("ready")
		return err == nil && tree.Exited
	})
	if withoutDescriptors(t, tree.Reap); tree.Empty {
		t.Error("the tree counts as empty although its processes could not be listed")
	}
	if tree.Reap(); tree.Empty || tree.Status.ExitStatus() != 3 {
		t.Errorf("got %+v, want the exit code 3 and a remaining descendant", tree)
	}
	if listed, scanned := tree.roots(childLister()), tree.roots(scanChildren()); len(listed) != 1 || !slices.Equal(listed, scanned) {
		t.Errorf("the kernel lists the children %v and a scan finds %v, want the orphan in both", listed, scanned)
	}
	must.Await(t, time.Minute, "all descendants are gone", func() bool {
		tree.SignalAll(syscall.SIGKILL)
		tree.Reap()
		return tree.Empty
	})
	if left := childLister()(os.Getpid()); !slices.Equal(left, []int{inherited.Process.Pid}) {
		t.Errorf("the remaining children are %v, want only %d", left, inherited.Process.Pid)
	}
}
