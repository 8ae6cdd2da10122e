// Package snapshottest builds the snapshot.State of small example clusters for tests.
package snapshottest

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// OneGroup returns the state of node cn001 in cluster tofu, which has six configured nodes. View 7 contains cn001 to
// cn003, and the lease ends at 1000 ms. A test may modify the returned register and clock.
func OneGroup() (*snapshot.State, *rules.Register, *rules.Time) {
	r := &rules.Register{
		Keys: rules.KeyIDs{0x10, 0x21}, Key: 1, Newest: 0,
		State: rules.RegisterMember, Instance: 2, Incarnation: 0xabc,
		LeaseUntil: 1000 * rules.Time(time.Millisecond), UpperUntil: rules.MaxTime,
		Committed: rules.Commit{Seq: 7, Members: rules.Of(0, 1, 2)}, Accepted: rules.Proposal{Seq: 8, New: rules.Of(0, 1, 2, 3)},
	}
	now := rules.Time(900 * time.Millisecond)
	b := &snapshot.State{
		Config: &config.Config{
			Cluster: "tofu", Node: "cn001", StateDir: "/nonexistent", Founders: []string{"cn001"}, File: "f",
			Groups: []config.Group{{ID: 4, Nodes: []string{"cn001", "cn002", "cn003", "cn004", "cn005", "cn006"}}},
		},
		Register: func() rules.Register { return *r }, Now: func() rules.Time { return now },
	}
	seat := func(slot uint16, name string) rules.Entry {
		return rules.Entry{Slot: slot, Peer: rules.Peer{Name: name, Incarnation: uint64(slot) + 1, RPC: "x:1"}}
	}
	seen := &snapshot.Host{At: now, Register: *r, Status: protocol.HostStatus{Group: protocol.Status{
		Role: protocol.RoleLeader, Instance: 2, Leader: "cn001",
		Roster: &rules.Roster{Entries: []rules.Entry{seat(0, "cn001"), seat(1, "cn002"), seat(2, "cn003"), seat(3, "cn004"), seat(4, "cn005")}},
		Past:   []protocol.Past{{Name: "cn005", State: view.Left}},
	}}}
	seen.Status.Group.States[1] = view.Stale
	seen.Status.Group.States[2] = view.Suspect
	seen.Asking.Round = 20
	seen.Members = []snapshot.Member{{
		Slot: 2, Round: 15, Keys: rules.KeyIDs{0x10, 0x21}, Wire: [2]int{1, 2},
		ReplyAt: 800 * rules.Time(time.Millisecond), DaemonAgeMS: rules.NoDaemon,
	}}
	b.SetHost(seen)
	v := &view.View{Cluster: "tofu", Instance: 2, Group: 4, Epoch: 7, Leader: "cn001"}
	for slot, name := range []string{"cn001", "cn002", "cn003"} {
		v.Members = append(v.Members, view.Identity{Name: name, Group: 4, Slot: uint16(slot), Incarnation: uint64(slot) + 1})
	}
	in := snapshot.NewView(&view.ClusterView{Cluster: v.Cluster, Instance: v.Instance, Leader: v.Leader, Top: view.Leaf(v)}).After(nil)
	in.At, in.MonoNS = time.Unix(1, 0), 5
	b.Install(in)
	return b, r, &now
}

// TwoGroups extends OneGroup to groups 4 and 5. The node is in group 4, which cn002 leads.
func TwoGroups() *snapshot.State {
	b, r, _ := OneGroup()
	r.Epoch = 41
	b.Config.Groups = append(b.Config.Groups, config.Group{ID: 5, Nodes: []string{"dn001", "dn002", "dn003"}})
	b.Config.RPC = netip.MustParseAddrPort("10.0.0.1:7746")
	b.Config.Contacts = []string{"contact:1", "contact:2", "contact:3"}
	seen := b.Host()
	seen.Status.Group.Roster.Entries[1].RPC = "cn002:1"
	seen.Status.Group.Leader = "cn002"
	in := func(group uint16, names ...string) *view.Group {
		v := &view.View{Cluster: "tofu", Instance: 2, Group: group, Epoch: 3}
		for slot, name := range names {
			v.Members = append(v.Members, view.Identity{Name: name, Group: group, Slot: uint16(slot)})
		}
		return view.Leaf(v)
	}
	top := view.Compose("tofu", 2, 1, 0, 0, 41, []*view.Group{in(4, "cn001", "cn002"), in(5, "dn001", "dn002", "dn003")})
	b.Install(snapshot.NewView(&view.ClusterView{Cluster: "tofu", Instance: 2, Leader: "cn003", Top: top}).After(nil))
	return b
}

