package healthcli

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

func TestDoctorRunsHostChecks(t *testing.T) {
	t.Parallel()
	must.NeedRoot(t, "only root runs the checks")
	missing := filepath.Join(t.TempDir(), "unmounted")
	settings := config.Degraded{HostCheck: config.On, CheckPaths: []string{missing}, CheckTimeout: time.Minute}
	found := runHostChecks(t.Context(), &config.Config{Degraded: settings})
	if len(found) != 3 || found[0].Verdict != doctor.VerdictOK || found[1].Verdict != doctor.VerdictNote ||
		!strings.HasPrefix(found[1].What, missing+": failed") {
		t.Errorf("got %+v", found)
	}
}
