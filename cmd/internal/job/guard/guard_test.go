package guard

import (
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/tests/must"
)

// TestGuardSparesSessionOfTrapWhileItMayRun opens one ssh session well before SIGTERM, and another one just before it.
func TestGuardSparesSessionOfTrapWhileItMayRun(t *testing.T) {
	const id = "4000000007" // No real job on this host has that ID.
	g := &guard{slurm: slurmJob(t, id), launcher: &ledger.Link{}, firstTag: 1<<62 + uint64(os.Getpid()), job: &handoff.Handoff{
		Origins: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, ScriptParents: map[string]proctree.Process{},
	}}
	must.Do(t, g.Start(&policy.Plan{}))
	openSession := func() proctree.Process {
		cmd := exec.Command("sleep", "600")
		cmd.Env = []string{"SLURM_JOB_ID=" + id, "SSH_CONNECTION=192.0.2.1 1000 192.0.2.2 22"}
		must.Do(t, cmd.Start())
		t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
		p := proctree.Process(cmd.Process.Pid)
		must.Await(t, time.Minute, "the session runs", func() bool { return g.isRemoteCommand(p) })
		return p
	}
	isEmpty := func() bool {
		var in policy.Input
		g.stopping = true
		g.Observe(&in)
		return in.Process.Empty
	}
	must.Retry(t, func() string {
		rank := openSession()
		must.Await(t, time.Minute, "the rank is old", func() bool { return rank.Age() > 2*trapLead })
		trap := openSession()
		pids, _ := g.SignalAll(syscall.SIGTERM)
		if trap.Age() >= trapLead {
			return "the computer has stalled"
		}
		must.Await(t, time.Minute, "the rank has ended", func() bool { return !g.isRemoteCommand(rank) })
		if slices.Contains(pids, int(trap)) || isEmpty() {
			t.Fatal("the guard has signaled the trap's session, or does not wait for it")
		}
		must.Await(t, time.Minute, "SIGKILL has ended the session", func() bool { g.SignalAll(syscall.SIGKILL); return isEmpty() })
		return ""
	})
}

// fakeCommands puts shell scripts into PATH, and changes to their directory.
func fakeCommands(t *testing.T, scripts map[string]string) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range scripts {
		must.Do(t, os.WriteFile(name, []byte("#!/bin/sh\n"+script), 0o700))
	}
}

// slurmJob returns a job on the nodes n1 and n2.
func slurmJob(t *testing.T, id string) *slurm.Job {
	job, err := slurm.FromEnvironment(func(name string) string {
		return map[string]string{"SLURM_JOB_ID": id, "SLURM_JOB_NODELIST": "n[1-2]"}[name]
	})
	must.Do(t, err)
	return job
}
