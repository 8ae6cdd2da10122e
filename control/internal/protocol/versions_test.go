package protocol

import (
	"testing"

	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// TestReleasesGetRecordsWithoutReserved checks the conversion for releases 0.3 and 0.4, which reject the
// field reserved but need all other fields of a record.
func TestReleasesGetRecordsWithoutReserved(t *testing.T) {
	r := record.InstanceRecord{Instance: 1, Generation: 1, Epoch: 9, Anchor: []record.Voter{{Name: "a"}}, Reserved: record.NewLifetime(1, 2)}
	for _, m := range []Message{
		{Kind: MessageState, State: &record.FoundState{Register: 1, Lost: true, Record: r}},
		{Kind: MessagePropose, Instance: 1, Version: 3, State: &record.FoundState{Record: r}},
	} {
		for _, v := range []rules.Version{rules.VersionDisks, rules.VersionSilent} {
			if got := m.ForVersion(v).State; got.Record.Reserved != (record.Lifetime{}) || len(got.Record.Anchor) == 0 || got.Lost != m.State.Lost {
				t.Errorf("%s for version %d contains %+v", m.Kind, v, got)
			}
		}
	}
}

// TestReleasesGetNoticesWithoutIncarnation covers a removed node of a release, which would reject that field.
func TestReleasesGetNoticesWithoutIncarnation(t *testing.T) {
	m := Message{Kind: MessageAnswer, Answer: &Answer{Status: AnswerRemoved}, Removed: 7}
	if m.ForVersion(rules.VersionSilent).Removed != 0 || m.ForVersion(rules.VersionLeavers).Removed != 7 {
		t.Error("the field does not go to exactly the versions that know it")
	}
}
