package doctor

import (
	"fmt"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/hostlimits"
)

// checkLimits compares the host's limits with the size of the cluster. A limit that is too low yields a note, because
// the daemon still starts.
func checkLimits(c *config.Config, limits hostlimits.Limits) (found []Result) {
	for _, low := range limits.Check(c) {
		found = append(found, Result{"limits", VerdictNote, low.Problem(), low.Remedy()})
	}
	if len(found) == 0 {
		found = append(found, OK("limits", fmt.Sprintf("neighbor tables, open files and backlogs suffice for a cluster of size %d", c.Size())))
	}
	return found
}
