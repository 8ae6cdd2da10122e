package history

import (
	"bytes"
	"encoding/json"
	"time"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control"
)

// NodeThatLeft returns the name of the node that left the cluster at the given time, according to the events stored in
// dir. It returns "" if no stored event shows that.
//
// Release 06af87a does not write the node's name into statedir.LeftFile. This function finds the owner of such a file.
func NodeThatLeft(dir string, at time.Time) string {
	b, _ := statedir.Read(dir, statedir.EventsFile)
	for line := range bytes.Lines(b) {
		var e storedEvent
		if json.Unmarshal(line, &e) == nil && e.Kind == control.EventLeft.String() && e.At.Sub(at).Abs() < time.Minute {
			return e.Node
		}
	}
	return ""
}