// MakeVoter makes the node of TwoGroups a voter at level 1.
func MakeVoter(b *snapshot.State) {
	above := &b.Host().Status.Places[rules.SeatAt(1)]
	above.Roster = &rules.Roster{Entries: []rules.Entry{
		{Slot: 4, Peer: rules.Peer{Name: "cn002", RPC: "cn002:1"}},
		{Slot: 5, Peer: rules.Peer{Name: "dn001", RPC: "dn001:1"}},
		{Slot: 6, Peer: rules.Peer{Name: "en001", RPC: "never"}}, // Group 6 is no longer in the view.
		{Slot: rules.FirstSeat, Peer: rules.Peer{Name: "cn001", RPC: "never"}},
		{Slot: rules.FirstSeat + 1, Peer: rules.Peer{Name: "dn003", RPC: "dn003:1"}},
		{Slot: rules.FirstSeat + 2, Peer: rules.Peer{Name: "en001", RPC: "never"}},
	}}
	above.Members, above.Leader = rules.Of(4, 5, rules.FirstSeat, rules.FirstSeat+1), "dn003"
}

// ThreeGroups returns the state of a node in a cluster with three groups of two nodes, a1 to c2. Nodes b2 and c2 left
// in epoch 8. If above is true, the node is a member of level 1.
func ThreeGroups(node string, above bool) *snapshot.State {
	b := &snapshot.State{
		Config:   &config.Config{Node: node, StateDir: "/nonexistent", Groups: make([]config.Group, 3)},
		Register: func() (r rules.Register) { return r },
	}
	content := func(epoch uint64, names ...string) *view.ClusterView {
		var below []*view.Group
		for g, letter := range []string{"a", "b", "c"} {
			v := &view.View{Cluster: "tofu", Instance: 1, Group: uint16(g), Epoch: 1}
			for slot := range uint16(2) {
				if name := fmt.Sprintf("%s%d", letter, slot+1); slices.Contains(names, name) {
					v.Members = append(v.Members, view.Identity{Name: name, Group: uint16(g), Slot: slot, Incarnation: 1})
				} else {
					v.Epoch = 2
				}
			}
			below = append(below, view.Leaf(v))
		}
		return &view.ClusterView{Cluster: "tofu", Instance: 1, Top: view.Compose("tofu", 1, 1, 0, 0, epoch, below)}
	}
	b.Epochs.Add(content(7, "a1", "a2", "b1", "b2", "c1", "c2"))
	b.Epochs.Add(content(8, "a1", "a2", "b1", "c1"))
	b.Epochs.Add(content(9, "a1", "a2", "b1", "c1"))

	roster := func(names ...string) (r *rules.Roster, members rules.Bitmap) {
		r = &rules.Roster{}
		for slot, name := range names {
			r.Entries = append(r.Entries, rules.Entry{Slot: uint16(slot), Peer: rules.Peer{Name: name, RPC: name + ":1"}})
			members.Set(uint16(slot))
		}
		return r, members
	}
	seen := &snapshot.Host{Status: protocol.HostStatus{Group: protocol.Status{Leader: "a1"}}}
	seen.Status.Group.Roster, seen.Status.Group.Members = roster("a1", "a2")
	if above {
		at := seen.Status.At(rules.LeaderAt(1))
		at.Roster, at.Members = roster("a1", "b1", "c1")
	}
	b.SetHost(seen)
	return b
}

// SetGone replaces the departed nodes of the installed view.
func SetGone(b *snapshot.State, gone ...snapshot.Departed) {
	in := b.Installed()
	b.Install(in.WithHistory(in.Since(), gone))
}
