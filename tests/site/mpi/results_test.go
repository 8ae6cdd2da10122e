package mpi

import (
	"slices"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
)

// TestJobIsJudgedByItsLaunchers crashes one node of several whole scripts, all of which exit with 0 whatever their
// launchers do. The rank "work" blocks until the crash.
func TestJobIsJudgedByItsLaunchers(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Commands: jobs.MPICH.Commands, Env: slices.Concat(jobs.MPICH.Env, []string{"SLURM_MPI_TYPE=none"})})
	const (
		options = threeNodes + " --ntasks-per-node=1 --export=ALL\n"
		header  = "#!/bin/bash\n" + options + "LINE\n"
		work    = `srun sh -c '[ $SLURM_NNODES = 2 ] || { echo >>blocked; exec sleep 600; }'` + "\n"
		done    = "echo $SLURM_NNODES >>results\n"
		// The second command returns when the node has left the view, which is a grace period before it is lost.
		idle = "[ $SLURM_NNODES = 2 ] || { echo >blocked; rollcall wait n03 gone; }\n"
		// The plain job completes if this step ends before Slurm notices the crash.
		localStep = "srun --overlap -N1 -n1 -w $SLURMD_NODENAME "
	)
	line := documentedLine(t, wholeHeading)
	cases := map[string]struct{ script, want string }{
		"fixed size": {strings.Replace(header, "LINE", strings.Replace(line, " --min-nodes 2", "", 1), 1) + work + done, "requeued"},
		"launcher from a module": {header + "mkdir -p module; ln -sf $(command -v mpiexec.mpich) module/mpirun\n" +
			"ln -sf $(command -v hydra_pmi_proxy) module; PATH=$PWD/module:$PATH\n" +
			work + "mpirun -launcher fork -n 1 false\n" + done, "requeued"},
		"absolute path": {header + work + "/usr/bin/srun false | cat\n" + done, "requeued"},
		"absolute path, tcsh": {"#!/bin/tcsh\n" + options + documentedLine(t, cShellHeading) + "\n" +
			work + "/usr/bin/srun false\n" + done, "requeued"},
		"killed rank": {header + work + "srun sh -c 'kill -KILL $$' &\nwait\n" + done, "requeued"},
		// This script has no old step, beside which Slurm 22.05 would allow only one new step at a time.
		"stopped monitor": {header + "[ $SLURM_NNODES = 2 ] || { echo >blocked; sleep 600; }\n" +
			localStep + "sh -c ': >running; exec sleep 600' &\n" +
			"until [ -e running ]; do sleep 0.1; done; " + localStep + "true; kill $!; wait\n" + done, "COMPLETED 0: 2\n"},
		"watchdog": {header + work + "srun sleep 600 & pid=$!\n(sleep 3; kill $pid) &\nwait\n" + done, "requeued"},
		// These two scripts do not wait for their launcher, so they reach their end before it has failed.
		"watchdog without wait":   {header + work + "srun sleep 600 & pid=$!\nsleep 3\nkill $pid\n", "requeued"},
		"timeout around a script": {header + work + "timeout 3 sh -c 'srun sleep 600; true'\ntrue\n", "requeued"},
		"monitor on any node": {header + "[ $SLURM_NNODES = 2 ] || srun --overlap -N1 -n1 sh -c ': >running; exec sleep 600' &\n" +
			"until [ -e running ]; do sleep 0.1; done\n" + idle + "sleep 0.5\n" + localStep + "true; kill $!; wait\n" + done, "COMPLETED 0: 3\n"},
		"failed driver": {header + idle + "sleep 0.5\n" + localStep + "sh -c 'exit '$((SLURM_NNODES - 2)) &&\n" +
			done + "true", "COMPLETED 0: 2\n"},
		"memory per CPU": {header + work + "srun --mem-per-cpu=$SLURM_MEM_PER_CPU true\n" + done, "COMPLETED 0: 2\n"},
		"healthy last step": {header + "grep TracerPid /proc/$$/status | tr -d '\\t' >>results\n" +
			idle + localStep + "true\n" + done, "COMPLETED 0: 3\nTracerPid:0\n"},
		"failure on another node": {header + idle + "sleep 0.5\n" + localStep + "false\n" + done, "COMPLETED 0: 3\n"},
		"monitor on another node": {header + localStep + "sleep 600 &\n" + idle + "sleep 0.5; kill $!; wait\n" + done, "COMPLETED 0: 3\n"},
		"expired timeout":         {header + work + "timeout 3 srun sleep 600\n" + done, "requeued"},
		"hidden launcher":         {header + work + "env sg $(id -gn) -c 'srun false'\n" + done, "requeued"},
		"saving ranks": {header + work + `srun sh -c 'trap "sleep 2; echo >>saved; exit" TERM; echo >>runs; sleep 600 & wait' &` +
			"\nuntil [ $(cat runs | wc -l) = 2 ]; do sleep 0.1; done\n(exec -a ssh false)\n" + done, "requeued"},
		"failed last step": {header + idle + "sleep 0.5\nsrun --overlap -N1 -n1 -x n03 test $SLURM_NNODES = 2 && " + done + "true",
			"COMPLETED 0: 2\n"},
	}
	// Some steps must end within the grace period, and the dead node can delay each of them by Slurm's MessageTimeout.
	running := map[string]*slurm{}
	for name, c := range cases {
		running[name] = s.startJob(c.script, strings.Replace(line, "--script", "--script --grace 20s", 1))
	}
	for name, j := range running {
		j.until(name+" blocks", func() bool { return j.read("blocked") != "" })
	}
	running["fixed size"].expectOutput("it needs all of its 3 nodes")
	s.crash("n03")
	for name, j := range running {
		j.until(name+" has an outcome", func() bool {
			state := j.query("squeue --noheader --states=all --format=%T --jobs=" + j.id)
			return name == "fixed size" || slices.Contains([]string{"COMPLETING", "COMPLETED", "PENDING", "FAILED"}, state)
		})
	}
	// A job that has kept the node runs or is COMPLETING until the node is DOWN.
	s.query("scontrol update nodename=n03 state=down reason=test")
	for name, j := range running {
		got, want := j.summary(), cases[name].want
		if got != want || want == "requeued" && j.read("results") != "" {
			t.Errorf("%s: got %q with the results %q, want %q", name, got, j.read("results"), want)
		}
	}
	if saved := running["saving ranks"].read("saved"); saved != "\n\n" {
		t.Errorf("%d of the 2 ranks of a failed restart have saved their state", len(saved))
	}
}
