package slurm

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestSync lets nodes crash and come back, and slurmctld and the service with them.
func TestSync(t *testing.T) {
	r := stand(t, options{nodes: 4, rollcall: func(*rig) string { return "prefer = \"n01\"\ngrace_period = \"0s\"" }, slurm: func(*rig) string { return "" }})
	reason := func(node string) string { return r.ask("sinfo", "--noheader", "--nodes="+inSlurm(node), "--format=%E") }

	// What Slurm does by itself, meanwhile: Rollcall has no part in this node, whose slurmd alone is dead.
	alone := time.Now()
	r.slurmds["n04"].end(syscall.SIGKILL)

	r.ask("scontrol", "update", "NodeName=c2", "State=DOWN", "Reason=bad DIMM")
	sync := r.start("n01", "rollcall", "slurm", "sync")

	crashed := r.crash("n03")
	noticed := r.until("the crashed node is DOWN", func() bool { return r.inState("down") == "c[2-3]" })
	t.Logf("crash to DOWN in sinfo: %v", noticed.Sub(crashed).Round(time.Millisecond))
	why := reason("n03")
	if !strings.HasPrefix(why, "rollcall: ") || !strings.Contains(why, ", gone since epoch ") {
		t.Errorf("the reason is %q", why)
	}

	// A restart of the service changes nothing, and the node is not resumed before its slurmd answers.
	sync.end(syscall.SIGTERM)
	sync = r.start("n01", "rollcall", "slurm", "sync")
	r.must(r.Clear("n03"))
	r.must(r.Boot("n03"))
	r.until("the service waits for slurmd", func() bool { return strings.Contains(sync.said.String(), "c3: back, but its slurmd is silent") })
	if now := reason("n03"); now != why {
		t.Errorf("the reason was %q, is %q", why, now)
	}
	r.slurmd("n03")
	r.until("the node is resumed", func() bool { return strings.Contains(r.inState("idle"), "3") })

	// A crash while slurmctld is away is not lost.
	r.slurmctld.end(syscall.SIGTERM)
	r.crash("n03")
	r.until("the service has noticed", func() bool { return strings.Contains(sync.said.String(), "paused, and will retry") })
	r.slurmctld = r.start("n01", "slurmctld", "-D")
	r.until("slurmctld answers", func() bool { _, err := r.try("scontrol", "ping"); return err == nil })
	r.until("the node is DOWN", func() bool { return strings.HasPrefix(reason("n03"), "rollcall: ") })

	// What the administrator set stays, though the node is gone. Resumed, it is one too many.
	r.crash("n02")
	r.until("the node is left alone", func() bool { return strings.Contains(sync.said.String(), "c2: left alone") })
	if why := reason("n02"); why != "bad DIMM" {
		t.Errorf("the administrator's reason became %q", why)
	}
	r.ask("scontrol", "update", "NodeName=c2", "State=RESUME")
	r.until("the brake holds the node", func() bool { return strings.Contains(r.ask("rollcall", "slurm", "status"), "held") })
	r.ask("rollcall", "slurm", "confirm")
	if why := reason("n02"); !strings.HasSuffix(why, "(confirmed)") {
		t.Errorf("the reason of what was confirmed is %q", why)
	}

	noticed = r.until("Slurm notices by itself", func() bool { return strings.HasPrefix(reason("n04"), "Not responding") })
	t.Logf("by Slurm alone, with SlurmdTimeout=%d: %v", slurmdTimeout, noticed.Sub(alone).Round(time.Second))
}
