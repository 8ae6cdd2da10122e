package plane_test

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// TestPoller checks that Wait returns for every deadline, input and interrupt, and never early.
func TestPoller(t *testing.T) {
	p, err := plane.NewPoller()
	must.Do(t, err)
	defer p.Close()
	var pipe [2]int
	must.Do(t, unix.Pipe2(pipe[:], unix.O_NONBLOCK|unix.O_CLOEXEC))
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	must.Do(t, p.Watch(pipe[0]))
	wait := func(deadline rules.Time, interrupted, input bool) {
		t.Helper()
		got, err := p.Wait(deadline)
		must.Do(t, err)
		if got != interrupted || p.Has(pipe[0]) != input {
			t.Errorf("interrupted: %v, input: %v; want %v, %v", got, p.Has(pipe[0]), interrupted, input)
		}
	}
	buf := make([]byte, 8)
	for range 100 {
		deadline := plane.Now().Add(200 * time.Microsecond)
		wait(deadline, false, false)
		if now := plane.Now(); now < deadline {
			t.Errorf("Wait returned at %d, before its deadline %d", now, deadline)
		}
		go p.Interrupt()
		wait(rules.MaxTime, true, false)
		go unix.Write(pipe[1], []byte{1})
		wait(rules.MaxTime, false, true)
		wait(rules.MaxTime, false, true) // The input has not been read yet.
		p.Interrupt()
		p.Interrupt()
		wait(rules.MaxTime, true, true)
		unix.Read(pipe[0], buf)
		wait(0, false, false)
	}
	p.Close()
	p.Interrupt()
	for _, deadline := range []rules.Time{0, rules.MaxTime} {
		if _, err := p.Wait(deadline); err == nil {
			t.Error("Wait succeeded on a closed poller")
		}
	}
}
