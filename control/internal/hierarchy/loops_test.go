package hierarchy

import (
	"slices"
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// exchange delivers the hosts' messages while their clocks stand still, and returns how many were sent. It fails if
// the messages do not end. The keys of hosts are addresses.
func exchange(t *testing.T, hosts map[string]*Host) (sent int) {
	t.Helper()
	for before := -1; sent > before; {
		if before = sent; sent > 100 {
			t.Fatal("the messages form a loop")
		}
		for _, h := range hosts {
			envelopes := h.out.Messages
			for i, m := range messages(t, h) {
				hosts[envelopes[i].To].route(m)
				sent++
			}
		}
	}
	return sent
}

// TestDamagedBaseIsReplaced changes a member in a follower's copy of an epoch, so that no delta for that group applies.
func TestDamagedBaseIsReplaced(t *testing.T) {
	leader, follower := twoLevelHost("a"), twoLevelHost("b")
	before, damaged := fixture.FullTop(1, 7), fixture.FullTop(1, 7)
	damaged.Below[0].Members[5].Incarnation++
	smaller := &view.View{Cluster: "story", Instance: 3, Generation: 1, Epoch: 10, Members: before.Below[0].Members[1:]}
	after := view.Compose("story", 3, 1, 0, 1, 8, []*view.Group{view.Leaf(smaller)})
	follower.states.learn(follower.hostState, 3, damaged, nil)
	leader.states.learn(leader.hostState, 3, before, nil)
	leader.states.learn(leader.hostState, 3, after, nil)

	leader.states.send(leader.hostState, before, after, nil, "b:7746")
	exchange(t, map[string]*Host{"a:7746": leader, "b:7746": follower})
	if c := follower.states.current; !slices.Equal(c.Top.Below[0].Members, smaller.Members) {
		t.Errorf("the follower has epoch %d with the wrong members, want those of epoch 8", c.Epoch())
	}
}

// TestInvitationIsForwardedOnce covers a group's leader and its predecessor, which has not noticed the election yet.
// Each has a seat, and does not know of the other's.
func TestInvitationIsForwardedOnce(t *testing.T) {
	hosts, seat := map[string]*Host{"root:7746": twoLevelHost("root")}, rules.SeatAt(1)
	for _, name := range []string{"a", "b"} {
		h := twoLevelHost(name)
		makeLeader(h, "a", "b")
		h.ensureNode(seat)
		h.nodes[seat].ForTest().Rosters = []member.HeldRoster{member.NewHeldRoster(fixture.Roster("root"))}
		h.in.Registers[seat].State = rules.RegisterJoining
		hosts[h.cfg.Self.RPC] = h
	}
	hosts["root:7746"].sendMessage("a:7746", 1, 0, protocol.Message{Kind: protocol.MessageInvite, Instance: 3})
	if sent := exchange(t, hosts); sent != 2 {
		t.Errorf("the invitation was sent %d times, want 2", sent)
	}
}

// TestForwardedMessageEndsAtItsSender covers a host that is listed among its contacts under two other addresses.
func TestForwardedMessageEndsAtItsSender(t *testing.T) {
	h := twoLevelHost("a")
	h.forwardThrough("a-eth:7746", "a-ib:7746")
	h.sendMessage("a-ib:7746", 1, 0, protocol.Message{Kind: protocol.MessageWant, Instance: 3})
	if sent := exchange(t, map[string]*Host{"a-eth:7746": h, "a-ib:7746": h}); sent != 2 {
		t.Errorf("the host sent %d messages, want the request and one copy", sent)
	}
}
