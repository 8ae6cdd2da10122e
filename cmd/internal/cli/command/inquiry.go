package command

import (
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Inquirer returns a client whose answers include what only a node's own group knows. A command that may run on every
// node at once must use Client instead.
func (a *App) Inquirer() *publish.Client { return a.Client().Inquiring() }

// UnansweredNote says that the groups of some nodes did not answer, and what is therefore unknown.
func UnansweredNote(nodes string) string {
	return "no daemon answered for " + nodes +
		", so alive may stand for stale, and gone for quarantined or probation; run rollcall verify to list the silent daemons"
}

// NoteUnansweredGroups prints one note for all silent groups. namesIn returns the names by which the note refers to a
// group.
func (a *App) NoteUnansweredGroups(unanswered []uint16, namesIn func(group uint16) []string) {
	var names []string
	for _, group := range unanswered {
		names = append(names, namesIn(group)...)
	}
	if len(names) > 0 {
		a.Note("%s", UnansweredNote(TruncateList(hostlist.Fold(names))))
	}
}

// NoteUnanswered names the selected nodes whose groups did not answer.
func (a *App) NoteUnanswered(d *publish.Document, isSelected func(name string) bool) {
	a.NoteUnansweredGroups(d.UnansweredGroups, func(group uint16) (names []string) {
		for i := range d.Members {
			if m := &d.Members[i]; m.Group == group && isSelected(m.Name) {
				names = append(names, m.Name)
			}
		}
		return names
	})
}
