package doctor

import (
	"fmt"
	"io/fs"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/softirqd"
	"rollcall/dataplane/plane"
)

// checkCPUs reports which CPUs are reserved for jobs, and whether received heartbeats can interrupt them.
func checkCPUs(c *config.Config, host cpuset.Host) (found []Result) {
	online, reserved := host.Online(), host.Reserved(c.CPUs)
	switch {
	case !c.CPUs.Empty() && c.CPUs.And(online).Empty():
		found = append(found, Result{"cpus", VerdictNote,
			fmt.Sprintf("cpus is %v, but only CPUs %v are online, so the daemon uses the default", c.CPUs, online), "set cpus to CPUs of this host"})
	case reserved.Empty():
		found = append(found, OK("cpus", "Rollcall may run on every CPU"))
	default:
		found = append(found, OK("cpus", fmt.Sprintf("Rollcall does not run on CPUs %v", reserved)))
	}
	if reserved.Empty() {
		return found
	}
	for _, name := range c.Devices() {
		found = append(found, judgeReceivers(name, host.Receivers(name), reserved, online.Minus(reserved)))
	}
	return found
}

// judgeReceivers checks that an interface delivers its packets to Rollcall's own CPUs, and not to the reserved ones.
func judgeReceivers(name string, r cpuset.Receivers, reserved, own cpuset.Set) Result {
	const check = "interrupts"
	switch steered, interrupted := r.Steered.And(reserved), r.Interrupts.And(reserved); {
	case !steered.Empty():
		return Result{check, VerdictNote, fmt.Sprintf("RPS passes packets of %s to CPUs %v, so heartbeats may interrupt jobs", name, steered),
			fmt.Sprintf("limit rps_cpus of its receive queues to CPUs %v; see docs/hosts.md", own)}
	case !interrupted.Empty():
		return Result{check, VerdictNote, fmt.Sprintf("%s interrupts CPUs %v, so heartbeats may interrupt jobs", name, interrupted),
			fmt.Sprintf("move its interrupts to CPUs %v, unless a flow rule steers heartbeats there; see docs/hosts.md", own)}
	case r.Interrupts.Empty():
		return Result{check, VerdictNote, "found no interrupts of " + name + ", so it is unknown which CPUs receive heartbeats",
			"check /proc/interrupts; see docs/hosts.md"}
	}
	return OK(check, fmt.Sprintf("%s interrupts only CPUs %v", name, r.Interrupts))
}

// judgeLoad reports the ways in which a busy CPU can remove this node. checkKernel reports a fallback to the socket
// data plane, and checkFabric reports the devices that need a thread.
func judgeLoad(c *config.Config, risks []softirqd.Risk) (found []Result) {
	if c.Attach == plane.AttachSocket {
		found = append(found, Result{"load", VerdictNote, "the daemon answers heartbeats, so a job at its priority or above can remove this node",
			`keep real-time jobs below the key priority, or set attach = "auto" if the kernel loads the programs`})
	}
	for _, r := range risks {
		found = append(found, Result{"load", VerdictNote, r.Problem, r.Remedy})
	}
	if found == nil {
		return []Result{OK("load", "no setting of this host lets a job delay received packets")}
	}
	return found
}

// checkCPUController reports if the daemon's real-time priority conflicts with the cpu controller of cgroup v2.
func checkCPUController(c *config.Config, root fs.FS) []Result {
	release, _ := fs.ReadFile(root, "proc/sys/kernel/osrelease")
	options, _ := fs.ReadFile(root, "boot/config-"+strings.TrimSpace(string(release)))
	_, notUnified := fs.Stat(root, "sys/fs/cgroup/cgroup.controllers")
	if c.Priority == 0 || notUnified != nil || !strings.Contains(string(options), "\nCONFIG_RT_GROUP_SCHED=y\n") {
		return nil
	}
	return []Result{{"cgroups", VerdictNote,
		"this kernel has CONFIG_RT_GROUP_SCHED, so a real-time daemon and the cpu controller of cgroup v2 exclude each other",
		"set priority = 0 if a service needs that controller; see docs/hosts.md"}}
}
