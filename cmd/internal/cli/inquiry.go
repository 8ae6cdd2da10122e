package cli

import (
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// inquirer returns a client whose answers include what only a node's own group knows. A command that may run on every
// node at once must use client instead.
func (a *app) inquirer() *publish.Client { return a.client().Inquiring() }

// unansweredNote says that the groups of some nodes did not answer, and what is therefore unknown.
func unansweredNote(nodes string) string {
	return "no daemon answered for " + nodes +
		", so alive may stand for stale, and gone for quarantined or probation; run rollcall verify to list the silent daemons"
}

// noteUnansweredGroups prints one note for all silent groups. namesIn returns the names by which the note refers to a
// group.
func (a *app) noteUnansweredGroups(unanswered []uint16, namesIn func(group uint16) []string) {
	var names []string
	for _, group := range unanswered {
		names = append(names, namesIn(group)...)
	}
	if len(names) > 0 {
		a.note("%s", unansweredNote(truncateList(hostlist.Fold(names))))
	}
}

// noteUnanswered names the selected nodes whose groups did not answer.
func (a *app) noteUnanswered(d *publish.Document, isSelected func(name string) bool) {
	a.noteUnansweredGroups(d.UnansweredGroups, func(group uint16) (names []string) {
		for i := range d.Members {
			if m := &d.Members[i]; m.Group == group && isSelected(m.Name) {
				names = append(names, m.Name)
			}
		}
		return names
	})
}
