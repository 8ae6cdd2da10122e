package awaiting

import "strings"

// An RPC answer has one text field for a reason, and no field for its code. A field cannot be added, because released
// daemons reject messages with unknown fields. Release 0.3 derives the code by searching the text for certain
// phrases. Releases 0.1 and 0.2 only display the text.
//
// A daemon therefore appends the phrase for the code in brackets, and the receiver removes it again. The phrases in
// this file are part of the wire format and must never be reworded.

// releasedPhrases lists the codes that can be sent in an RPC, each with the phrases by which release 0.3 recognizes
// it. Encode sends the first phrase. If a text contains the phrases of several codes, the earliest code in the list
// wins.
var releasedPhrases = []struct {
	code    Code
	phrases []string
}{
	{InstanceNotOver, []string{"is not known to be over"}},
	{FounderLeft, []string{"left: `rollcall join` on"}},
	{Key, []string{"its key file lacks key"}},
	{Inventory, []string{"inventory does not name this node"}},
	{NameTaken, []string{"a member of this name still answers"}},
	{Link, []string{"its link is no better yet"}},
	{Quarantine, []string{"is held in quarantine"}},
	{LeaderUnreachable, []string{"which leads instance"}},
	{Founders, []string{"founders heard", "or a founder: "}},
	{Leader, []string{"group's leader: "}},
}

// releasedWording translates the sentences that released daemons send into today's wording. It leaves the names and
// numbers between the fragments in place.
var releasedWording = strings.NewReplacer(
	" founders heard", " founders have answered",
	" awaited: ", " missing: ",
	" left: `rollcall join` on ", " left: run `rollcall join` on ",
	"enough to found it, once they heard of no other for", "they will bootstrap it after detecting no other cluster for",
	"is not known to be over: of its", "may still be running: of its",
	"voters it awaits", "voters, these have not answered:",
	"where most are lost for good, ", "if a majority of them is lost permanently, run ",
	"an answer of ", "an answer from ",
	", which leads instance", ", the leader of instance",
	"a member of the group, or a founder: ", "a group member or a founder: ",
	" may found it", " can bootstrap the cluster",
	"the group's leader: ", "admission by the group leader: ",
	"its key file lacks key", "this node's key file does not contain key",
	"the group's inventory does not name this node", "the group leader's configuration does not list this node",
	"a member of this name still answers: if it is another node, one of the two must be renamed",
	"a member with the same name is still answering; if it is a different node, rename one of the two",
	", and its link is no better yet:", " and its link is still unreliable:",
	", the next are sent in", "; probing again in",
	"is held in quarantine for", "is quarantined for",
	" minutes: rollcall readmit ", " minutes; `rollcall readmit ",
	" lets it back in sooner", "` ends the quarantine early",
	"its members have none, and elect one when a quorum of them answers", "the group has no leader, and will elect one when a quorum answers",
	"another is about to have the slot of that group", "another node is about to take that group's slot",
	"another leads that group", "another node leads that group",
	"it says of no group that it leads it", "the join request does not name a group that the node leads",
	"a later instance of the cluster lives", "a later instance of the cluster is running",
	"the group goes on without this node", "the group has removed this node",
)

// Encode returns the text that represents r in an RPC. It shortens r's text if the result would exceed limit bytes.
func (r Reason) Encode(limit int) string {
	var suffix string
	for _, p := range releasedPhrases {
		if p.code == r.Code && !r.IsZero() {
			suffix = phraseSuffix(p.phrases[0])
		}
	}
	return r.Text[:min(len(r.Text), limit-len(suffix))] + suffix
}

// Decode returns the reason that a daemon of any release sent in an RPC.
func Decode(encoded string) Reason {
	if encoded == "" {
		return Reason{}
	}
	for _, p := range releasedPhrases {
		if text, ok := strings.CutSuffix(encoded, phraseSuffix(p.phrases[0])); ok {
			return p.code.Reason(text)
		}
	}
	r := Reason{Text: releasedWording.Replace(encoded)}
	for _, p := range releasedPhrases {
		for _, phrase := range p.phrases {
			if strings.Contains(encoded, phrase) {
				return r.Or(p.code)
			}
		}
	}
	return r
}

func phraseSuffix(phrase string) string { return " [" + phrase + "]" }
