package slurm

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestWords: what somebody said of a node stands, also where Rollcall tells Slurm of a crash there. A crash of which it
// could not tell is made good.
func TestWords(t *testing.T) {
	r := stand(t, options{nodes: 4, rollcall: func(*rig) string { return `prefer = "n01"` }, slurm: func(*rig) string { return "" }})
	shown := func(node string) string { return r.ask("scontrol", "show", "node", inSlurm(node)) }
	back := func(node string) {
		r.must(r.Clear(node))
		r.must(r.Boot(node))
		r.slurmd(node, "-b") // its host has booted
	}
	// Two nodes are set DOWN below. The draining one counts towards the rate limit, although it keeps its own reason.
	r.write("slurm.toml", "most = 2\ngrace_period = \"0s\"\nstate_dir = \""+r.dir+"\"\n")
	sync := r.start("n01", "rollcall", "slurm", "sync")

	// A node that drains is left with its job when it dies.
	r.ask("sbatch", "--nodelist=c2", "--chdir=/", "--output=/dev/null", "--wrap=sleep 600")
	r.until("the job runs", func() bool { return r.ask("squeue", "--noheader", "--format=%T") == "RUNNING" })
	r.ask("scontrol", "update", "NodeName=c2", "State=DRAIN", "Reason=bad DIMM")
	r.crash("n02")
	r.until("Rollcall tells Slurm", func() bool { return strings.Contains(sync.said.String(), "NodeName=c2 State=DOWN Reason=bad DIMM") })
	r.until("the job is queued again", func() bool { return r.ask("squeue", "--noheader", "--format=%T") == "PENDING" })
	if now := shown("n02"); !strings.Contains(now, "State=DOWN+DRAIN") || !strings.Contains(now, "Reason=bad DIMM [") {
		t.Errorf("the node that drained:\n%s", now)
	}

	// Somebody adds a word to what Rollcall wrote.
	r.crash("n03")
	r.until("the node is DOWN", func() bool { return strings.Contains(shown("n03"), "State=DOWN ") })
	why := r.ask("sinfo", "--noheader", "--nodes=c3", "--format=%E")
	r.ask("scontrol", "update", "NodeName=c3", "Reason="+why+"; bad PSU, keep out")
	back("n03")
	r.until("the node is back", func() bool { return strings.Contains(r.ask("rollcall", "view", "-o", "nodeset", "-s", "alive"), "3") })
	if says := r.ask("rollcall", "slurm", "status"); strings.Contains(says, "c3") {
		t.Errorf("status says of the node that is kept out:\n%s", says)
	}

	// Nobody tells Slurm of a crash before the node is back.
	sync.end(syscall.SIGTERM)
	r.crash("n04")
	r.ask("rollcall", "wait", "n04", "gone")
	time.Sleep(2 * time.Second) // Slurm compares the boot time with the last response in whole seconds.
	back("n04")
	r.until("Slurm notices", func() bool { return strings.Contains(shown("n04"), "Reason=Node unexpectedly rebooted") })
	r.start("n01", "rollcall", "slurm", "sync")
	r.until("the node is resumed", func() bool { return r.inState("idle") == "c[1,4]" })
	if now := shown("n03"); !strings.Contains(now, "State=DOWN ") || !strings.Contains(now, "keep out") {
		t.Errorf("the node that is kept out:\n%s", now)
	}
}
