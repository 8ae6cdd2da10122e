package cli

import (
	"fmt"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/schedule/cpuset"
)

// checkCPUs reports which CPUs are reserved for jobs, and whether received heartbeats can interrupt them.
func checkCPUs(c *config.Config, host cpuset.Host) (found []finding) {
	online, reserved := host.Online(), host.Reserved(c.CPUs)
	switch {
	case !c.CPUs.Empty() && c.CPUs.And(online).Empty():
		found = append(found, finding{"cpus", verdictNote,
			fmt.Sprintf("cpus is %v, but only CPUs %v are online, so the daemon uses the default", c.CPUs, online), "set cpus to CPUs of this host"})
	case reserved.Empty():
		found = append(found, okFinding("cpus", "Rollcall may run on every CPU"))
	default:
		found = append(found, okFinding("cpus", fmt.Sprintf("Rollcall does not run on CPUs %v", reserved)))
	}
	if reserved.Empty() {
		return found
	}
	for _, name := range c.Interfaces {
		found = append(found, judgeReceivers(name, host.Receivers(name), reserved, online.Minus(reserved)))
	}
	return found
}

// judgeReceivers checks that an interface delivers its packets to Rollcall's own CPUs, and not to the reserved ones.
func judgeReceivers(name string, r cpuset.Receivers, reserved, own cpuset.Set) finding {
	const check = "interrupts"
	switch steered, interrupted := r.Steered.And(reserved), r.Interrupts.And(reserved); {
	case !steered.Empty():
		return finding{check, verdictNote, fmt.Sprintf("RPS passes packets of %s to CPUs %v, so heartbeats may interrupt jobs", name, steered),
			fmt.Sprintf("limit rps_cpus of its receive queues to CPUs %v; see operations/noise.md", own)}
	case !interrupted.Empty():
		return finding{check, verdictNote, fmt.Sprintf("%s interrupts CPUs %v, so heartbeats may interrupt jobs", name, interrupted),
			fmt.Sprintf("move its interrupts to CPUs %v, unless a flow rule steers heartbeats there; see operations/noise.md", own)}
	case r.Interrupts.Empty():
		return finding{check, verdictNote, "found no interrupts of " + name + ", so it is unknown which CPUs receive heartbeats",
			"check /proc/interrupts; see operations/noise.md"}
	}
	return okFinding(check, fmt.Sprintf("%s interrupts only CPUs %v", name, r.Interrupts))
}
