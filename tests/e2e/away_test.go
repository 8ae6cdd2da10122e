package e2e

import (
	"fmt"
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
)

// TestHeadNodeLearnsWhatItMissed crashes the only head node together with a compute node, after one node has crashed
// and one has left. All nodes must show why each of the three is out, also after the head node was reinstalled.
func TestHeadNodeLearnsWhatItMissed(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Heads: 1, Nodes: 6, Interval: 200 * time.Millisecond, NoQuarantine: true})
	allShow := func(want string) {
		t.Helper()
		for _, name := range []string{"n01", "n02", "n03"} {
			labtest.Poll(t, waitTimeout, name+" shows "+want, func() string {
				d, err := r.named(name).Client().View(r.waitContext())
				if err != nil {
					return err.Error()
				}
				if got := fmt.Sprintf("%s %s %s", state(d, "n04"), state(d, "n05"), state(d, "n06")); got != want || !d.Valid {
					return fmt.Sprintf("%s, and the view's validity is %t", got, d.Valid)
				}
				return ""
			})
		}
	}
	r.must(r.Kill("n06"))
	r.agreed(r.without("n06")...)
	r.must(r.Leave(r.waitContext(), "n05"))
	allShow("alive left gone")

	r.must(r.Kill("n01", "n04"))
	r.must(r.Boot("n01"))
	allShow("gone left gone")

	r.must(r.Kill("n01"))
	r.must(r.Reinstall("n01"))
	r.must(r.Boot("n01"))
	allShow("gone left gone")
}

// TestHeadThatRejoinsLearnsOfACrash takes a head node out without a reboot. Meanwhile, a node that was off boots and
// crashes.
func TestHeadThatRejoinsLearnsOfACrash(t *testing.T) {
	t.Parallel()
	r := startWithHeads(t, 3, 3)
	r.must(r.Leave(r.waitContext(), "n06"))
	r.agreed(r.without("n06")...)
	if out, code := r.rollcall(r.named("n02"), "leave"); code != 0 {
		t.Fatal(out)
	}
	r.must(r.Boot("n06"))
	r.agreed(r.without("n02")...)
	r.must(r.Kill("n06"))
	r.agreed(r.without("n02", "n06")...)
	if out, code := r.rollcall(r.named("n02"), "join"); code != 0 {
		t.Fatal(out)
	}
	r.agreed(r.without("n06")...)
	for _, name := range r.Heads() {
		labtest.Poll(t, waitTimeout, name+" shows n06 as gone", func() string {
			d, err := r.named(name).Client().View(r.waitContext())
			if err != nil {
				return err.Error()
			}
			if got := state(d, "n06"); got != "gone" {
				return got
			}
			return ""
		})
	}
}

// TestRackThatReturnsLateStays cuts off all nodes, so that the three head nodes lose their quorum without a restart. The
// compute nodes return only after the head nodes have had a valid view for longer than a group's removal takes.
func TestRackThatReturnsLateStays(t *testing.T) {
	t.Parallel()
	retryOnStall(testRackThatReturnsLateStays)(t)
}

func testRackThatReturnsLateStays(t T) {
	const outage, delay = 6 * time.Second, 5 * time.Second
	r := startCluster(t, cluster.Options{Heads: 3, Nodes: 6, Interval: 100 * time.Millisecond, FoundWait: 10 * time.Second})
	r.waitForSeats()
	time.Sleep(time.Second) // A root that does not know the rack's addresses yet would keep the rack anyway.
	began := plane.Now()
	r.must(r.Cut(netlab.Closed, r.Names()...))
	time.Sleep(outage)
	r.must(r.Heal(r.Heads()...))
	r.until("the views are valid", r.Heads(), func(s cluster.NodeState) bool { return s.View != nil && s.View.Valid })
	time.Sleep(delay)
	r.must(r.Heal(r.without(r.Heads()...)...))
	r.agreed(r.Names()...)
	r.checkNoRemovals(began)
}
