package plane_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

func newWorker(t *testing.T, timeout time.Duration) (*plane.Worker, *plane.Report) {
	report := &plane.Report{}
	w, err := plane.NewWorker(report, timeout)
	must.Do(t, err)
	t.Cleanup(w.Close)
	return w, report
}

// While a task is stuck, Run returns, and only the newest task of each name waits. A late error becomes a warning.
func TestWorkerCatchesUpAfterBeingStuck(t *testing.T) {
	w, report := newWorker(t, time.Millisecond)
	release := make(chan struct{})
	must.Do(t, w.Run("stuck", func() error { <-release; return errors.New("failed late") }))
	var ran []int
	for i := range 100 {
		must.Do(t, w.Run([]string{"even", "odd"}[i%2], func() error { ran = append(ran, i); return nil }))
	}
	close(release)
	w.Close()
	if warnings := report.Description().Warnings; !slices.Equal(ran, []int{98, 99}) || strings.Join(warnings, "") != "failed late" {
		t.Errorf("the tasks %v ran, and the warnings are %q", ran, warnings)
	}
}

func TestWorkerRunsInTheCallersNamespace(t *testing.T) {
	planetest.NewWire(t)
	w, _ := newWorker(t, planetest.Patience)
	for name, exists := range map[string]bool{planetest.Interface: true, "missing": false} {
		if err := w.Run("find", func() error { _, err := plane.FindLink(name); return err }); (err == nil) != exists {
			t.Errorf("interface %s: %v", name, err)
		}
	}
}

func TestWorkerKeepsOnlyTheLastTimer(t *testing.T) {
	w, _ := newWorker(t, planetest.Patience)
	ran := make(chan string, 2)
	w.StartAt(plane.Now().Add(500*time.Millisecond), "canceled", func() { ran <- "canceled" })
	w.StartAt(rules.MaxTime, "canceled", nil)
	w.StartAt(plane.Now().Add(600*time.Millisecond), "kept", func() { ran <- "kept" })
	if first := <-ran; first != "kept" {
		t.Errorf("the task %s ran", first)
	}
}
