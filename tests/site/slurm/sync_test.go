package slurm

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestSync tests "rollcall slurm sync" while nodes crash and return, and while slurmctld and the service itself
// restart.
func TestSync(t *testing.T) {
	const shortTimeout = "SlurmdTimeout=10" // This setting favors Slurm in the comparison.
	r := startRig(t, options{
		nodes: 4, rollcall: func(*rig) string { return "prefer = \"n01\"\ngrace_period = \"0s\"" },
		slurm: func(*rig) string { return shortTimeout + "\n" },
	})
	reason := func(node string) string {
		return r.run("sinfo", "--noheader", "--nodes="+slurmName(node), "--format=%E")
	}

	// For comparison, measure how long Slurm needs by itself. Only slurmd is killed on this node, so Rollcall does not
	// act.
	alone := time.Now()
	r.slurmds["n04"].stop(syscall.SIGKILL)

	r.run("scontrol", "update", "NodeName=c2", "State=DOWN", "Reason=bad DIMM")
	sync := r.start("n01", "rollcall", "slurm", "sync")

	crashed := r.crash("n03")
	noticed := r.until("the crashed node is DOWN", func() bool { return r.inState("down") == "c[2-3]" })
	t.Logf("crash to DOWN in sinfo: %v", noticed.Sub(crashed).Round(time.Millisecond))
	why := reason("n03")
	if !strings.HasPrefix(why, "rollcall: ") || !strings.Contains(why, ", gone since epoch ") {
		t.Errorf("unexpected reason %q", why)
	}

	// Restarting the service must change nothing, and the node must not be resumed before its slurmd responds.
	sync.stop(syscall.SIGTERM)
	sync = r.start("n01", "rollcall", "slurm", "sync")
	r.must(r.Clear("n03"))
	r.must(r.Boot("n03"))
	r.until("the service waits for slurmd", func() bool { return strings.Contains(sync.output.String(), "c3: back, but its slurmd is silent") })
	if now := reason("n03"); now != why {
		t.Errorf("the reason changed from %q to %q", why, now)
	}
	r.slurmd("n03")
	r.until("the node is resumed", func() bool { return strings.Contains(r.inState("idle"), "3") })

	// A crash must not be missed while slurmctld is down.
	r.slurmctld.stop(syscall.SIGTERM)
	r.crash("n03")
	r.until("the service reports that slurmctld is down", func() bool { return strings.Contains(sync.output.String(), "paused, and will retry") })
	r.slurmctld = r.start("n01", "slurmctld", "-D")
	r.until("slurmctld answers", func() bool { _, err := r.try("scontrol", "ping"); return err == nil })
	r.until("the node is DOWN", func() bool { return strings.HasPrefix(reason("n03"), "rollcall: ") })

	// The administrator's state and reason must be kept when the node crashes. Once the administrator resumes the node,
	// marking it DOWN exceeds the rate limit.
	r.crash("n02")
	r.until("the service skips the node", func() bool { return strings.Contains(sync.output.String(), "c2: left alone") })
	if why := reason("n02"); why != "bad DIMM" {
		t.Errorf("the administrator's reason changed to %q", why)
	}
	r.run("scontrol", "update", "NodeName=c2", "State=RESUME")
	r.until("the rate limit holds the node back", func() bool { return strings.Contains(r.run("rollcall", "slurm", "status"), "held") })
	r.run("rollcall", "slurm", "confirm")
	if why := reason("n02"); !strings.HasSuffix(why, "(confirmed)") {
		t.Errorf("unexpected reason %q after confirmation", why)
	}

	noticed = r.until("Slurm detects the failure by itself", func() bool { return strings.HasPrefix(reason("n04"), "Not responding") })
	t.Logf("detection by Slurm alone, with %s: %v", shortTimeout, noticed.Sub(alone).Round(time.Second))
}
