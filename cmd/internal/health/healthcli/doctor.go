package healthcli

import (
	"context"
	"os"

	"rollcall/cmd/internal/cli/describe"
	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/view/publish"
)

// runHostChecks runs the host checks once, as the daemon would.
func runHostChecks(ctx context.Context, c *config.Config) (found []doctor.Result) {
	const name = "host check"
	if c.HostCheck != config.On {
		return []doctor.Result{doctor.Note(name, "the checks are turned off, so a hung disk causes no finding", `set host_check = "on"`)}
	}
	if os.Geteuid() != 0 {
		return []doctor.Result{doctor.Note(name, "the checks were not run", "run rollcall doctor as root")}
	}
	for _, r := range hostcheck.RunOnce(ctx, hostcheck.OptionsOf(c)) {
		verdict := doctor.VerdictNote
		if r.Result == publish.CheckPassed {
			verdict = doctor.VerdictOK
		}
		found = append(found, doctor.Result{Check: name, Verdict: verdict, What: describe.Check(r, false)})
	}
	return found
}
