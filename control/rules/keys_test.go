package rules

import "testing"

// TestRegisterSignsWithLeadersKey checks that a member signs with the key of the last heartbeat that it accepted, even
// if its key file changes.
func TestRegisterSignsWithLeadersKey(t *testing.T) {
	r := Register{State: RegisterMember, Rosters: [HeldRosters]uint64{7}}
	r.Apply(&Operation{Kind: OperationKeys, Keys: KeyIDs{0x10, 0x21}, Key: 1, Newest: 0})
	if r.Key != 1 {
		t.Fatalf("before the first heartbeat the register signs with key %d, want the first key of the file", r.Key)
	}
	heartbeat := func(round uint64, key uint8) {
		f := Frame{Kind: KindHeartbeat, To: ToAll, Key: key, Ballot: NewBallot(0, 1, 3), Round: round, Ask: Ask{Seq: 1, Roster: 7}}
		if o := r.Receive(Time(round), &f); o.Reply && (f.Key != key || f.Reply.Keys != r.Keys) {
			t.Errorf("the reply to round %d is signed with key %d and reports keys %x", round, f.Key, f.Reply.Keys)
		}
	}
	heartbeat(2, 0)
	if r.Key != 0 {
		t.Errorf("after a heartbeat with key 0 the register signs with key %d", r.Key)
	}
	heartbeat(1, 1)
	if r.Key != 0 {
		t.Errorf("a heartbeat of an old round changed the key to %d", r.Key)
	}
	r.Apply(&Operation{Kind: OperationKeys, Keys: KeyIDs{0x10, 0x21}, Key: 1, Newest: 1})
	if r.Key != 0 {
		t.Errorf("the key file changed the key to %d, overriding the leader", r.Key)
	}
	r.Apply(&Operation{Kind: OperationVacate, Incarnation: 9})
	if r.Keys == (KeyIDs{}) || r.Newest != 1 {
		t.Errorf("the vacated register holds keys %x", r.Keys)
	}
}
