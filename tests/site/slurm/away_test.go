package slurm

import (
	"strings"
	"testing"
)

// TestNodeThatDiedWithTheHeadNodeIsSetDown crashes the only head node, which also runs slurmctld and the service,
// together with a compute node. Slurm must hear of that node when the head node is back, and of no other.
func TestNodeThatDiedWithTheHeadNodeIsSetDown(t *testing.T) {
	r := startRig(t, options{
		nodes: 4, heads: 1, rollcall: func(*rig) string { return "" },
		// This is too long for Slurm to act by itself.
		slurm: func(*rig) string { return "SlurmdTimeout=1200\n" },
	})
	r.crash("n01")
	r.crash("n04")
	r.must(r.Clear("n01"))
	r.must(r.Boot("n01"))
	r.start("n01", "munged", r.munged.Args[1:]...)
	r.until("munged answers", func() bool {
		_, err := r.try("munge", "--no-input", "--socket="+r.path("munge.socket"))
		return err == nil
	})
	r.start("n01", "slurmctld", "-D")
	r.slurmd("n01")
	r.until("slurmctld answers", func() bool { _, err := r.try("scontrol", "ping"); return err == nil })
	r.start("n01", "rollcall", "slurm", "sync")

	r.until("the service has set the node DOWN", func() bool {
		return strings.HasPrefix(r.run("sinfo", "--noheader", "--nodes=c4", "--format=%E"), "rollcall: ")
	})
	if down := r.inState("down"); down != "c4" {
		t.Errorf("the nodes %s are DOWN, want only c4", down)
	}
}
