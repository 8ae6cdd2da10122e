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
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// Actions that depend on the record wait until it is on disk. Wake-ups from the data plane during that wait are not
// lost.
func TestLoopServesWhileDiskIsBusy(t *testing.T) {
	s := &fakeNode{disk: make(chan struct{}), out: protocol.HostOutput{
		Record: &record.InstanceRecord{}, RecordFirst: true, Messages: []protocol.Envelope{{To: "a"}},
	}}
	l := newLoop(s, s, s)
	s.wake[0] = rules.WakeQuorum
	must.Do(t, l.iterate())
	if want := []string{"record", "message to a", "show"}; !cmp.Equal(s.trace, want) {
		t.Errorf("performed %v, want %v", s.trace, want)
	}
	if s.waits < 4 {
		t.Errorf("waited %d times, want once for the iteration and three times for the disk", s.waits)
	}
	s.wake = plane.Wakes{}
	must.Do(t, l.iterate())
	if got := s.steps[1]; got.Wakes[0] != rules.WakeQuorum || got.Unsaved {
		t.Errorf("the next step was woken by %v, want %v; unsaved %v", got.Wakes[0], rules.WakeQuorum, got.Unsaved)
	}
}

// Actions that do not depend on the record do not wait. Steps continue, and their input shows that the record is
// unsaved.
func TestLoopDoesNotWaitForDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan struct{})
		var written []uint32
		s := &fakeNode{}
		l := newLoop(s, s, s)
		l.disk.write = func(r *record.InstanceRecord) error {
			<-disk
			written = append(written, r.Instance)
			return nil
		}
		turn := func(out protocol.HostOutput) protocol.HostInput {
			t.Helper()
			s.out = out
			must.Do(t, l.iterate())
			return s.steps[len(s.steps)-1]
		}
		for i := range uint32(3) {
			in := turn(protocol.HostOutput{Record: &record.InstanceRecord{Instance: i}, Messages: []protocol.Envelope{{To: "a"}}})
			if in.Unsaved != (i > 0) {
				t.Errorf("step %d: unsaved %v", i, in.Unsaved)
			}
			synctest.Wait() // The first record is being written.
		}
		if want := []string{"message to a", "show", "message to a", "message to a"}; !cmp.Equal(s.trace, want) {
			t.Errorf("performed %v, want %v", s.trace, want)
		}
		if s.interrupts != 0 {
			t.Errorf("%d interrupts before anything was written", s.interrupts)
		}
		close(disk)
		synctest.Wait()
		if want := []uint32{0, 2}; !cmp.Equal(written, want) || s.interrupts == 0 {
			t.Errorf("wrote %v, want %v; %d interrupts", written, want, s.interrupts)
		}
		if in := turn(protocol.HostOutput{}); in.Unsaved {
			t.Error("the input is marked unsaved although all records are on disk")
		}
	})
}

// While the disk is full, steps continue, the node tries to transfer leadership, and the error is reported once. An
// action that depends on the record, and everything after it, waits until there is space.
func TestLoopSurvivesFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var room atomic.Bool
		var tries atomic.Int32
		s := &fakeNode{}
		l := newLoop(s, s, s)
		l.disk.write = func(*record.InstanceRecord) error {
			if tries.Add(1); room.Load() {
				return nil
			}
			return errors.New("no space left")
		}
		turn := func(out protocol.HostOutput, want ...string) {
			t.Helper()
			s.trace, s.out = nil, out
			must.Do(t, l.iterate())
			if diff := cmp.Diff(want, s.trace); diff != "" {
				t.Errorf("actions (-want +got):\n%s", diff)
			}
		}
		message := []protocol.Envelope{{To: "a"}}
		turn(protocol.HostOutput{Record: &record.InstanceRecord{}, Messages: message}, "message to a", "show")
		synctest.Wait()
		s.steps = nil
		turn(protocol.HostOutput{}, "disk error true")
		if len(s.steps) != 2 || s.steps[0].Command != protocol.CommandResign || !s.steps[0].Unsaved || !s.steps[1].Unsaved {
			t.Errorf("ran the steps %+v, want to resign first", s.steps)
		}
		turn(protocol.HostOutput{Messages: message}, "message to a")
		if len(s.steps) != 3 {
			t.Errorf("resigned again immediately: %+v", s.steps)
		}

		synctest.Wait()
		s.wakeups = make(chan struct{})
		go func() { s.wakeups <- struct{}{} }() // This ends the iteration's own wait.
		done := make(chan error)
		s.trace, s.out = nil, protocol.HostOutput{Record: &record.InstanceRecord{Instance: 2}, RecordFirst: true, Messages: message}
		go func() { done <- l.iterate() }()
		time.Sleep(20 * statedir.Retry)
		synctest.Wait()
		if len(s.trace) > 0 || tries.Load() < 20 {
			t.Errorf("performed %v before there was space, and tried %d times", s.trace, tries.Load())
		}
		room.Store(true)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if want := []string{"disk error false", "message to a"}; !cmp.Equal(s.trace, want) {
			t.Errorf("performed %v once there was space, want %v", s.trace, want)
		}
	})
}

// If the disk is full at shutdown, the loop returns the write error instead of waiting.
func TestLoopStopsDespiteFullDisk(t *testing.T) {
	full := errors.New("no space left")
	s := &fakeNode{out: protocol.HostOutput{Record: &record.InstanceRecord{}, RecordFirst: true, Messages: []protocol.Envelope{{To: "a"}}}}
	l := newLoop(s, s, s)
	l.disk.write, l.disk.wake = func(*record.InstanceRecord) error { return full }, func() {}
	ctx, stop := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, stop)
	if err := l.run(ctx); !errors.Is(err, full) {
		t.Errorf("ended with %v", err)
	}
	if slices.Contains(s.trace, "message to a") {
		t.Errorf("performed %v", s.trace)
	}
}

// A write that hangs counts as a failure after diskTimeout.
func TestLoopNoticesStuckDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeNode{disk: make(chan struct{})}
		l := newLoop(s, s, s)
		l.disk.put(&record.InstanceRecord{})
		l.disk.start()
		for _, want := range []bool{false, true} {
			if unsaved, diskErr := l.disk.status(); !unsaved || (diskErr != nil) != want {
				t.Errorf("unsaved %v, error %v; want an error: %v", unsaved, diskErr, want)
			}
			time.Sleep(diskTimeout + 1)
		}
		must.Do(t, l.iterate())
		if want := []string{"disk error true", "show"}; !cmp.Equal(s.trace, want) || s.steps[0].Command != protocol.CommandResign {
			t.Errorf("performed %v in the steps %+v, want to resign", s.trace, s.steps)
		}
		close(s.disk)
		synctest.Wait()
		if unsaved, diskErr := l.disk.status(); unsaved || diskErr != nil {
			t.Errorf("unsaved %v, error %v, although all records are on disk", unsaved, diskErr)
		}
	})
}

// At shutdown, the loop tries to transfer leadership and does not wait for the result.
func TestLoopResignsAtTheEnd(t *testing.T) {
	s := &fakeNode{}
	l := newLoop(s, s, s)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	must.Do(t, l.run(ctx))
	if len(s.steps) != 1 || s.steps[0].Command != protocol.CommandResign || s.waits != 0 {
		t.Errorf("ran the steps %+v, and waited %d times", s.steps, s.waits)
	}
}
