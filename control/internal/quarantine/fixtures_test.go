package quarantine

import (
	"time"

	"rollcall/view"
)

// removeAfter lets time pass, installs a view without the named nodes, and returns the state of the last one.
func removeAfter(n *testNode, wait time.Duration, names ...string) view.State {
	n.Now = n.Now.Add(wait)
	n.tracker.NoteView(n.State, nil, names)
	return n.tracker.Former[len(n.tracker.Former)-1].State
}
