package noise

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/tests/must"
)

func TestResultAttributesInterruptions(t *testing.T) {
	r := newResult(5)
	r.add(0, us/2, causes{}, causes{service: 1}) // This delay is too short to count.
	r.add(0, 7*us, causes{}, causes{})
	r.add(0, 900*us, causes{}, causes{service: 1, unrelated: 1})
	for i, length := range []time.Duration{10 * us, 30 * us, 20 * us, 500 * us, 40 * us} {
		r.add(time.Duration(i)*Window, length, causes{service: 1}, causes{service: 2})
	}
	if r.All.Count != 7 || r.All.Longest != 900*us || r.Unrelated.Count != 1 {
		t.Errorf("all causes %+v, unrelated processes %+v", r.All, r.Unrelated)
	}
	if s := &r.Service; s.CountPerSecond() != 5 || s.Longest != 500*us || s.MeanLost() != 600*us || s.MedianLost() != 150*us {
		t.Errorf("service %+v: mean %v, median %v", s, s.MeanLost(), s.MedianLost())
	}
}

func TestMeasureRejectsInvalidArguments(t *testing.T) {
	if _, err := Measure(0, 0, Window-1); err == nil {
		t.Error("Measure accepted a span below one window")
	}
	if _, err := Measure(-1, 0, Window); err == nil {
		t.Error("Measure accepted CPU -1")
	}
}

// TestMeasureFindsTheService lets a real-time process interrupt the job every 2 ms. The process must count as the
// service if it is named, and as unrelated otherwise.
func TestMeasureFindsTheService(t *testing.T) {
	cpus, err := AllowedCPUs()
	must.Do(t, err)
	if len(cpus) < 2 {
		t.Skip("the measurement requires two CPUs")
	}
	tracer, err := startTracer(cpus[0], 0)
	must.Need(t, "needs root to trace", err)
	tracer.close()

	rival := exec.Command("bash", "-c", "while read -t 0.002; (($? > 128)); do :; done") // It ends with its input.
	input, err := rival.StdinPipe()
	must.Do(t, err)
	must.Do(t, rival.Start())
	defer rival.Wait()
	defer input.Close()
	if err := testbridge.FIFO(1).ApplyToPID(rival.Process.Pid); err != nil {
		t.Skip("cannot use real-time priority:", err)
	}
	must.Do(t, Confine(rival.Process.Pid, cpus[0]))
	measure := func(pid int) *Result {
		defer Confine(os.Getpid(), cpus...)
		r, err := Measure(cpus[0], pid, Window)
		must.Do(t, err)
		return r
	}
	// A busy host can keep the job from running, so repeat the measurements until enough interruptions have occurred.
	const enough = 20
	service, unrelated := 0, 0
	for deadline := time.Now().Add(time.Minute); service < enough || unrelated < enough; {
		named, unnamed := measure(rival.Process.Pid), measure(0)
		service += max(named.Service.Count-unnamed.Service.Count, 0)
		unrelated += unnamed.Unrelated.Count
		if time.Now().After(deadline) {
			t.Fatalf("found %d interruptions by the service and %d unrelated ones, want %d of each", service, unrelated, enough)
		}
	}
}
