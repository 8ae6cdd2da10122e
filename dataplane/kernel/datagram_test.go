package kernel

import (
	"encoding/binary"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

func TestFloodOfDatagramsStaysOutOfTheStack(t *testing.T) {
	const flood, limit = 1100, 1024 // The limit is RC_DATAGRAMS_MAX.
	k, now := openTestKernel(t), packetTime
	datagram := make([]byte, plane.DatagramMax)
	binary.BigEndian.PutUint32(datagram, plane.DatagramMagic)
	for _, entry := range testEntries {
		for _, tr := range []carrier{overUDP4, overUDP6} {
			now = now.Add(100 * time.Millisecond)
			k.setTime(now)
			before, actions := k.counters()[rules.ReasonBadLength], map[uint32]int{}
			for range flood {
				action, _ := k.run(entry.program, packet(tr, datagram))
				actions[action]++
			}
			counted := k.counters()[rules.ReasonBadLength] - before
			if actions[entry.pass] != limit || actions[entry.drop] != flood-limit || counted != flood-limit {
				t.Errorf("%s, %v: %d passed, %d dropped and %d counted", entry.name, tr, actions[entry.pass], actions[entry.drop], counted)
			}
		}
	}
}
