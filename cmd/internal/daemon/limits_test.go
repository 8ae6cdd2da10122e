package daemon

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/host/hostlimits"
)

func TestLimitWarningEndsWhenLimitIsRaised(t *testing.T) {
	var w limitWarnings
	recheck := w.update([]hostlimits.Shortfall{{Name: "net.core.somaxconn", Have: 128, Need: 256}}, nil)
	if got := w.list(); !recheck || len(got) != 1 || !strings.Contains(got[0], "sysctl -w net.core.somaxconn=256") {
		t.Errorf("with a low limit: %q, recheck %t", got, recheck)
	}
	if w.update(nil, nil) || len(w.list()) != 0 {
		t.Errorf("after raising the limit: %q", w.list())
	}
}
