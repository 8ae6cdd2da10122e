package kernel

import (
	"bytes"
	"testing"

	"rollcall/control/rules"
)

// TestPingChangesNothing checks that both entry programs answer a signed ping as the Go rules do, before and after the
// node has joined a group, and that the ping changes no register or tally and wakes no daemon.
func TestPingChangesNothing(t *testing.T) {
	k := openTestKernel(t)
	ping := rules.NewPing(packetCluster, 1, 7, 9)
	ping.Ask = goodBeat().Ask // must not come back
	reply := ping
	reply.AnswerPing(rules.HealthKernel)
	forged := signedFrame(ping)
	forged[len(forged)-1] ^= 1

	for _, state := range []string{"vacant", "in a group"} {
		registers, tallies := bytes.Clone(k.groupMap), bytes.Clone(k.tallyMap)
		for _, entry := range testEntries {
			for _, by := range carriers {
				in := packet(by, signedFrame(ping))
				if verdict, out := k.run(entry.program, in); verdict != entry.send || !bytes.Equal(out, replyPacket(0, in, by, signedFrame(reply))) {
					t.Errorf("%s, %s, %s: a ping gets verdict %d and reply % x", state, entry.name, by, verdict, out)
				}
				if verdict, _ := k.run(entry.program, packet(by, forged)); verdict != entry.drop {
					t.Errorf("%s, %s, %s: a ping with a bad tag gets verdict %d", state, entry.name, by, verdict)
				}
				if verdict, _ := k.run(entry.program, packet(by, signedFrame(reply))); verdict != entry.pass {
					t.Errorf("%s, %s, %s: a reply gets verdict %d, and does not reach the sender of the ping", state, entry.name, by, verdict)
				}
			}
		}
		if !bytes.Equal(registers, k.groupMap) || !bytes.Equal(tallies, k.tallyMap) {
			t.Errorf("%s: pings changed a register or a tally", state)
		}
		if e, woken := k.event(0); woken {
			t.Errorf("%s: pings woke the daemon: %+v", state, e)
		}
		k.joinGroup()
	}
}
