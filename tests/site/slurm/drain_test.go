package slurm

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestDrain makes a site's host check fail on one node. Slurm must drain that node without ending its job, and resume
// it when the check passes again. A degraded node that an administrator drained must stay drained.
func TestDrain(t *testing.T) {
	r := startRig(t, options{nodes: 5, slurm: func(*rig) string { return "" }, rollcall: func(r *rig) string {
		// The daemons share a file system, so the check identifies its node by the address of its namespace.
		script := fmt.Sprintf("#!/bin/sh\n! ip -o address | grep -qFf %s || { echo lost a GPU; exit 1; }\n", r.path("sick"))
		r.write("sick", "")
		r.must(os.WriteFile(r.path("gpus"), []byte(script), 0o700))
		r.must(os.Chmod(r.dir, 0o700))
		return fmt.Sprintf("prefer = \"n01\"\ngrace_period = \"0s\"\ncheck_programs = %q\ncheck_interval = \"1s\"", r.path("gpus"))
	}})
	field := func(node, format string) string {
		return r.run("sinfo", "--noheader", "--nodes="+node, "--format="+format)
	}
	const settings = "grace_period = 0\ndrain_degraded = true\ndrain_delay = \"1s\"\nresume_delay = \"1s\"\n"
	r.write("slurm.toml", fmt.Sprintf("state_dir = %q\n%s", r.dir, settings))
	r.run("scontrol", "update", "NodeName=c2", "State=DRAIN", "Reason=bad DIMM")
	r.run("sbatch", "--nodelist=c3", "--output=/dev/null", "--wrap=sleep 600")
	r.until("the job runs", func() bool { return field("c3", "%T") == "allocated" })
	r.start("n01", "rollcall", "slurm", "sync")

	r.write("sick", fmt.Sprintf(" %s/\n %s/\n", r.Nodes()[1].IPv4, r.Nodes()[2].IPv4))
	r.until("both nodes are degraded", func() bool {
		nodes, _ := r.try("rollcall", "findings", "-o", "nodeset") // This fails until the new cluster has a first list.
		return nodes == "n[02-03]"
	})
	r.until("the node is draining", func() bool { return field("c3", "%T") == "draining" })
	if why := field("c3", "%E"); !strings.HasPrefix(why, "rollcall: host check ") || !strings.Contains(why, "gpus failed, degraded since ") {
		t.Errorf("unexpected reason %q", why)
	}
	if why := r.run("rollcall", "why", "n03"); !strings.Contains(why, "lost a GPU") || !strings.Contains(why, "next check") {
		t.Errorf("rollcall why lacks the evidence or the next check:\n%s", why)
	}

	r.write("sick", "")
	r.until("the node is resumed", func() bool { return field("c3", "%T") == "allocated" })
	if state := r.run("squeue", "--noheader", "--format=%T"); state != "RUNNING" {
		t.Errorf("the job is %q", state)
	}
	if got := field("c2", "%T %E"); got != "drained bad DIMM" {
		t.Errorf("the administrator's node is %q", got)
	}

	// A drained node keeps its reason when it crashes, so the service still recognizes the node after its repair.
	r.write("sick", fmt.Sprintf(" %s/\n", r.Nodes()[2].IPv4))
	r.until("the node is draining again", func() bool { return field("c3", "%T") == "draining" })
	r.crash("n03")
	r.until("the crashed node is DOWN", func() bool { return strings.Contains(r.run("scontrol", "show", "node", "c3"), "State=DOWN+DRAIN") })
	r.write("sick", "")
	r.must(r.Clear("n03"))
	r.must(r.Boot("n03"))
	r.slurmd("n03")
	r.until("the repaired node is resumed", func() bool { return r.inState("down,drain") == "c2" })
}
