package protocol

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// TestReportUsesReleasedFields checks that release 0.1, which rejects unknown fields, can decode a report.
func TestReportUsesReleasedFields(t *testing.T) {
	m := Message{Kind: MessageJoin, From: fixture.Peer("a", 1)}
	sent := GroupReport{RPC: m.From.RPC, Rank: 3, Waiting: 7, Complete: 9}
	sent.AddTo(&m)
	if got, ok := GroupReportIn(&m); !ok || got != sent {
		t.Errorf("the report arrives as %+v, want %+v", got, sent)
	}
	encoded, err := json.Marshal(&m)
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(encoded, &fields); err != nil {
		t.Fatal(err)
	}
	want := []string{"answer", "cluster", "epoch", "from", "group", "kind", "level", "version"}
	if got := slices.Sorted(maps.Keys(fields)); !slices.Equal(got, want) || string(fields["answer"]) != `{"status":"relayed","waiting":7}` {
		t.Errorf("the request is %s, want only the fields %v, and status and waiting in the answer", encoded, want)
	}
}

// goodMessage returns a message that passes Validate.
func goodMessage() *Message {
	p := rules.Peer{Name: "cn001", Incarnation: 7, RPC: "cn001:7746"}
	return &Message{
		Kind: MessageRoster, Cluster: "tofu", From: p, Instance: 3, Version: 9,
		Roster: &rules.Roster{Entries: []rules.Entry{
			{Slot: 0, Peer: p}, {Slot: 5, Peer: rules.Peer{Name: "cn002", Incarnation: 8, RPC: "cn002:7746"}},
		}},
		Answer: &Answer{Status: AnswerWaiting},
		State:  &record.BootstrapState{},
	}
}

func TestMessageValidate(t *testing.T) {
	for _, kind := range []MessageKind{
		MessageJoin, MessageAnswer, MessageRoster, MessageHeld, MessageFetch, MessageLeave, MessageAsk, MessageState,
		MessagePropose, MessageVote, MessageShutdown,
	} {
		m := goodMessage()
		m.Kind = kind
		if err := m.Validate(); err != nil {
			t.Errorf("a valid %s message was rejected: %v", kind, err)
		}
	}
	for _, c := range []struct {
		name    string
		want    string // a substring of the error
		corrupt func(m *Message)
	}{
		{"no sender", "name", func(m *Message) { m.From.Name = "" }},
		{"invalid character in the name", "name", func(m *Message) { m.From.Name = "cn001;rm" }},
		{"name starts with a dash", "name", func(m *Message) { m.From.Name = "-v" }},
		{"name too long", "name", func(m *Message) { m.From.Name = strings.Repeat("n", rules.NameMax+1) }},
		{"no address", "address", func(m *Message) { m.From.RPC = "" }},
		{"address too long", "address", func(m *Message) { m.From.RPC = strings.Repeat("n", rules.RPCMax+1) }},
		{"too many rails", "rails", func(m *Message) { m.From.Rails = make([]rules.Endpoint, rules.RailsMax+1) }},
		{"unknown kind", "unknown kind", func(m *Message) { m.Kind = "joim" }},
		{"roster message without a roster", "roster", func(m *Message) { m.Roster = nil }},
		{"roster message without an instance", "instance", func(m *Message) { m.Instance = 0 }},
		{"answer message without an answer", "answer", func(m *Message) { m.Kind, m.Answer = MessageAnswer, nil }},
		{"held message without a version", "version", func(m *Message) { m.Kind, m.Version = MessageHeld, 0 }},
		{"nothing to forward", "forward", func(m *Message) { m.Kind = MessageForward }},
		{"invalid forwarded message", "forwarded by", func(m *Message) { m.Forward = &Forward{To: "a:1", Kind: MessageJoin} }},
		{"forwarded twice", "no forward", func(m *Message) { m.Forward = &Forward{Kind: MessageForward, From: m.From} }},
		{"no state", "state", func(m *Message) { m.Kind, m.State = MessageState, nil }},
		{"vote without an instance", "instance", func(m *Message) { m.Kind, m.Instance = MessageVote, 0 }},
		{"negative number of waiting nodes", "waiting nodes is -1", func(m *Message) { m.Answer.Waiting = -1 }},
		{"too many waiting nodes", "waiting nodes is 1048576", func(m *Message) { m.Answer.Waiting = 1 << 20 }},
		{"reason too long", "too long", func(m *Message) { m.Answer.Why = strings.Repeat("why", 1000) }},
		{"redirect address too long", "too long", func(m *Message) { m.Answer.Leader = strings.Repeat("h", rules.RPCMax+1) }},
		{"too many voters", "voters", func(m *Message) { m.State.Record.Voters = make([]record.Voter, record.FoundersMax+1) }},
		{"anchor too large", "voters", func(m *Message) { m.State.Record.Anchor = make([]record.Voter, record.FoundersMax+1) }},
		{"slots in descending order", "ascend", func(m *Message) { m.Roster.Entries[0].Slot = 6 }},
		{"duplicate slot", "ascend", func(m *Message) { m.Roster.Entries[1].Slot = 0 }},
		{"slot out of range", "below", func(m *Message) { m.Roster.Entries[1].Slot = rules.Slots }},
		{"duplicate node", "already", func(m *Message) { m.Roster.Entries[1].Name = "cn001" }},
		{"entry without an incarnation", "incarnation", func(m *Message) { m.Roster.Entries[1].Incarnation = 0 }},
		{"too many entries", "entries", func(m *Message) { m.Roster.Entries = make([]rules.Entry, rules.Slots+1) }},
	} {
		m := goodMessage()
		c.corrupt(m)
		err := m.Validate()
		if err == nil {
			t.Errorf("%s: Validate accepted the message", c.name)
		} else if !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: the error %q does not contain %q", c.name, err, c.want)
		} else if len(err.Error()) > 400 {
			t.Errorf("%s: the error has %d characters, want at most 400", c.name, len(err.Error()))
		}
	}
}
