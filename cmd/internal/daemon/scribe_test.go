package daemon

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/must"
)

// What must not happen before the record is on disk waits for it; the plane goes on meanwhile, and what it
// tells is not lost.
func TestLoopServesWhileDiskIsBusy(t *testing.T) {
	s := &stage{disk: make(chan struct{}), out: control.HostOutput{Record: &control.InstanceRecord{}, RecordFirst: true, Messages: []control.Envelope{{To: "a"}}}}
	l := newLoop(s, s, s)
	s.wake[0] = control.WakeQuorum
	must.Do(t, l.turn())
	if want := []string{"record", "message to a", "show"}; !cmp.Equal(s.trace, want) {
		t.Errorf("did %v, want %v", s.trace, want)
	}
	if s.waits < 4 {
		t.Errorf("waited %d times, want one for the turn and three for the disk", s.waits)
	}
	s.wake = dataplane.Wakes{}
	must.Do(t, l.turn())
	if got := s.steps[1]; got.Wakes[0] != control.WakeQuorum || got.Unsaved {
		t.Errorf("the next step was woken by %v, want %v; unsaved %v", got.Wakes[0], control.WakeQuorum, got.Unsaved)
	}
}

// The rest waits for no disk: steps go on, and are told that the record is not there yet.
func TestLoopGoesAheadOfDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan struct{})
		var written []uint32
		s := &stage{}
		l := newLoop(s, s, s)
		l.disk.write = func(r *control.InstanceRecord) error {
			<-disk
			written = append(written, r.Instance)
			return nil
		}
		turn := func(out control.HostOutput) control.HostInput {
			t.Helper()
			s.out = out
			must.Do(t, l.turn())
			return s.steps[len(s.steps)-1]
		}
		for i := range uint32(3) {
			if in := turn(control.HostOutput{Record: &control.InstanceRecord{Instance: i}, Messages: []control.Envelope{{To: "a"}}}); in.Unsaved != (i > 0) {
				t.Errorf("step %d: unsaved %v", i, in.Unsaved)
			}
			synctest.Wait() // the first is being written
		}
		if want := []string{"message to a", "show", "message to a", "message to a"}; !cmp.Equal(s.trace, want) {
			t.Errorf("did %v, want %v", s.trace, want)
		}
		if s.interrupts != 0 {
			t.Errorf("%d interrupts before anything was written", s.interrupts)
		}
		close(disk)
		synctest.Wait()
		if want := []uint32{0, 2}; !cmp.Equal(written, want) || s.interrupts == 0 {
			t.Errorf("wrote %v, want %v; %d interrupts", written, want, s.interrupts)
		}
		if in := turn(control.HostOutput{}); in.Unsaved {
			t.Error("unsaved though all is on disk")
		}
	})
}

// TestLoopOutlivesDisk: while a disk takes nothing, steps go on, others are asked to lead, and that is told once. What
// has to be on disk first, and all after it, waits until there is room.
func TestLoopOutlivesDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var room atomic.Bool
		var tries atomic.Int32
		s := &stage{}
		l := newLoop(s, s, s)
		l.disk.write = func(*control.InstanceRecord) error {
			if tries.Add(1); room.Load() {
				return nil
			}
			return errors.New("no space left")
		}
		turn := func(out control.HostOutput, want ...string) {
			t.Helper()
			s.trace, s.out = nil, out
			must.Do(t, l.turn())
			if diff := cmp.Diff(want, s.trace); diff != "" {
				t.Errorf("did (-want +got):\n%s", diff)
			}
		}
		message := []control.Envelope{{To: "a"}}
		turn(control.HostOutput{Record: &control.InstanceRecord{}, Messages: message}, "message to a", "show")
		synctest.Wait()
		s.steps = nil
		turn(control.HostOutput{}, "unwritten true")
		if len(s.steps) != 2 || s.steps[0].Order != control.OrderResign || !s.steps[0].Unsaved || !s.steps[1].Unsaved {
			t.Errorf("took the steps %+v, want to resign first", s.steps)
		}
		turn(control.HostOutput{Messages: message}, "message to a")
		if len(s.steps) != 3 {
			t.Errorf("resigned again at once: %+v", s.steps)
		}

		synctest.Wait()
		s.bell = make(chan struct{})
		go func() { s.bell <- struct{}{} }() // the turn's own wait
		done := make(chan error)
		s.trace, s.out = nil, control.HostOutput{Record: &control.InstanceRecord{Instance: 2}, RecordFirst: true, Messages: message}
		go func() { done <- l.turn() }()
		time.Sleep(20 * statedir.Retry)
		synctest.Wait()
		if len(s.trace) > 0 || tries.Load() < 20 {
			t.Errorf("did %v before there was room, and tried %d times", s.trace, tries.Load())
		}
		room.Store(true)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if want := []string{"unwritten false", "message to a"}; !cmp.Equal(s.trace, want) {
			t.Errorf("did %v once there was room, want %v", s.trace, want)
		}
	})
}

// TestLoopEndsThoughDiskIsFull: a daemon that is told to stop says what was not written, and waits no longer.
func TestLoopEndsThoughDiskIsFull(t *testing.T) {
	full := errors.New("no space left")
	s := &stage{out: control.HostOutput{Record: &control.InstanceRecord{}, RecordFirst: true, Messages: []control.Envelope{{To: "a"}}}}
	l := newLoop(s, s, s)
	l.disk.write, l.disk.wrote = func(*control.InstanceRecord) error { return full }, func() {}
	ctx, stop := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, stop)
	if err := l.run(ctx); !errors.Is(err, full) {
		t.Errorf("ended with %v", err)
	}
	if slices.Contains(s.trace, "message to a") {
		t.Errorf("did %v", s.trace)
	}
}

// TestLoopNoticesStuckDisk: a disk that says nothing is trouble, too, once it took too long.
func TestLoopNoticesStuckDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stage{disk: make(chan struct{})}
		l := newLoop(s, s, s)
		l.disk.put(&control.InstanceRecord{})
		l.disk.begin()
		for _, want := range []bool{false, true} {
			if unsaved, trouble := l.disk.behind(); !unsaved || (trouble != nil) != want {
				t.Errorf("unsaved %v, trouble %v, want %v", unsaved, trouble, want)
			}
			time.Sleep(diskPatience + 1)
		}
		must.Do(t, l.turn())
		if want := []string{"unwritten true", "show"}; !cmp.Equal(s.trace, want) || s.steps[0].Order != control.OrderResign {
			t.Errorf("did %v in the steps %+v, want to resign", s.trace, s.steps)
		}
		close(s.disk)
		synctest.Wait()
		if unsaved, trouble := l.disk.behind(); unsaved || trouble != nil {
			t.Errorf("unsaved %v, trouble %v though all is on disk", unsaved, trouble)
		}
	})
}

// A daemon that is told to stop asks others to lead, and does not wait for them.
func TestLoopResignsAtTheEnd(t *testing.T) {
	s := &stage{}
	l := newLoop(s, s, s)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	must.Do(t, l.run(ctx))
	if len(s.steps) != 1 || s.steps[0].Order != control.OrderResign || s.waits != 0 {
		t.Errorf("took the steps %+v, and waited %d times", s.steps, s.waits)
	}
}
