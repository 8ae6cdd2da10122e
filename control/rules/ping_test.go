package rules

import "testing"

// TestPingIsHarmless checks G14 in every state of the register. A register that gets the ping directly, as in a
// release without pings, must ignore it.
func TestPingIsHarmless(t *testing.T) {
	for state := RegisterVacant; state <= RegisterFrozen; state++ {
		k := NewKernel(1)
		*k.Registers[0] = Register{State: state, Cluster: 7, Instance: 1}
		register, tally := *k.Registers[0], *k.Tallies[0]

		f := NewPing(7, 0, 11, 12)
		if _, o := k.Serve(1, &f); !o.Reply || !f.IsPingReply() || f.Ballot != 11 || f.Round != 12 {
			t.Errorf("state %d: the ping is not answered: %+v", state, o)
		}
		if _, o := k.Serve(2, &f); o.Reply || o.PassOn {
			t.Errorf("state %d: the reply causes another frame: %+v", state, o)
		}
		f = NewPing(7, 0, 11, 12)
		if o := k.Registers[0].Receive(3, &f); o.Reply || o.Wake != 0 {
			t.Errorf("state %d: a register that does not know pings reacts: %+v", state, o)
		}
		if *k.Registers[0] != register || *k.Tallies[0] != tally || k.Wakes.Any() {
			t.Errorf("state %d: pings changed the register or the tally, or woke the daemon", state)
		}
	}
}
