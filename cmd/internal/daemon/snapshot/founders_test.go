package snapshot

import (
	"strings"
	"testing"

	"rollcall/control/record"
	"rollcall/view"
)

func TestWarnsIfMostFoundersInTheFileAreStrangers(t *testing.T) {
	members := view.Leaf(&view.View{Members: []view.Identity{{Name: "head1"}, {Name: "cn1", Slot: 1}}})
	recorded := &record.FounderList{Drawn: 1, Names: []string{"head1", "off"}}
	for configured, want := range map[string]string{
		"head1 head2 head3": "(head[2-3])",
		"head2":             "(head2)",
		"head1 head2":       "",
		"head1 cn1 head3":   "",
		"head1 off head3":   "",
	} {
		if got := strangersAsFounders(members, recorded, strings.Fields(configured)); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("the founders %s cause the warning %q, want %q", configured, got, want)
		}
	}
}
