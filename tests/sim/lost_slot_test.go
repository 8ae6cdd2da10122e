package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestJoinerReturnsAfterLosingItsSlot withholds a joining node's traffic until another node has its slot, and then
// delivers the roster that shows this.
func TestJoinerReturnsAfterLosingItsSlot(t *testing.T) {
	for _, kind := range []string{"node", "seat", "representative", "appointed"} {
		for _, interval := range []time.Duration{100 * time.Millisecond, time.Second} {
			for seed := range uint64(4) {
				t.Run(fmt.Sprint(kind, " ", interval, " ", seed), func(t *testing.T) { loseSlot(t, kind, interval, seed) })
			}
		}
	}
}

// startForSlot starts a cluster. It returns the place of the given kind of slot, and the hosts whose failure frees one.
func startForSlot(t *testing.T, kind string, interval time.Duration, seed uint64) (scenario, control.Place, []*host) {
	o, place := layout(3, 3, 3, 5), control.LeaderAt(1)
	if kind == "node" {
		o, place = layout(6), control.SeatAt(0)
	} else if kind == "seat" {
		place = control.SeatAt(1)
	}
	o.Kernel, o.Seed, o.Multicast, o.Virtual = true, seed, seed%2 == 0, seed >= 2
	o.setTiming(interval, time.Millisecond)
	s := startCluster(t, o)
	var down []*host
	switch kind {
	case "node":
		down = s.hosts[4:]
	case "seat":
		down = without(s.voters(), s.ranked[:3]...)[:1]
	case "representative":
		down = []*host{s.leaderOf(0, 3)}
	case "appointed":
		down = s.hostsIn(3)[:3]
	}
	return s, place, down
}

func loseSlot(t *testing.T, kind string, interval time.Duration, seed uint64) {
	s, place, down := startForSlot(t, kind, interval, seed)
	former := down[0].kernel.Registers[place].Incarnation
	each(down, (*host).powerOff)
	if kind == "node" {
		s.agree(s.except(down...), time.Minute)
		s.rename(down[0], 20) // A known name would get its previous slot.
		s.rename(down[1], 21)
		down[1].powerOff()
	}
	var joiner *host
	var roster control.Message
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for _, c := range out.Commands {
			if joiner == nil && c.Kind == control.CommandJoin && c.Place() == place {
				joiner = h
				s.isolate(h.id, true)
			}
		}
		for _, e := range out.Messages {
			if h != joiner && e.Message.Kind == control.MessageRoster && e.Message.Level == s.Top {
				roster = e.Message
			}
		}
	}
	s.expect("a node has a slot", func() bool { return joiner != nil && joiner.kernel.Registers[place].Serves() })
	reg := joiner.kernel.Registers[place]
	slot, incarnation := reg.Slot, reg.Incarnation
	joiner.stopDaemon()
	s.Run(3 * time.Second)
	if kind == "seat" && interval == time.Second {
		s.Run(10 * time.Second)
	}
	each(slices.DeleteFunc(slices.Clone(down), func(h *host) bool { return h.up }), (*host).powerOn)
	if !s.within(2*time.Minute, func() bool {
		e := roster.Roster.At(slot)
		return e != nil && e.Name != joiner.name && e.Incarnation != former
	}) {
		t.Fatal("no other node got the slot")
	}
	s.isolate(joiner.id, false)
	late := roster
	if seed != 3 { // One run gets no roster.
		joiner.daemon.inbox = append(joiner.daemon.inbox, &late)
	}
	joiner.contDaemon()
	if !s.within(30*time.Second, func() bool {
		if reg.Incarnation == incarnation && reg.Accepted.Roster == late.Roster.Version() {
			t.Fatal("the node voted in another node's slot")
		}
		return reg.Incarnation != incarnation
	}) {
		t.Error("the node keeps its register: ", joiner.describe())
	}
	s.agree(s.hosts, time.Minute)
}
