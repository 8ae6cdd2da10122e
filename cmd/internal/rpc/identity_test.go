package rpc

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
)

// rotation returns the key rings of a cluster before, during and after a key rotation.
func rotation(t *testing.T) map[string]key.Ring {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	if _, err := key.Create(path); err != nil {
		t.Fatal(err)
	}
	both, err := key.Rotate(path)
	must.Do(t, err)
	return map[string]key.Ring{"old": both[:1], "both": both, "swapped": {both[1], both[0]}, "new": both[1:]}
}

// The test tries every pair of rotation stages. An RPC must succeed exactly if the two nodes have a key in common.
func TestCallsAcrossRotation(t *testing.T) {
	rings := rotation(t)
	server, addr, taken := serve(t, rings["both"][0])
	caller := identity(t, rings["both"][0], "tofu", "cn002")
	sender := NewSender(caller, zerolog.Nop())
	defer sender.Close()
	for called, held := range rings {
		for calling, ring := range rings {
			must.Do(t, server.Identity.Use(held))
			must.Do(t, caller.Use(ring))
			sender.Reconnect()
			m := hello("cn002")
			err := sender.call(t.Context(), addr, &payload{message: m})
			if apart := called+calling == "oldnew" || called+calling == "newold"; apart != (err != nil) {
				t.Errorf("%s calls %s: %v", calling, called, err)
			}
			if lacks := caller.LacksNextKey(); called != "swapped" && lacks != (calling == "old" && called == "both") {
				t.Errorf("%s calls %s, and lacks the next key: %v", calling, called, lacks)
			}
			if err == nil {
				<-taken
			}
		}
	}
}

// A connection stops working when the key that authenticated it is retired.
func TestRetiredKeyIsShutOut(t *testing.T) {
	rings := rotation(t)
	server, addr, taken := serve(t, rings["old"][0])
	sender := NewSender(identity(t, rings["old"][0], "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	m := hello("cn002")
	must.Do(t, sender.call(t.Context(), addr, &payload{message: m}))
	<-taken
	must.Do(t, server.Identity.Use(rings["new"]))
	if err := sender.call(t.Context(), addr, &payload{message: m}); err == nil || !strings.Contains(err.Error(), "retired") {
		t.Errorf("RPC on the existing connection: %v", err)
	}
	if err := sender.call(t.Context(), addr, &payload{message: m}); err == nil || strings.Contains(err.Error(), "retired") {
		t.Errorf("RPC on a new connection: %v", err)
	}
	awaitRejections(t, server, 3) // The sender has repeated the first RPC on a new connection.
	if len(taken) != 0 {
		t.Error("the server accepted a message")
	}
}

// A node that missed a key rotation gets an error with a remedy instead of a bare TLS alert.
func TestMissedRotationErrorHasRemedy(t *testing.T) {
	rings := rotation(t)
	server, addr, _ := serve(t, rings["old"][0])
	must.Do(t, server.Identity.Use(rings["new"]))
	sender := NewSender(identity(t, rings["old"][0], "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	m := hello("cn002")
	err, needsOperator := explain(sender.call(t.Context(), addr, &payload{message: m}))
	if !needsOperator || !strings.Contains(err.Error(), "rollcall key reload") {
		t.Errorf("got the error %v", err)
	}
}
