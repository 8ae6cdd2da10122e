package cli

import (
	"context"
	"os"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/view/publish"
)

// runHostChecks runs the host checks once, as the daemon would.
func runHostChecks(ctx context.Context, c *config.Config) (found []finding) {
	const name = "host check"
	if c.HostCheck != config.On {
		return []finding{{name, verdictNote, "the checks are turned off, so a hung disk causes no finding", `set host_check = "on"`}}
	}
	if os.Geteuid() != 0 {
		return []finding{{name, verdictNote, "the checks were not run", "run rollcall doctor as root"}}
	}
	for _, r := range hostcheck.RunOnce(ctx, hostcheck.OptionsOf(c)) {
		verdict := verdictNote
		if r.Result == publish.CheckPassed {
			verdict = verdictOK
		}
		found = append(found, finding{name, verdict, describeCheck(r, false), ""})
	}
	return found
}
