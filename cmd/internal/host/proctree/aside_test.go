package proctree

import (
	"fmt"
	"os/exec"
	"sync"
	"testing"
)

// TestRunAsideKeepsStatusThatReapHasTaken reaps without a pause, so that cmd.Wait loses the race for many commands.
func TestRunAsideKeepsStatusThatReapHasTaken(t *testing.T) {
	done := make(chan struct{})
	var reaper sync.WaitGroup
	defer reaper.Wait()
	defer close(done)
	reaper.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				_, _, _ = pollChildren()
			}
		}
	})
	for script, want := range map[string]string{"exit 0": "<nil>", "exit 3": "exit status 3", "kill -KILL $$": "signal: killed"} {
		for range 30 {
			if got := fmt.Sprint(RunAside(exec.Command("sh", "-c", script))); got != want {
				t.Fatalf("%s: got %q, want %q", script, got, want)
			}
		}
	}
}
