package schedule

import (
	"errors"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func TestApplyToThread(t *testing.T) {
	must.NeedRoot(t, "needs root to raise priorities")
	for name, tc := range map[string]struct {
		policy   Policy
		kind     uint32
		priority uint32
		nice     int32
	}{
		"fifo":   {FIFO(7), unix.SCHED_FIFO, 7, 0},
		"rr":     {RoundRobin(3), unix.SCHED_RR, 3, 0},
		"nice":   {Nice(-5), unix.SCHED_NORMAL, 0, -5},
		"normal": {Nice(0), unix.SCHED_NORMAL, 0, 0},
	} {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // The thread is never unlocked, so it exits with the goroutine.
			if err := tc.policy.ApplyToThread(); err != nil {
				t.Errorf("%s: %v", name, err)
				return
			}
			a, err := unix.SchedGetAttr(0, 0)
			if err != nil || a.Policy != tc.kind || a.Priority != tc.priority || a.Nice != tc.nice {
				t.Errorf("%s: %+v, %v", name, a, err)
			}
		}()
		<-done
	}
	if err := FIFO(100).ApplyToThread(); err == nil {
		t.Error("a priority of 100 was accepted")
	}
}

// TestApplyToPID checks that ApplyToPID changes another process, and fails if the process does not exist.
func TestApplyToPID(t *testing.T) {
	must.NeedRoot(t, "needs root to raise priorities")
	c := exec.Command("cat")
	if _, err := c.StdinPipe(); err != nil { // The pipe keeps cat running until it is killed.
		t.Fatal(err)
	}
	must.Do(t, c.Start())
	err := RoundRobin(3).ApplyToPID(c.Process.Pid)
	if a, got := unix.SchedGetAttr(c.Process.Pid, 0); err != nil || got != nil || a.Policy != unix.SCHED_RR || a.Priority != 3 {
		t.Errorf("%+v, %v, %v", a, err, got)
	}
	c.Process.Kill()
	c.Wait()
	if err := RoundRobin(3).ApplyToPID(c.Process.Pid); err == nil {
		t.Error("setting the policy of an exited process succeeded")
	}
}

func TestForkNormal(t *testing.T) {
	must.NeedRoot(t, "needs root to raise priorities")
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // The thread is never unlocked, so it exits with the goroutine.
		if err := errors.Join(FIFO(7).ApplyToThread(), ForkNormal()); err != nil {
			t.Error(err)
			return
		}
		if a, err := unix.SchedGetAttr(0, 0); err != nil || a.Policy != unix.SCHED_FIFO || a.Priority != 7 {
			t.Errorf("the thread itself: %+v, %v", a, err)
		}
		out, err := exec.Command("/bin/sh", "-c", "cat /proc/$$/stat").Output()
		fields := strings.Fields(string(out))
		if err != nil || len(fields) < 41 || fields[40] != "0" { // This field is the policy; see proc(5).
			t.Errorf("its child: %s, %v", out, err)
		}
	}()
	<-done
}

// TestReap checks that Reap reports the child's exit status as Wait does.
func TestReap(t *testing.T) {
	for _, c := range []struct {
		command string
		code    int
	}{{"true", 0}, {"exit 3", 3}} {
		child := exec.Command("sh", "-c", c.command)
		must.Do(t, child.Start())
		err := Reap(child)
		var exit *exec.ExitError
		if code := child.ProcessState.ExitCode(); code != c.code || (c.code == 0) != (err == nil) || err != nil && !errors.As(err, &exit) {
			t.Errorf("%s: exit code %d, %v", c.command, code, err)
		}
	}
}
