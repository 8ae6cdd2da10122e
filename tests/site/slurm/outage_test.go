package slurm

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/netlab"
	"rollcall/view"
)

// At a site that sets grace_period, a job survives a short outage and a longer announced one. It ends when its node has
// been out for that period, and without waiting if its node reboots.
func TestJobsSurviveOutages(t *testing.T) {
	r := startRig(t, options{
		nodes:    3,
		rollcall: func(*rig) string { return `prefer = "n01"` },
		// This is Slurm's default, which is too long for Slurm to act by itself.
		slurm: func(*rig) string { return "SlurmdTimeout=300\n" },
	})
	r.write("slurm.toml", "most = 2\ngrace_period = \"10s\"\nstate_dir = \""+r.dir+"\"\n")
	sync := r.start("n01", "rollcall", "slurm", "sync")
	logs := func(line string) {
		r.Helper()
		r.until("the service logs "+line, func() bool { return strings.Contains(sync.output.String(), line) })
	}
	runs := func(job string) bool {
		return r.run("squeue", "--noheader", "--jobs="+job, "--states=all", "--format=%T") == "RUNNING"
	}
	// Slurm shows a job as running before it has launched it, and ends the job itself if an outage interrupts the
	// launch.
	submit := func(node string) string {
		output := r.path(node + ".out")
		job := r.run("sbatch", "--parsable", "--no-requeue", "--output="+output, "--nodelist="+slurmName(node), "--wrap=echo started; sleep 600")
		r.until("the job has started", func() bool { text, _ := os.ReadFile(output); return len(text) > 0 })
		return job
	}
	job := submit("n03")

	r.must(r.Cut(netlab.Closed, "n03"))
	logs("c3: left alone until its grace period ends")
	time.Sleep(1500 * time.Millisecond)
	r.must(r.Heal("n03"))
	r.run("rollcall", "wait", "n03", "alive")
	if !runs(job) {
		t.Fatal("the job did not survive an outage of 1.5 s")
	}

	r.run("rollcall", "expect", "outage", "--all", "--for=1h", "--reason=switch upgrade")
	r.must(r.Cut(netlab.Closed, "n03"))
	time.Sleep(view.DefaultGracePeriod + 2*time.Second)
	if status := r.run("rollcall", "slurm", "status"); !runs(job) || !strings.Contains(status, "network outage was announced") {
		t.Fatalf("the job runs during an announced outage: %v\n%s", runs(job), status)
	}
	ended := time.Now().Truncate(time.Millisecond)
	r.run("rollcall", "expect", "clear", "--all", "--outage")
	down := r.until("the job ends", func() bool { return !runs(job) })
	if waited := down.Sub(ended); waited < view.DefaultGracePeriod {
		t.Errorf("the job ended %v after the announcement did, which is less than the grace period", waited)
	}
	r.must(r.Heal("n03"))
	r.until("the node is resumed", func() bool { return r.inState("down") == "" })

	// Without the site's grace period, only the reboot can end this job, however long the node takes to boot.
	sync.stop(syscall.SIGTERM)
	r.write("slurm.toml", "most = 2\nstate_dir = \""+r.dir+"\"\n")
	sync = r.start("n01", "rollcall", "slurm", "sync")
	job = submit("n02")
	r.crash("n02")
	r.must(r.Clear("n02"))
	r.must(r.Boot("n02"))
	logs("NodeName=c2 State=DOWN Reason=rollcall: rebooted, gone since epoch")
	r.until("the job of the rebooted node ends", func() bool { return !runs(job) })
}
