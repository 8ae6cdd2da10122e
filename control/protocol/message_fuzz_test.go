package protocol

import (
	"bytes"
	"encoding/json"
	"testing"
)

// FuzzMessage checks that no input makes the decoder or Validate panic, and that a valid message survives a round trip
// through JSON unchanged.
func FuzzMessage(f *testing.F) {
	for _, kind := range []MessageKind{MessageJoin, MessageRoster, MessageState, MessageAnswer} {
		m := goodMessage()
		m.Kind = kind
		b, err := json.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte(`{"kind":"join","from":{"name":"a","rpc":"b","rails":[{"udp":"[fe80::1%eth0]:1","mac":[1,2,3]}]}}`))
	f.Add([]byte(`{"kind":"roster","instance":1,"roster":{"seats":null},"from":{"name":"a","rpc":"b"}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > MessageMax {
			return
		}
		var m Message
		if json.Unmarshal(b, &m) != nil || m.Validate() != nil {
			return
		}
		once, err := json.Marshal(&m)
		if err != nil {
			t.Fatalf("failed to encode a decoded message: %v", err)
		}
		var back Message
		if err := json.Unmarshal(once, &back); err != nil {
			t.Fatalf("failed to decode an encoded message: %v\n%s", err, once)
		}
		if err := back.Validate(); err != nil {
			t.Fatalf("the message is invalid after a round trip: %v\n%s", err, once)
		}
		twice, err := json.Marshal(&back)
		if err != nil || !bytes.Equal(once, twice) {
			t.Fatalf("%v:\n%s\n%s", err, once, twice)
		}
		if m.Roster != nil && m.Roster.Version() != back.Roster.Version() {
			t.Fatalf("the roster's hash changed in a round trip: %s", once)
		}
	})
}
