package publish

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view"
)

// goProgram answers the same queries as testdata/query.c, with a Reader and a Watcher.
type goProgram struct {
	*Reader
	*Watcher
}

func watch(t *testing.T, h *host) goProgram {
	t.Helper()
	r := h.open()
	w, err := r.Watch()
	must.Do(t, err)
	t.Cleanup(func() { w.Close() })
	return goProgram{r, w}
}

func (p goProgram) query(line string) string {
	digit := map[bool]int{true: 1}
	verb, argument, _ := strings.Cut(line, " ")
	timeout, _ := time.ParseDuration(argument + "ms")
	switch verb {
	case "change":
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		if err := p.Watcher.Wait(ctx); errors.Is(err, context.DeadlineExceeded) {
			return "timeout"
		} else if err != nil {
			return err.Error()
		}
		return p.query("epoch")
	case "epoch":
		return fmt.Sprintf("epoch %d valid %d", p.Epoch(), digit[p.Valid()])
	case "poll":
		readable, err := 0, error(unix.EINTR)
		for err == unix.EINTR {
			readable, err = unix.Poll([]unix.PollFd{{Fd: int32(p.Fd()), Events: unix.POLLIN}}, int(timeout.Milliseconds()))
		}
		changed := false
		if readable > 0 {
			changed, _ = p.Changed()
		}
		return fmt.Sprintf("readable %d changed %d", readable, digit[changed])
	case "gone":
		return fmt.Sprint(digit[p.Gone(argument)])
	}
	node, err := p.Node()
	grace, graceErr := p.GracePeriod()
	if errors.Is(err, errors.ErrUnsupported) && errors.Is(graceErr, errors.ErrUnsupported) {
		return "unsupported"
	}
	return fmt.Sprintf("%s %d", node, grace)
}

// watchingProgram is a program in Go or C that watches a host.
type watchingProgram struct {
	t     *testing.T
	query func(string) string
}

func (p watchingProgram) expect(query, want string) {
	p.t.Helper()
	if got := p.query(query); got != want {
		p.t.Fatalf("%s: got %q, want %q", query, got, want)
	}
}

// expectChange acts as an event loop until the program reports a change, which must lead to the given state.
func (p watchingProgram) expectChange(want string) {
	p.t.Helper()
	for end := time.Now().Add(30 * time.Second); p.query("poll 30000") != "readable 1 changed 1"; {
		if time.Now().After(end) {
			p.t.Fatalf("no change to %q was reported", want)
		}
	}
	p.expect("epoch", want)
}

// inBothLanguages runs a test with the Go reader and with the C header. The host has a valid view of epoch 1.
func inBothLanguages(t *testing.T, setup func(*host), test func(*testing.T, *host, watchingProgram)) {
	t.Parallel()
	for _, language := range []string{"Go", "C"} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			h := newHost(t, setup)
			h.grantLease(1, 1, time.Hour)
			h.publish(viewForEpoch(1))
			if language == "Go" {
				test(t, h, watchingProgram{t, watch(t, h).query})
			} else {
				test(t, h, watchingProgram{t, startProgram(t, compile(t, "testdata/query.c", "-std=c99"), h).query})
			}
		})
	}
}

func currentDaemon(h *host) { h.pages.Node, h.pages.GracePeriod = "n1", 3*time.Second }
func oldDaemon(h *host)     { h.noWake = true }

// awaitWatchers waits until the host has accepted the given number of watchers.
func (h *host) awaitWatchers(want int, meanwhile func()) {
	h.t.Helper()
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(time.Millisecond) {
		meanwhile()
		h.mu.Lock()
		got := len(h.watchers)
		h.mu.Unlock()
		if got == want {
			return
		}
		if time.Now().After(end) {
			h.t.Fatalf("the host has %d watchers, want %d", got, want)
		}
	}
}

