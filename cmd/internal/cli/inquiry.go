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

// describeUnanswered names the selected nodes whose groups did not answer. It returns "" if there are none.
func describeUnanswered(d *publish.Document, isSelected func(name string) bool) string {
	if len(d.UnansweredGroups) == 0 {
		return ""
	}
	var names []string
	for _, m := range d.Members {
		if slices.Contains(d.UnansweredGroups, m.Group) && isSelected(m.Name) {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return unansweredNote(truncateList(hostlist.Fold(names)))
}

// unansweredNote says that the groups of some nodes did not answer.
func unansweredNote(nodes string) string {
	return "no daemon answered for " + nodes + ", so " + unansweredEffect + "; run rollcall verify to list the silent daemons"
}

// noteUnanswered prints the result of describeUnanswered, if there is one.
func (a *app) noteUnanswered(d *publish.Document, isSelected func(name string) bool) {
	if text := describeUnanswered(d, isSelected); text != "" {
		a.note("%s", text)
	}
}
