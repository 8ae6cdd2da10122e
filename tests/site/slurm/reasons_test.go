package slurm

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// slurmdStartTime matches the field of "scontrol show node" that changes when a new slurmd registers.
var slurmdStartTime = regexp.MustCompile(`SlurmdStartTime=\S+`)

// TestAdministratorReasonsAreKept checks that Rollcall preserves a reason that an administrator has set, even when it
// reports a crash of that node. It also checks that the service resumes a node whose crash it missed.
func TestAdministratorReasonsAreKept(t *testing.T) {
	r := startRig(t, options{
		nodes: 4, quarantine: 100, // The test may have to reboot n04 several times.
		rollcall: func(*rig) string { return `prefer = "n01"` }, slurm: func(*rig) string { return "" },
	})
	shown := func(node string) string { return r.run("scontrol", "show", "node", slurmName(node)) }
	back := func(node string) {
		r.must(r.Clear(node))
		r.must(r.Boot(node))
		r.slurmd(node, "-b") // -b tells Slurm that the node has rebooted.
	}
	// Two nodes are set DOWN below. The draining one counts towards the rate limit, although it keeps its own reason.
	r.write("slurm.toml", "most = 2\ngrace_period = \"0s\"\nstate_dir = \""+r.dir+"\"\n")
	sync := r.start("n01", "rollcall", "slurm", "sync")

	// A draining node crashes while it runs a job.
	r.run("sbatch", "--nodelist=c2", "--chdir=/", "--output=/dev/null", "--wrap=sleep 600")
	r.until("the job runs", func() bool { return r.run("squeue", "--noheader", "--format=%T") == "RUNNING" })
	r.run("scontrol", "update", "NodeName=c2", "State=DRAIN", "Reason=bad DIMM")
	r.crash("n02")
	r.until("Rollcall reports the crash to Slurm", func() bool {
		return strings.Contains(sync.output.String(), "NodeName=c2 State=DOWN Reason=bad DIMM")
	})
	r.until("the job is requeued", func() bool { return r.run("squeue", "--noheader", "--format=%T") == "PENDING" })
	if now := shown("n02"); !strings.Contains(now, "State=DOWN+DRAIN") || !strings.Contains(now, "Reason=bad DIMM [") {
		t.Errorf("unexpected state of the draining node:\n%s", now)
	}

	// An administrator appends a note to Rollcall's reason, so the node must not be resumed.
	r.crash("n03")
	r.until("the node is DOWN", func() bool { return strings.Contains(shown("n03"), "State=DOWN ") })
	why := r.run("sinfo", "--noheader", "--nodes=c3", "--format=%E")
	r.run("scontrol", "update", "NodeName=c3", "Reason="+why+"; bad PSU, keep out")
	back("n03")
	r.until("the node has rejoined", func() bool { return strings.Contains(r.run("rollcall", "view", "-o", "nodeset", "-s", "alive"), "3") })
	if status := r.run("rollcall", "slurm", "status"); strings.Contains(status, "c3") {
		t.Errorf("status still lists the node that the administrator keeps down:\n%s", status)
	}

	// A node crashes and returns while the service is not running. Slurm can miss that reboot, so the test repeats it:
	// slurmctld dates each answer to the end of its round of pings, which the dead n02 delays (_wdog in agent.c).
	sync.stop(syscall.SIGTERM)
	r.until("Slurm detects a reboot", func() bool {
		started := slurmdStartTime.FindString(shown("n04"))
		r.crash("n04")
		r.run("rollcall", "wait", "n04", "gone")
		time.Sleep(2 * time.Second) // Slurm compares the boot time with the last response in whole seconds.
		back("n04")
		r.until("slurmd has registered", func() bool { return slurmdStartTime.FindString(shown("n04")) != started })
		return strings.Contains(shown("n04"), "Reason=Node unexpectedly rebooted")
	})
	r.start("n01", "rollcall", "slurm", "sync")
	r.until("the node is resumed", func() bool { return r.inState("idle") == "c[1,4]" })
	if now := shown("n03"); !strings.Contains(now, "State=DOWN ") || !strings.Contains(now, "keep out") {
		t.Errorf("unexpected state of the node that the administrator keeps down:\n%s", now)
	}
}
