package e2e

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestLeaveOutlivesReboots checks that a node that left at the operator's request stays out across restarts and reboots
// until "rollcall join". A node that left with --until-start must rejoin when its daemon starts.
func TestLeaveOutlivesReboots(t *testing.T) {
	for _, o := range []cluster.Options{
		{Nodes: 5, Interval: 50 * time.Millisecond},
		{Groups: 2, PerGroup: 3, Attach: "socket", NoQuarantine: true}, // Here every restart of a daemon can remove its node.
	} {
		t.Run(o.Attach, func(t *testing.T) {
			t.Parallel()
			r := startCluster(t, o)
			if o.Groups > 1 {
				r.waitForSeats()
			}
			founder, other := r.Names()[0], r.Names()[len(r.Names())-1]
			stay := r.without(founder, other)
			r.run(0, founder, "leave")
			r.run(0, other, "leave")
			for what, again := range map[string]func(...string) error{
				"restart": r.Restart,
				"reboot": func(names ...string) error {
					if err := r.Kill(names...); err != nil {
						return err
					}
					return r.Boot(names...)
				},
			} {
				r.must(again(founder, other))
				for _, name := range []string{founder, other} {
					n := r.named(name)
					r.eventually(n, name+" stays out after a "+what, func(d *publish.StatusDocument) bool {
						if d.Role != "left" && d.Role != "absent" {
							t.Errorf("%s is %s after a %s", name, d.Role, what)
						}
						return d.Role == "left" && d.AwaitingCode == "join"
					})
				}
				r.agreed(stay...)
			}
			r.run(0, founder, "join")
			r.run(0, other, "join")
			r.agreed(r.Names()...)
			r.must(r.Restart(other)) // After join, a restart must not keep the node out.
			r.agreed(r.Names()...)

			r.run(0, other, "leave", "--until-start")
			r.agreed(r.without(other)...)
			r.must(r.Restart(other))
			r.agreed(r.Names()...)
		})
	}
}

// TestNoGroupShowsALeaverAsGone lets a member leave, and then the rest of its group. No document that any other daemon
// publishes may show them as gone, whereas a crashed node must be gone everywhere.
func TestNoGroupShowsALeaverAsGone(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers leaving.
	retryOnStall(testNoGroupShowsALeaverAsGone)(t)
}

func testNoGroupShowsALeaverAsGone(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, Interval: 100 * time.Millisecond})
	r.waitForSeats()
	leavers, crashed := r.Groups()[2], r.Groups()[1][2]
	observers := r.without(append([]string{crashed}, leavers...)...)
	wrong := make(chan string, len(observers))
	ctx, stop := context.WithCancel(r.waitContext())
	var watching sync.WaitGroup
	for _, name := range observers {
		n := r.named(name)
		watching.Go(func() {
			for d, err := range n.Client().Watch(ctx) {
				if err == nil && slices.ContainsFunc(leavers, func(leaver string) bool { return state(d, leaver) == "gone" }) {
					wrong <- name
					return
				}
			}
		})
	}
	defer watching.Wait()
	defer stop()
	shown := func(want string, names ...string) func(cluster.NodeState) bool {
		return func(s cluster.NodeState) bool {
			return s.View != nil && !slices.ContainsFunc(names, func(name string) bool { return state(s.View, name) != want })
		}
	}
	r.must(r.Leave(r.waitContext(), leavers[2]))
	r.until("the member has left", observers, shown("left", leavers[2]))
	r.must(r.Leave(r.waitContext(), leavers[:2]...))
	r.until("the group has left", observers, shown("left", leavers...))
	r.must(r.Kill(crashed))
	r.until("the crashed node is gone", observers, shown("gone", crashed))
	if lost := r.run(0, observers[0], "wait", "--any", strings.Join(r.Names(), ","), "gone", "-t", "10s"); lost != crashed {
		t.Errorf("wait --any lists %s as gone, want only %s", lost, crashed)
	}
	if len(wrong) > 0 {
		t.Errorf("%s showed a node that left as gone", <-wrong)
	}
}
