package datagram

import (
	"reflect"
	"testing"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// FuzzHandle passes its input to a transport twice: as it is, and sealed under the right key.
func FuzzHandle(f *testing.F) {
	epoch := epochFrom(&rules.Peer{Name: "node0", RPC: "node0:1"}, 1)
	for _, seed := range [][]byte{encodeEpoch(&epoch), encodeHello("node0"), encodeWelcome("node0", 1), append([]byte("RCEP"), make([]byte, 99)...)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		w, leader, a, _ := newNetwork(t)
		if reply, isNew := a.Handle(b); reply != nil || isNew || a.Counts() != (Counts{Refused: 1}) {
			t.Fatalf("a datagram without the key was not refused: %+v", a.Counts())
		}
		reply, _ := a.Handle(newCipher(w.keys[0], "test", leader.session).seal(header{1, leader.session, a.session}, a.peer.Name, b))
		if len(reply) > plane.DatagramMax {
			t.Errorf("the reply has %d bytes", len(reply))
		}
		for _, m := range a.delivered {
			if again, ok := decode(encodeEpoch(m), "test"); m.Validate() != nil || !ok || !reflect.DeepEqual(again.epoch, m) {
				t.Errorf("%+v is invalid, or is encoded as %+v", m, again.epoch)
			}
		}
	})
}
