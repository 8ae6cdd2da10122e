package record

import (
	"slices"
	"testing"

	"rollcall/control/rules"
)

// TestRecordBars: which instances a node joins no more.
func TestRecordBars(t *testing.T) {
	for _, c := range []struct {
		what   string
		record InstanceRecord
		bars   []uint32 // of 1 to 4
	}{
		{"nothing", InstanceRecord{}, nil},
		{"a later instance", InstanceRecord{Instance: 3}, []uint32{1, 2}},
		{"that it was closed, by some", InstanceRecord{Instance: 3, Closed: true}, []uint32{1, 2}},
		{"a vote for a later one", InstanceRecord{Instance: 1, Votes: []FoundVote{{Instance: 2}, {Instance: 4}}}, []uint32{1, 2, 3}},
	} {
		var bars []uint32
		for i := uint32(1); i <= 4; i++ {
			if Forbids(&c.record, Lifetime{i, 1}) {
				bars = append(bars, i)
			}
		}
		if !slices.Equal(bars, c.bars) {
			t.Errorf("who knows of %s does not join %v, want %v", c.what, bars, c.bars)
		}
	}
}

// TestKeyFollowsTheBeat: a member signs with the key of the last beat that it took, and
// keeps to it when its file changes.
func TestKeyFollowsTheBeat(t *testing.T) {
	r := rules.Register{State: rules.RegisterMember, Rosters: [rules.HeldRosters]uint64{7}}
	r.Apply(&rules.Command{Kind: rules.CommandKeys, Keys: rules.KeyIDs{0x10, 0x21}, Key: 1, Newest: 0})
	if r.Key != 1 {
		t.Fatalf("before the first beat it signs with %d, want the file's first", r.Key)
	}
	beat := func(round uint64, key uint8) {
		f := rules.Frame{Kind: rules.KindBeat, To: rules.ToAll, Key: key, Ballot: rules.NewBallot(0, 1, 3), Round: round, Ask: rules.Ask{Seq: 1, Roster: 7}}
		if o := r.Receive(rules.Time(round), &f); o.Reply && (f.Key != key || f.Reply.Keys != r.Keys) {
			t.Errorf("answer to round %d is signed with %d and tells of %x", round, f.Key, f.Reply.Keys)
		}
	}
	beat(2, 0)
	if r.Key != 0 {
		t.Errorf("took a beat of key 0, signs with %d", r.Key)
	}
	beat(1, 1)
	if r.Key != 0 {
		t.Errorf("a round that was taken before turned the key to %d", r.Key)
	}
	r.Apply(&rules.Command{Kind: rules.CommandKeys, Keys: rules.KeyIDs{0x10, 0x21}, Key: 1, Newest: 1})
	if r.Key != 0 {
		t.Errorf("the file turned the key to %d, past the leader", r.Key)
	}
	r.Apply(&rules.Command{Kind: rules.CommandVacate, Incarnation: 9})
	if r.Keys == (rules.KeyIDs{}) || r.Newest != 1 {
		t.Errorf("vacated, it holds keys %x", r.Keys)
	}
}
