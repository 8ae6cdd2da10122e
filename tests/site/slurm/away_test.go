package slurm

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/netlab"
)

// startWithHead starts a lab whose only head node is n01, with the daemon's default for found_wait. The
// settings are further lines for slurm.conf.
func startWithHead(t *testing.T, nodes int, settings string) *rig {
	t.Helper()
	r := startRig(t, options{
		nodes: nodes, heads: 1, foundWait: 10 * time.Second, rollcall: func(*rig) string { return "" },
		slurm: func(*rig) string { return settings },
	})
	r.write("slurm.toml", "most = \"100%\"\nstate_dir = \""+r.dir+"\"\n") // The rate limit must hide no mistake.
	return r
}

// boot boots a node that has crashed.
func (r *rig) boot(node string) {
	r.Helper()
	r.must(r.Clear(node))
	r.must(r.Boot(node))
}

// bootHead boots the head node with Slurm's daemons, and returns the service.
func (r *rig) bootHead() *service {
	r.Helper()
	r.boot("n01")
	r.slurm.StartController(r.T)
	r.slurmd("n01")
	r.until("slurmctld answers", func() bool { _, err := r.try("scontrol", "ping"); return err == nil })
	return r.start("n01", "rollcall", "slurm", "sync")
}

// TestNodeThatDiedWithTheHeadNodeIsSetDown crashes the only head node, which also runs slurmctld and the service,
// together with a compute node. Slurm must hear of that node when the head node is back, and of no other. That includes
// a node whose link returns only when twice the grace period has passed since the cluster's return.
func TestNodeThatDiedWithTheHeadNodeIsSetDown(t *testing.T) {
	r := startWithHead(t, 6, "SlurmdTimeout=1200\n") // This is too long for Slurm to act by itself.
	r.crash("n01")
	r.crash("n06")
	r.must(r.Cut(netlab.Closed, "n05"))
	sync := r.bootHead()
	r.until("the cluster is back", func() bool { _, err := r.try("rollcall", "wait", "n01", "alive", "-t", "1s"); return err == nil })
	time.Sleep(20 * time.Second)
	r.must(r.Heal("n05"))

	r.until("the service has set the node DOWN", func() bool {
		return strings.HasPrefix(r.run("sinfo", "--noheader", "--nodes=c6", "--format=%E"), "rollcall: ")
	})
	r.run("rollcall", "wait", "n[01-05]", "alive")
	if log := sync.output.String(); strings.Count(log, "State=") != 1 || !strings.Contains(log, "NodeName=c6 State=DOWN") {
		t.Errorf("the service should have set only c6 DOWN, and logged:\n%s", log)
	}
}

// TestNodesAreResumedAfterPowerFailure cuts the power of all nodes, of which n04 has been shut down before. Slurm sets
// each compute node DOWN before its slurmd is back. The service must resume those that have crashed.
func TestNodesAreResumedAfterPowerFailure(t *testing.T) {
	r := startWithHead(t, 4, "")
	r.write("slurm.toml", "most = \"100%\"\nstate_dir = \""+r.dir+"\"\n")
	r.slurmds["n04"].stop(syscall.SIGTERM)
	r.must(r.Leave(t.Context(), "n04"))
	r.run("rollcall", "wait", "n04", "left")
	r.until("the head node has saved that", func() bool { return strings.Contains(r.savedHistory("n01"), `"Left":true`) })
	r.slurmctld.stop(syscall.SIGTERM) // slurmctld saves when each node last responded.
	for _, node := range []string{"n01", "n02", "n03"} {
		r.crash(node)
	}

	r.boot("n02") // This node is back before the service can miss it.
	sync := r.bootHead()
	r.until("Slurm has set the silent nodes DOWN", func() bool { return r.inState("down") == "c[2-4]" })
	r.slurmd("n02", "-b") // -b tells Slurm that the node has rebooted.
	r.until("the service resumes c2", func() bool { return strings.Contains(sync.output.String(), "NodeName=c2 State=RESUME") })
	r.must(r.Boot("n04"))
	r.slurmd("n04", "-b")
	r.boot("n03")
	r.slurmd("n03", "-b")
	r.until("the service has judged both nodes", func() bool {
		log := sync.output.String()
		return strings.Contains(log, "NodeName=c3 State=RESUME") && strings.Contains(log, "c4: left alone: Slurm")
	})
	if down := r.inState("down"); down != "c4" {
		t.Errorf("the nodes %q are DOWN, want only c4", down)
	}
	if log := sync.output.String(); strings.Contains(log, "State=DOWN") {
		t.Errorf("the service should have set no node DOWN, and logged:\n%s", log)
	}
}

// savedHistory returns the text of the file in which a founder keeps the departures.
func (r *rig) savedHistory(node string) string {
	n, err := r.Node(node)
	r.must(err)
	text, _ := os.ReadFile(filepath.Join(n.StateDir(), "since.json"))
	return string(text)
}
