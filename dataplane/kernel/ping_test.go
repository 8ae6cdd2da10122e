package kernel

import (
	"bytes"
	"testing"

	"rollcall/control/rules"
	"rollcall/dataplane/socket"
	"rollcall/dataplane/wire"
)

// TestPingChangesNothing checks that both entry programs answer a signed ping as the Go rules do, before and after the
// node has joined a group, and that the ping changes no register or tally and wakes no daemon.
func TestPingChangesNothing(t *testing.T) {
	k := openTestKernel(t)
	ping := rules.NewPing(packetCluster, 1, 7, 9)
	ping.Ask = goodHeartbeat().Ask // must not come back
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

// TestOnlyPingsMayBePadded checks that both data planes return a ping's padding, and refuse padding on a heartbeat.
func TestOnlyPingsMayBePadded(t *testing.T) {
	k := openTestKernel(t)
	k.joinGroup()
	ping := rules.NewPing(packetCluster, 1, 7, 9)
	byKernel, byDaemon := ping, ping
	byKernel.AnswerPing(rules.HealthKernel)
	byDaemon.AnswerPing(0)
	for _, length := range []int{wire.FrameLen + 1, 1452, 1471} {
		padded := func(f rules.Frame) []byte { return append(signedFrame(f), make([]byte, length-wire.FrameLen)...) }
		for _, entry := range testEntries {
			for _, by := range carriers {
				in := packet(by, padded(ping))
				if verdict, out := k.run(entry.program, in); verdict != entry.send || !bytes.Equal(out, replyPacket(0, in, by, padded(byKernel))) {
					t.Errorf("%s, %s: a ping of %d bytes gets verdict %d and reply % x", entry.name, by, length, verdict, out)
				}
				if verdict, _ := k.run(entry.program, packet(by, padded(byKernel))); verdict != entry.pass {
					t.Errorf("%s, %s: a reply of %d bytes gets verdict %d", entry.name, by, length, verdict)
				}
				if verdict, _ := k.run(entry.program, packet(by, padded(goodHeartbeat()))); verdict != entry.drop {
					t.Errorf("%s, %s: a heartbeat of %d bytes gets verdict %d", entry.name, by, length, verdict)
				}
			}
		}
		if _, _, out := socket.Serve(1, 0, rules.NewKernel(1), &testKeys, padded(ping), nil); !bytes.Equal(out, padded(byDaemon)) {
			t.Errorf("socket: a ping of %d bytes gets the reply % x", length, out)
		}
		if _, o, _ := socket.Serve(1, 0, rules.NewKernel(1), &testKeys, padded(goodHeartbeat()), nil); o.Reason != rules.ReasonBadLength {
			t.Errorf("socket: a heartbeat of %d bytes is counted as %v", length, o.Reason)
		}
	}
}
