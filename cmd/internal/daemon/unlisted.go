package daemon

import (
	"fmt"

	"rollcall/cmd/internal/config"
	"rollcall/control/rules"
	"rollcall/view"
)

// unlistedNumbers returns the group numbers that the configuration does not use.
func unlistedNumbers(cfg *config.Config) (numbers rules.Bitmap) {
	for id := range uint16(config.GroupsMax) {
		numbers.Set(id)
	}
	for i := range cfg.Groups {
		numbers.Clear(cfg.Groups[i].ID)
	}
	return numbers
}

// unlistedWarning returns a warning if the view contains one of the unlisted groups, and "" otherwise. As the root,
// this node would not let that group rejoin.
func unlistedWarning(unlisted rules.Bitmap, v *view.ClusterView) string {
	for _, g := range v.Top.Below {
		if unlisted.Has(g.Number) {
			return fmt.Sprintf("this node's configuration lacks group %d of the view; "+
				"copy the current file to this node and restart its daemon, or make that group leave", g.Number)
		}
	}
	return ""
}
