package snapshot

import (
	"rollcall/cmd/internal/config/key"
	"rollcall/control/rules"
)

// SigningKeys returns the ID of the key that signs this node's frames, and during a rotation the ID of the next key.
func SigningKeys(r *rules.Register) (key, next string) {
	if r.Newest != r.Key {
		next = keyID(r.Keys[r.Newest%rules.KeySlots])
	}
	return keyID(r.Keys[r.Key%rules.KeySlots]), next
}

func keyID(id uint32) string {
	if id == 0 {
		return ""
	}
	return key.ID(id).String()
}

// KeyIDs returns the IDs of the keys that a node holds.
func KeyIDs(ids *rules.KeyIDs) []string {
	list := []string{}
	for _, id := range ids {
		if id != 0 {
			list = append(list, keyID(id))
		}
	}
	return list
}
