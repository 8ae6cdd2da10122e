package config

import (
	"slices"
	"time"
)

// The values of the keys probes and host_check.
const (
	On  = "on"
	Off = "off"
)

// Degraded holds the top-level keys that control the search for degraded nodes.
type Degraded struct {
	Probes    string // Probes is On if this node probes other members.
	ProbeDSCP uint8  // ProbeDSCP is the traffic class of the probes, which should be that of the jobs.

	HostCheck     string        // HostCheck is On if this node checks its host. The fields below apply only then.
	CheckPrograms string        // CheckPrograms is a program, or a directory of programs, that checks the host.
	CheckPaths    []string      // CheckPaths holds the files and directories that must be readable.
	CheckInterval time.Duration // CheckInterval is the time between two runs of a program or two reads of a path.
	CheckTimeout  time.Duration // CheckTimeout is the time after which a program or a path counts as hung.
}

func (p *problems) checkDegraded(d *Degraded) {
	if len(d.CheckPaths) > CheckPathsMax {
		p.atKey("check_paths", "%d paths; at most %d are allowed, so check the others with a program in check_programs",
			len(d.CheckPaths), CheckPathsMax)
		return
	}
	for i, path := range d.CheckPaths {
		if err := checkAbsolute(path); err != nil {
			p.atKey("check_paths", "%v", err)
		}
		if slices.Contains(d.CheckPaths[:i], path) {
			p.atKey("check_paths", "%.80q is listed twice; remove one entry", path)
		}
	}
}

// These are the defaults and limits of the site's host checks.
const (
	DefaultCheckPrograms = "/etc/rollcall/checks.d"
	DefaultCheckInterval = time.Minute
	DefaultCheckTimeout  = 30 * time.Second
	CheckPathsMax        = 8
)