func TestGoneIsFalseWhileTheViewIsInvalid(t *testing.T) {
	inBothLanguages(t, currentDaemon, func(_ *testing.T, h *host, p watchingProgram) {
		p.expect("gone n1", "0")
		p.expect("gone n2", "1")
		h.grantLease(1, 1, 0)
		p.expect("gone n1", "0")
		p.expect("gone n2", "0")
		h.grantLease(1, 1, time.Hour)
		h.publish(nil)
		p.expect("gone n1", "0")
	})
}

func TestDescriptorIsReadableImmediatelyAfterAChange(t *testing.T) {
	inBothLanguages(t, currentDaemon, func(t *testing.T, h *host, p watchingProgram) {
		p.expect("node", "n1 3000000000")
		p.expect("poll 30000", "readable 1 changed 1")
		h.awaitWatchers(1, func() {})
		p.expect("change 1", "timeout")
		// A watcher that relied on its timer would need a second for each change.
		const rounds = 20
		began := time.Now()
		for epoch := uint64(2); epoch < 2+rounds; epoch++ {
			h.grantLease(1, epoch-1, 0)
			h.WakeWatchers()
			p.expectChange(fmt.Sprintf("epoch %d valid 0", epoch-1))
			h.grantLease(1, epoch-1, time.Hour)
			h.WakeWatchers()
			p.expectChange(fmt.Sprintf("epoch %d valid 1", epoch-1))
			h.publish(viewForEpoch(epoch))
			p.expectChange(fmt.Sprintf("epoch %d valid 1", epoch))
		}
		if took := time.Since(began); took > rounds*pollInterval/2 {
			t.Errorf("%d rounds took %v", rounds, took)
		}
	})
}

func TestWaitReturnsWhenTheLeaseEndsAndReturns(t *testing.T) {
	inBothLanguages(t, currentDaemon, func(_ *testing.T, h *host, p watchingProgram) {
		p.expect("change 30000", "epoch 1 valid 1")
		for valid, lease := range []time.Duration{0, time.Hour} {
			p.expect("change 10", "timeout")
			done := make(chan struct{})
			time.AfterFunc(50*time.Millisecond, func() { // The program is probably asleep by then, but need not be.
				defer close(done)
				h.grantLease(1, 1, lease)
				h.WakeWatchers()
			})
			p.expect("change 30000", fmt.Sprint("epoch 1 valid ", valid))
			<-done
		}
	})
}

func TestIdleWatcherWakesOnceASecond(t *testing.T) {
	inBothLanguages(t, currentDaemon, func(t *testing.T, h *host, p watchingProgram) {
		p.expectChange("epoch 1 valid 1")
		h.awaitWatchers(1, func() {})
		p.query("poll 30000") // This consumes the daemon's first byte, unless the previous call has done so.
		began := time.Now()
		p.expect("poll 30000", "readable 1 changed 0")
		p.expect("poll 30000", "readable 1 changed 0")
		if took := time.Since(began); took < pollInterval {
			t.Errorf("the descriptor became readable twice within %v", took)
		}
	})
}

func TestWatcherNoticesTheEndOfTheLeaseIfTheDaemonStalls(t *testing.T) {
	inBothLanguages(t, currentDaemon, func(_ *testing.T, h *host, p watchingProgram) {
		p.expectChange("epoch 1 valid 1")
		h.awaitWatchers(1, func() {})
		p.expect("change 1", "timeout")
		h.grantLease(1, 1, 0)
		p.expectChange("epoch 1 valid 0")
		h.grantLease(1, 1, time.Hour)
		p.expectChange("epoch 1 valid 1")
	})
}

