package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestNativeXDPAnswersAcrossTheRouter checks that a node's XDP program can reply to a leader on another bridge. The
// reply must go to the router's MAC address and to the leader's IP address.
func TestNativeXDPAnswersAcrossTheRouter(t *testing.T) {
	if os.Geteuid() != 0 {
		skipOrFail(t, "root is required to create network namespaces")
	}
	for name, ipv6 := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name, func(t *testing.T) {
			c, err := Build(Options{Lab: fmt.Sprintf("r%d", os.Getpid()), Groups: 2, PerGroup: 2, IPv6: ipv6, Daemon: "none"})
			if err != nil {
				skipOrFail(t, err.Error())
			}
			t.Cleanup(func() {
				if err := c.Down(); err != nil {
					t.Error(err)
				}
			})
			keys, err := c.Keys()
			must.Do(t, err)
			roster := new(rules.Roster)
			nodes := []*Node{c.Nodes()[0], c.Nodes()[3]}
			planes := make([]*kernel.Plane, 2)
			for i, n := range nodes {
				o := plane.Options{
					Cluster: "test", Rails: []plane.Rail{{Interface: "eth0", Address: n.IPv4}}, Port: plane.DefaultPort,
					DSCP: plane.DefaultDSCP, Attach: plane.AttachNative, Pacer: plane.PacerThread, Keys: keys,
					PinDir: filepath.Join(n.PinDir(), "test"),
				}
				if ipv6 {
					o.Rails[0].Address = n.IPv6
				}
				var at []rules.Endpoint
				err := c.network.Inside(n.Name, func() (err error) {
					if planes[i], err = kernel.Open(o); err != nil {
						return err
					}
					at, err = plane.LocalEndpoints(o)
					return err
				})
				must.Do(t, err)
				defer planes[i].Close()
				r := snapshot(planes[i])
				roster.Entries = append(roster.Entries, rules.Entry{Slot: uint16(i), Peer: rules.Peer{
					Name: n.Name, Incarnation: r.Incarnation, RPC: "x:1", Rails: at,
				}})
			}
			cluster := wire.ClusterID("test")
			for i, p := range planes {
				for _, operation := range []rules.Operation{
					{Kind: rules.OperationJoin, Cluster: cluster, Instance: 1, Slot: uint16(i)},
					{Kind: rules.OperationHold, Rosters: [rules.HeldRosters]uint64{roster.Version()}},
				} {
					must.Do(t, p.Apply(operation))
				}
				must.Do(t, p.Name(0, roster))
			}
			both, ballot := rules.Of(0, 1), rules.NewBallot(0, 1, 0)
			leader := planes[0]
			beat := rules.Operation{
				Kind: rules.OperationHeartbeat, Now: 1, Ballot: ballot, Seq: 1, New: both, Old: both, WindowNS: uint64(time.Second),
				Heartbeats: rules.Heartbeats{
					Digest: 77, Roster: roster.Version(), GraceNS: 1 << 62, IntervalUS: 10_000, Rounds: 5, LeaseUS: 35_000, Key: keys.First,
				},
			}
			leader.Stamp(0)
			// Retry, because frames are lost while ports come up and neighbors are resolved.
			for try := 1; ; try++ {
				err := c.network.Inside(nodes[0].Name, func() error { return errors.Join(leader.Apply(beat), leader.Trouble()) })
				wake, waited := leader.Wait(leader.Now().Add(100 * time.Millisecond))
				if waited == nil && wake[0]&rules.WakeQuorum != 0 {
					return
				}
				if try == 100 {
					t.Fatalf("no vote crossed the router: %v, %v; leader stats %v, member stats %v", err, waited, leader.Stats(), planes[1].Stats())
				}
			}
		})
	}
}

func snapshot(p *kernel.Plane) *rules.Register {
	r := new(rules.Register)
	p.Snapshot(0, r, nil, rules.Bitmap{})
	return r
}
