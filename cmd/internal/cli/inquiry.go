package cli

import (
	"slices"

	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// inquirer returns a client whose answers include what only a node's own group knows. A command that may run on every
// node at once must use client instead.
func (a *app) inquirer() *publish.Client { return a.client().Inquiring() }

// unansweredEffect says what is unknown about a group that did not answer.
const unansweredEffect = "alive may stand for stale, and gone for quarantined or probation"

// unansweredNote says that the groups of some nodes did not answer. isOlder is true if they lack the query.
func unansweredNote(nodes string, isOlder bool) string {
	if isOlder {
		return "the daemons that answer for " + nodes + " run an older release, so " + unansweredEffect +
			"; until they are upgraded, run the command on a member of the group"
	}
	return "no daemon answered for " + nodes + ", so " + unansweredEffect + "; run rollcall verify to list the silent daemons"
}

// noteUnansweredGroups prints one note for the silent groups, and one for those with an older release. namesIn returns
// the names by which a note refers to a group.
func (a *app) noteUnansweredGroups(unanswered, older []uint16, namesIn func(group uint16) []string) {
	for _, isOlder := range []bool{false, true} {
		var names []string
		for _, group := range unanswered {
			if slices.Contains(older, group) == isOlder {
				names = append(names, namesIn(group)...)
			}
		}
		if len(names) > 0 {
			a.note("%s", unansweredNote(truncateList(hostlist.Fold(names)), isOlder))
		}
	}
}

// noteUnanswered names the selected nodes whose groups did not answer.
func (a *app) noteUnanswered(d *publish.Document, isSelected func(name string) bool) {
	a.noteUnansweredGroups(d.UnansweredGroups, d.OlderGroups, func(group uint16) (names []string) {
		for i := range d.Members {
			if m := &d.Members[i]; m.Group == group && isSelected(m.Name) {
				names = append(names, m.Name)
			}
		}
		return names
	})
}
