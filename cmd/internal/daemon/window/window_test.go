package window

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
)

const ms = time.Millisecond

func TestAlign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct{ reading, pause, want time.Duration }{
			{0, 10000 * ms, 10000 * ms},
			{ms, 10000 * ms, 9999 * ms},
			{-10 * ms, 10000 * ms, 10010 * ms}, // The clock was set back after the last pause began.
			{-10 * ms, 5000 * ms, 5010 * ms},
			{3000 * ms, 15000 * ms, 12000 * ms},
			{1000 * ms, 1000 * ms, 1000 * ms},
			{4500 * ms, 1000 * ms, 500 * ms},
			{0, 0, 0},
		} {
			clock := NewClock()
			if clock.set(c.reading); clock.Align(c.pause) != c.want {
				t.Errorf("at %v, a pause of %v became %v, want %v", c.reading, c.pause, clock.Align(c.pause), c.want)
			}
		}
	})
}

// The root's crystal is 200 ppm slow, which adds up to seven intervals in an hour. Some heartbeats are far too late.
func TestClockFollowsHeartbeatsOfRoot(t *testing.T) {
	const interval, gap = 100 * ms, 100*ms + 20*time.Microsecond
	for _, hasGroups := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			clock, began := NewClock(), time.Now()
			clock.set(interval/2 + 30*ms)
			for tick := range 360 {
				time.Sleep(clock.Align(2 * Period))
				now, beat := rules.Time(time.Since(began)), rules.Time(time.Since(began).Truncate(gap))
				if tick%50 == 20 {
					beat = beat.Add(45 * ms)
				}
				r := rules.Register{State: rules.RegisterMember, IntervalUS: 100_000, HeartbeatAt: beat, UpperUntil: rules.MaxTime}
				if r.LeaseUntil = now.Add(interval); hasGroups {
					r.HeartbeatAt, r.UpperUntil = now, beat.Add(3*interval)
				}
				clock.Follow(&r, now)
			}
			want := interval/2 + time.Duration(float64(time.Since(began))*float64(interval)/float64(gap))
			if off := clock.read() - want; off.Abs() > ms {
				t.Errorf("several groups %v: the clock is off by %v after an hour", hasGroups, off)
			}
		})
	}
}

// tree is a root, a leader and a member, each of which is the parent of the next.
type tree struct {
	nodes       map[string]*Synchronizer
	root        string
	delay       time.Duration // delay is how long an answer travels.
	failure     error
	queries     int
	incarnation uint64
}

func newTree(ctx context.Context) *tree {
	tr := &tree{nodes: map[string]*Synchronizer{}, root: "a"}
	for name, parent := range map[string]string{"root": "", "leader": "root", "member": "leader"} {
		position := func() Position {
			return Position{Root: tr.root, Parent: parent, Leads: name != "member", Incarnation: tr.incarnation}
		}
		tr.nodes[name] = NewSynchronizer(NewClock(), position, tr.query)
		go tr.nodes[name].Run(ctx)
	}
	tr.nodes["root"].clock.set(0)
	return tr
}

func (tr *tree) query(_ context.Context, to string) (*rpc.ClockReading, error) {
	tr.queries++
	reading, err := tr.nodes[to].Read()
	time.Sleep(tr.delay)
	return reading, errors.Join(err, tr.failure)
}

// run ticks each node every 15 s in the worst order, and returns the number of queries.
func (tr *tree) run(length time.Duration) int {
	tr.queries = 0
	for range length / (3 * Period) {
		for _, name := range []string{"member", "leader", "root"} {
			tr.nodes[name].Tick()
			time.Sleep(Period)
			synctest.Wait()
		}
	}
	return tr.queries
}

func (tr *tree) agrees() bool {
	return tr.nodes["member"].clock.read() == tr.nodes["root"].clock.read()
}

func TestClockSpreadsOnceForEachRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTree(t.Context())
		for _, tr.root = range []string{"a", "b"} {
			tr.nodes["root"].clock.set(time.Minute)
			if tr.run(30 * time.Second); !tr.agrees() {
				t.Errorf("the member lacks the clock of root %s", tr.root)
			}
			if queries := tr.run(readEvery / 2); queries > 0 {
				t.Errorf("%d queries at rest", queries)
			}
		}
		tr.nodes["member"].clock.set(0) // The host was suspended.
		tr.incarnation++
		if tr.run(30 * time.Second); !tr.agrees() {
			t.Error("the member did not read the clock after it rejoined")
		}
		tr.nodes["root"].clock.set(0) // The root's daemon has crashed and restarted.
		if tr.run(2 * readEvery); !tr.agrees() {
			t.Error("the member never read the clock again")
		}
	})
}

func TestUselessAnswersAreIgnoredAndRarelyRetried(t *testing.T) {
	for name, spoil := range map[string]func(*tree){
		"late":         func(tr *tree) { tr.delay = roundTripMax + ms },
		"free clock":   func(tr *tree) { tr.nodes["root"].clock.isFree = true },
		"failed query": func(tr *tree) { tr.failure = errors.New("404") },
	} {
		synctest.Test(t, func(t *testing.T) {
			tr := newTree(t.Context())
			spoil(tr)
			if queries := tr.run(time.Hour); queries > 40 || tr.nodes["leader"].root.Load() != nil {
				t.Errorf("%s: %d queries, or the leader used an answer", name, queries)
			}
			tr.delay, tr.failure, tr.nodes["root"].clock.isFree = 0, nil, false
			if tr.run(3 * time.Hour); !tr.agrees() {
				t.Errorf("%s: the member lacks the clock after the repair", name)
			}
		})
	}
}
