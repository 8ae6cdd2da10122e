package awaiting

import (
	"slices"
	"strings"
	"testing"
)

// releasedCodes is a copy of the table with which release 0.3 derives a code from a text. The first match wins.
var releasedCodes = []struct{ code, phrase string }{
	{"uncalled", "other daemons cannot call this one"},
	{"instance_not_over", "is not known to be over"},
	{"founder_left", "left: `rollcall join` on"},
	{"key", "its key file lacks key"},
	{"inventory", "inventory does not name this node"},
	{"name_taken", "a member of this name still answers"},
	{"link", "its link is no better yet"},
	{"quarantine", "is held in quarantine"},
	{"isolated", "its group to be heard by the cluster's leader"},
	{"seats_quorum", "not enough seats answer"},
	{"quorum", "not enough members answer"},
	{"unreachable", "which leads instance"},
	{"founders", "founders heard"},
	{"founders", "or a founder: "},
	{"founders", "a founder: none of"},
	{"group", "somebody to form its group"},
	{"leader", "group's leader: "},
	{"first_view", "the first view with this node in it"},
	{"beats", "beats of a leader with a quorum"},
	{"echoes", "its leader to count its echoes"},
	{"roster", "the roster of the view that its group decided"},
	{"seat", "an answer to its request for the seat"},
	{"join", "an order to join again"},
	{"group_seats", "seats for "},
	{"groups", " groups: "},
	{"disk", "its disk: "},
	{"start", "its first step"},
}

func codeInRelease(text string) Code {
	for _, c := range releasedCodes {
		if strings.Contains(text, c.phrase) {
			return Code(c.code)
		}
	}
	return Other
}

func TestReleasedCodesStillExist(t *testing.T) {
	want := []Code{"interface", "configuration", "host", "other"}
	for _, c := range releasedCodes {
		want = append(want, Code(c.code))
	}
	for _, code := range want {
		if !slices.Contains(documentedCodes(), code) {
			t.Errorf("the released code %q is missing", code)
		}
	}
}

// TestEncodePreservesCode checks that current and released daemons both recover the code, whatever the text says and
// even if it has to be shortened.
func TestEncodePreservesCode(t *testing.T) {
	const limit = 512
	for _, code := range []Code{InstanceNotOver, FounderLeft, Key, Inventory, NameTaken, Link, Quarantine, LeaderUnreachable, Founders, Leader} {
		for _, text := range []string{"any text", strings.Repeat("x", 2*limit)} {
			encoded := code.Reason(text).Encode(limit)
			if len(encoded) > limit {
				t.Errorf("%s: encoded %d bytes, want at most %d", code, len(encoded), limit)
			}
			if got := codeInRelease(encoded); got != code {
				t.Errorf("release 0.3 derives %q from %q, want %q", got, encoded, code)
			}
			if got := Decode(encoded); got.Code != code || got.IsZero() || !strings.HasPrefix(text, got.Text) {
				t.Errorf("Decode(%q) = %+v, want code %q and the original text", encoded, got, code)
			}
		}
	}
	for _, r := range []Reason{{}, {Text: "a reason without a code"}} {
		if encoded := r.Encode(limit); encoded != r.Text || Decode(encoded) != r {
			t.Errorf("%+v is encoded as %q and decoded as %+v", r, encoded, Decode(encoded))
		}
	}
}

// TestDecodeUnderstandsReleasedDaemons checks the code and the displayed text for sentences that released daemons send.
// It also checks that a released daemon derives the same code if a current daemon relays the reason to it.
func TestDecodeUnderstandsReleasedDaemons(t *testing.T) {
	for _, tc := range []struct {
		sent string
		want Reason
	}{
		{"no cluster yet: 1 of 3 founders heard, 2 awaited: b,c", Founders.Reason("no cluster yet: 1 of 3 founders have answered, 2 missing: b,c")},
		{"a member of the group, or a founder: a may found it", Founders.Reason("a group member or a founder: a can bootstrap the cluster")},
		{
			"no cluster yet: 3 of 3 founders heard, 1 left: `rollcall join` on c; enough to found it, once they heard of no other for 2s",
			FounderLeft.Reason("no cluster yet: 3 of 3 founders have answered, 1 left: run `rollcall join` on c; " +
				"they will bootstrap it after detecting no other cluster for 2s"),
		},
		{
			"no cluster yet: 3 of 3 founders heard; instance 1 is not known to be over: of its 7 voters it awaits n[3-6]; " +
				"where most are lost for good, `rollcall found --abandon 1`",
			InstanceNotOver.Reason("no cluster yet: 3 of 3 founders have answered; instance 1 may still be running: of its 7 voters, " +
				"these have not answered: n[3-6]; if a majority of them is lost permanently, run `rollcall found --abandon 1`"),
		},
		{"an answer of d, which leads instance 3, followed by c",
			LeaderUnreachable.Reason("an answer from d, the leader of instance 3, followed by c")},
		{"the group's leader: the group is full", Leader.Reason("admission by the group leader: the group is full")},
		{
			"the group's leader: its key file lacks key 00000021, which signs the group's frames",
			Key.Reason("admission by the group leader: this node's key file does not contain key 00000021, which signs the group's frames"),
		},
		{"the group's inventory does not name this node", Inventory.Reason("the group leader's configuration does not list this node")},
		{
			"a member of this name still answers: if it is another node, one of the two must be renamed",
			NameTaken.Reason("a member with the same name is still answering; if it is a different node, rename one of the two"),
		},
		{
			"n3 was removed, and its link is no better yet: 4 of 11 probes were answered, the next are sent in 10s",
			Link.Reason("n3 was removed and its link is still unreliable: 4 of 11 probes were answered; probing again in 10s"),
		},
		{
			"n3 was removed 3 times within 10 minutes and is held in quarantine for 10 minutes: rollcall readmit n3 lets it back in sooner",
			Quarantine.Reason(
				"n3 was removed 3 times within 10 minutes and is quarantined for 10 minutes; `rollcall readmit n3` ends the quarantine early"),
		},
		{"another leads that group", Reason{Text: "another node leads that group"}},
	} {
		got := Decode(tc.sent)
		if got != tc.want {
			t.Errorf("Decode(%q)\n got %+v\nwant %+v", tc.sent, got, tc.want)
		}
		if relayed, direct := codeInRelease(got.Encode(512)), codeInRelease(tc.sent); relayed != direct {
			t.Errorf("release 0.3 derives %q from %q, but %q after relaying", direct, tc.sent, relayed)
		}
	}
}
