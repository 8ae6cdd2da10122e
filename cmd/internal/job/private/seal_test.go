package private

import (
	"bytes"
	"crypto/hpke"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// keeperKey returns the private key of the keeper that testOffer describes.
func keeperKey(host string) hpke.PrivateKey {
	key, err := sealKEM.DeriveKeyPair([]byte(host))
	if err != nil {
		panic(err)
	}
	return key
}

// TestOnlyItsKeeperOpensASealedKey has a plan whose first member is not the first offer.
func TestOnlyItsKeeperOpensASealedKey(t *testing.T) {
	sent, err := newPlan(testInvitation(2), []offer{testOffer(1, "a"), testOffer(2, "b"), testOffer(1, "c")})
	must.Do(t, err)
	line := encode(sent)
	for _, form := range []string{string(sent.key), hex.EncodeToString(sent.key), base64.RawStdEncoding.EncodeToString(sent.key)} {
		if strings.Contains(string(line), form) {
			t.Fatalf("the plan contains the key: %s", line)
		}
	}
	for position, owner := range []string{"b", "a"} {
		for _, keeper := range []string{"a", "b", "c"} {
			var received plan
			decode(line, &received)
			err := received.unseal(position, keeperKey(keeper))
			if hasKey := bytes.Equal(received.key, sent.key); hasKey != (keeper == owner) || hasKey != (err == nil) {
				t.Errorf("the keeper %s has the key of member %d: %t, with the error %v", keeper, position, hasKey, err)
			}
		}
	}
	sent.SealedKeys = nil
	if err := sent.unseal(0, keeperKey("b")); err == nil {
		t.Error("a plan without keys was accepted")
	}
}