func TestWatcherWorksWithAnOldDaemonAndFollowsItsUpgrade(t *testing.T) {
	inBothLanguages(t, oldDaemon, func(t *testing.T, h *host, p watchingProgram) {
		p.expect("node", "unsupported")
		p.expectChange("epoch 1 valid 1")
		h.publish(viewForEpoch(2))
		p.expectChange("epoch 2 valid 1")
		h.grantLease(1, 2, 0)
		p.expectChange("epoch 2 valid 0")
		h.grantLease(1, 2, time.Hour)
		p.expectChange("epoch 2 valid 1")

		// The next daemon has no view at first, so the watcher must keep the old pages until it has one.
		h.stop()
		next := newHost(t, currentDaemon, func(next *host) { next.socket = h.socket })
		next.awaitWatchers(1, func() { p.expect("change 10", "timeout") })
		p.expect("change 10", "timeout")
		next.grantLease(1, 3, time.Hour)
		next.publish(viewForEpoch(3))
		p.expectChange("epoch 3 valid 1")
		p.expect("node", "n1 3000000000")

		next.stop()
		next.grantLease(1, 3, 0)
		p.expectChange("epoch 3 valid 0")
		newHost(t, oldDaemon, func(old *host) {
			old.socket = h.socket
			old.grantLease(1, 4, time.Hour)
			old.publish(viewForEpoch(4))
		})
		p.expectChange("epoch 4 valid 1")
	})
}

func TestWatchersBeyondTheLimitPollUntilThereIsSpace(t *testing.T) {
	t.Parallel()
	const limit = 2
	h := newHost(t, func(h *host) { h.watchersMax = limit })
	h.grantLease(1, 1, time.Hour)
	var all []goProgram
	for range limit + 1 {
		all = append(all, watch(t, h))
		h.awaitWatchers(min(len(all), limit), func() {})
	}
	for epoch := uint64(1); epoch <= 2; epoch++ {
		h.publish(viewForEpoch(epoch))
		for _, p := range all {
			watchingProgram{t, p.query}.expectChange(fmt.Sprintf("epoch %d valid 1", epoch))
		}
	}
	last := all[limit]
	if last.accepted {
		t.Fatal("the host accepted a watcher beyond the limit")
	}
	h.mu.Lock()
	h.watchersMax++
	h.mu.Unlock()
	for end := time.Now().Add(30 * time.Second); !last.accepted; last.query("change 10") {
		if time.Now().After(end) {
			t.Fatal("the watcher did not connect again")
		}
	}
}

func TestCloseEndsAWaitingWatcher(t *testing.T) {
	p := watch(t, newHost(t))
	must.Do(t, p.Watcher.Wait(t.Context()))
	ended := make(chan error)
	go func() { ended <- p.Watcher.Wait(t.Context()) }()
	time.AfterFunc(10*time.Millisecond, func() { p.Watcher.Close() }) // Either order must give the same result.
	if err := <-ended; !errors.Is(err, os.ErrClosed) {
		t.Errorf("got %v, want os.ErrClosed", err)
	}
}

// TestSettingsDoNotLengthenTheFirstMessage protects readers that reject a first message of any other size.
func TestSettingsDoNotLengthenTheFirstMessage(t *testing.T) {
	h := newHost(t, currentDaemon)
	c, err := net.Dial("unix", ViewSocket(h.socket))
	must.Do(t, err)
	defer c.Close()
	h.open() // The host serves one client after another, so it has now sent everything to c.
	if n, err := c.Read(make([]byte, 4096)); n != helloSize || err != nil {
		t.Errorf("read %d bytes and %v, want %d bytes", n, err, helloSize)
	}
}

func TestHeaderListsTheDifferenceBetweenViews(t *testing.T) {
	h := newHost(t, func(h *host) { h.pages.Node = strings.Repeat("x", view.NameMax) })
	p := watchingProgram{t, startProgram(t, compile(t, "testdata/query.c", "-std=c99"), h).query}
	p.expect("node", h.pages.Node+" 0")
	p.expect("difference", "")
	h.publish(viewForEpoch(3))
	p.expect("difference", "+n0+n1+n2+n3")
	h.publish(viewForEpoch(1))
	p.expect("difference", "-n2-n3")
	h.publish(nil)
	p.expect("difference", "-n0-n1")
}

func FuzzParseSettings(f *testing.F) {
	f.Add(settings{node: "cn001", gracePeriod: time.Second}.encode())
	f.Add([]byte{200, 'n'})
	f.Fuzz(func(t *testing.T, b []byte) {
		if s := parseSettings(b); !strings.HasPrefix(string(b), string(s.encode())) {
			t.Errorf("%x was parsed as %+v", b, s)
		}
	})
}
