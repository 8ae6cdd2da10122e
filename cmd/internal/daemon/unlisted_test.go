package daemon

import (
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/view"
)

func TestUnlistedGroupCausesWarningOnlyWhileInView(t *testing.T) {
	unlisted := unlistedNumbers(&config.Config{Groups: []config.Group{{ID: 0}, {ID: 1}}})
	groups := []*view.Group{{Number: 0}, {Number: 1}, {Number: 2}}
	for _, count := range []int{2, 3, 2} {
		warning := unlistedWarning(unlisted, &view.ClusterView{Top: &view.Group{Level: 1, Below: groups[:count]}})
		if (warning != "") != (count == 3) {
			t.Errorf("with %d groups, the warning is %q", count, warning)
		}
	}
}
