package slurm

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"rollcall/tests/lab/netlab"
)

// TestPlainJobGetsSlurmsOwnTimeout cuts a node off until Slurm itself sets it DOWN, and then reboots the node of another
// job. The service must resume both nodes.
func TestPlainJobGetsSlurmsOwnTimeout(t *testing.T) {
	r := startRig(t, options{
		nodes: 3, rollcall: func(*rig) string { return "prefer = \"n01\"\ngrace_period = \"1s\"" }, slurm: func(*rig) string { return "" },
	})
	r.write("slurm.toml", "most = 2\nstate_dir = \""+r.dir+"\"\n")
	sync := r.start("n01", "rollcall", "slurm", "sync")
	for _, node := range []string{"n02", "n03"} {
		output := r.path(node + ".out")
		r.run("sbatch", "--no-requeue", "--output="+output, "--nodelist="+slurmName(node), "--wrap=echo started; sleep 600")
		r.until("the job has started", func() bool { text, _ := os.ReadFile(output); return len(text) > 0 })
	}

	r.must(r.Cut(netlab.Closed, "n03"))
	r.until("Slurm sets the node DOWN", func() bool { return r.inState("down") == "c3" })
	if log := sync.output.String(); !strings.Contains(log, "NodeName=c3 State=FAIL") || strings.Contains(log, "State=DOWN") {
		t.Fatalf("the service should only have marked the node, and logged:\n%s", log)
	}
	r.must(r.Heal("n03"))
	r.until("the node is resumed", func() bool { return r.inState("down") == "" })

	r.crash("n02")
	r.boot("n02")
	r.until("the service sets the rebooted node DOWN", func() bool {
		return strings.Contains(sync.output.String(), "NodeName=c2 State=DOWN Reason=rollcall: rebooted")
	})
	r.slurmd("n02", "-b")
	r.until("the node is resumed", func() bool { return r.inState("down") == "" })
}

// TestFailedEpilogKeepsReturnedNodeDrained lets an epilog fail while its node has the service's mark. The service is
// stopped meanwhile, so that it cannot remove the mark first.
func TestFailedEpilogKeepsReturnedNodeDrained(t *testing.T) {
	r := startRig(t, options{
		nodes: 3, rollcall: func(*rig) string { return "prefer = \"n01\"\ngrace_period = \"1s\"" },
		slurm: func(*rig) string { return "SlurmdTimeout=300\nEpilog=/bin/false\n" },
	})
	r.write("slurm.toml", "state_dir = \""+r.dir+"\"\n")
	sync := r.start("n01", "rollcall", "slurm", "sync")
	output := r.path("job.out")
	job := r.run("sbatch", "--parsable", "--output="+output, "--nodelist=c3", "--wrap=echo started; sleep 600")
	r.until("the job has started", func() bool { text, _ := os.ReadFile(output); return len(text) > 0 })
	r.must(r.Cut(netlab.Closed, "n03"))
	r.until("the node is marked", func() bool { return strings.Contains(sync.output.String(), "c3: gets no new jobs") })
	sync.stop(syscall.SIGTERM)
	r.must(r.Heal("n03"))
	r.run("rollcall", "wait", "n03", "alive")
	r.run("scancel", job)
	r.until("the epilog has failed", func() bool { return strings.Contains(r.run("scontrol", "show", "node", "c3"), "State=IDLE+DRAIN") })

	sync = r.start("n01", "rollcall", "slurm", "sync")
	r.until("the service has decided", func() bool { return strings.Contains(sync.output.String(), "c3") })
	if shown := r.run("scontrol", "show", "node", "c3"); !strings.Contains(shown, "+DRAIN") {
		t.Errorf("the service has ended the drain for the epilog:\n%s", shown)
	}
}
