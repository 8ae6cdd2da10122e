package e2e

import (
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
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
			command := func(name string, args ...string) {
				t.Helper()
				n, err := r.Node(name)
				r.must(err)
				if out, code := r.rollcall(n, args...); code != 0 {
					t.Fatalf("%s on %s: %d, %s", args, name, code, out)
				}
			}
			stay := r.without(founder, other)
			command(founder, "leave")
			command(other, "leave")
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
					n, err := r.Node(name)
					r.must(err)
					r.eventually(n, name+" stays out after a "+what, func(d *publish.StatusDocument) bool {
						if d.Role != "left" && d.Role != "absent" {
							t.Errorf("%s is %s after a %s", name, d.Role, what)
						}
						return d.Role == "left" && d.AwaitingCode == "join"
					})
				}
				r.agreed(stay...)
			}
			command(founder, "join")
			command(other, "join")
			r.agreed(r.Names()...)
			r.must(r.Restart(other)) // After join, a restart must not keep the node out.
			r.agreed(r.Names()...)

			command(other, "leave", "--until-start")
			r.agreed(r.without(other)...)
			r.must(r.Restart(other))
			r.agreed(r.Names()...)
		})
	}
}
