package job

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// discardLog returns a logger whose messages the test ignores.
func discardLog(t *testing.T) *journal.Logger {
	log := journal.NewLogger(io.Discard)
	t.Cleanup(log.Flush)
	return log
}

// planWith plans a job on a node without a daemon. The environment is a list of NAME=VALUE words.
func planWith(t *testing.T, o Options, environment string) (jobPlan, error) {
	o.Socket = filepath.Join(t.TempDir(), "none.sock")
	o.Getenv = func(name string) string {
		for word := range strings.FieldsSeq(environment) {
			if value, found := strings.CutPrefix(word, name+"="); found {
				return value
			}
		}
		return ""
	}
	in, err := readInvocation(o)
	if err != nil {
		return jobPlan{}, err
	}
	plan, _, err := prepare(t.Context(), in, nil, discardLog(t))
	return plan, err
}

// watchedPlan returns the plan of a launcher whose daemon knows the given nodes, and runs on the first of them.
func watchedPlan(t *testing.T, o Options, nodes ...string) jobPlan {
	o.Nodes = nodes
	r, err := readRequest(invocation{Options: o})
	check(t, err)
	plan, err := planJob(t.Context(), r, membershipOf(nodes...), discardLog(t))
	check(t, err)
	return plan
}

// membershipOf describes a cluster to the first of its nodes.
func membershipOf(nodes ...string) membership {
	m := membership{daemonFacts: daemonFacts{isWatched: true}, self: nodes[0], members: cluster.Names{}}
	for _, node := range nodes {
		m.members[node] = node
	}
	return m
}

func TestRoleAndNodesFollowTheEnvironment(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("pbs", []byte("p1\np1\np2\n"), 0o600))
	inJob7 := func(name string) string { return map[string]string{"SLURM_JOB_ID": "7"}[name] }
	outer := watchedPlan(t, Options{Command: []string{"true"}, Getenv: inJob7}, "n9", "n2", "n3")
	nested := " ROLLCALL_JOB=" + outer.newHandoff(&policy.Plan{Nodes: []int{0, 2}}).Encode()
	const slurm = "SLURM_JOB_NODELIST=n[1-3] SLURMD_NODENAME=n2 "
	const step = slurm + "SLURM_JOB_ID=7 SLURM_STEP_ID=0 SLURM_STEP_NUM_TASKS=2 SLURM_STEP_NODELIST=n[2-3]"
	for _, c := range []struct {
		name, environment string
		role              policy.Role
		want              string // want lists the nodes, or is a part of the error.
	}{
		{"batch script", slurm + "SLURM_JOB_ID=7", policy.Launcher, "n1,n2,n3"},
		{"PBS", "PBS_NODEFILE=pbs", policy.Launcher, "p1,p2"},
		{"task of srun", step, policy.Peer, "n2,n3"},
		{"two tasks on each node", "SLURM_STEP_NUM_TASKS=4 " + step, 0, "several wrappers on each node"},
		{"nested", step + nested, policy.Rank, "n9,n3"},
		{"nested with --export=NONE", step + " SLURM_" + nested[1:], policy.Rank, "n9,n3"},
		{"batch job that a task submitted", "SLURM_STEP_NODELIST=m[1-2] " + step, policy.Launcher, "n1,n2,n3"},
		{"heterogeneous job", slurm + "SLURM_HET_SIZE=2 SLURM_JOB_NODELIST_HET_GROUP_1=g1", policy.Launcher, "n1,n2,n3,g1"},
		{"batch job that a wrapped job submitted", slurm + "SLURM_JOB_ID=8" + nested, policy.Launcher, "n1,n2,n3"},
		{"possibly one of several", "PBS_NODEFILE=pbs SLURMD_NODENAME=p2", 0, "add --job-dir"},
		{"no nodes", "", 0, "use --nodes"},
		{"damaged handoff", "ROLLCALL_JOB=x", 0, "ROLLCALL_JOB is invalid"},
	} {
		plan, err := planWith(t, Options{Restarts: 1, Command: []string{"true"}}, c.environment)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", c.name, err, c.want)
			}
			continue
		}
		var nodes []string
		for _, n := range plan.config.Nodes {
			nodes = append(nodes, n.Name)
		}
		if strings.Join(nodes, ",") != c.want || plan.config.Role != c.role {
			t.Errorf("%s: got role %d on %v, want role %d on %s", c.name, plan.config.Role, nodes, c.role, c.want)
		}
	}
}

func TestNamedNodesKeepTheirSlurmTasks(t *testing.T) {
	const job = "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-3] SLURMD_NODENAME=n1 SLURM_NTASKS=24 SLURM_TASKS_PER_NODE=8(x3)"
	for _, c := range []struct{ nodes, line, want string }{
		{"", "srun -w n[1-3] ./app", "--ntasks=16 "},
		{"n1 n2 n3", "srun ./app", "--ntasks=16 "},
	} {
		o := Options{Restarts: 1, Command: strings.Fields(c.line)}
		if c.nodes != "" {
			o.Nodes = strings.Fields(c.nodes)
		}
		plan, err := planWith(t, o, job)
		check(t, err)
		if got := strings.Join(plan.commandFor(&policy.Plan{Restarts: 1, Nodes: []int{0, 1}}, ""), " "); !strings.Contains(got, c.want) {
			t.Errorf("%s on %q: got %s, want %s", c.line, c.nodes, got, c.want)
		}
	}
}

func TestStepOnNodesOfSlurmsChoiceIsNotRestarted(t *testing.T) {
	const job = "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-4] SLURMD_NODENAME=n1 SLURM_NTASKS=32 SLURM_TASKS_PER_NODE=8(x4)"
	for _, c := range []struct {
		line     string
		maxNodes int
		restarts bool
	}{
		{"srun -N1 --exact ./app", 0, false},
		{"srun -n3 ./app", 0, false},
		{"srun -w n[1-2] -n 32 ./app", 0, false},
		{"srun -w n[1-2] ./app", 0, false},
		{"srun -w n[1-3] -N2 ./app", 0, false},
		{"srun -w n[1-2] -n 16 ./app", 0, true},
		{"srun -w n[1-2] -N2 -n 32 ./app", 0, true},
		{"srun -w n[1-4] -n 64 ./app", 0, true},
		{"srun -x n4 -N3 ./app", 0, true},
		{"srun -N3 ./app", 3, true},
	} {
		plan, err := planWith(t, Options{Restarts: 1, MaxNodes: c.maxNodes, Command: strings.Fields(c.line)}, job)
		if check(t, err); (plan.config.Restarts == 1) != c.restarts || !c.restarts && len(plan.config.Nodes) != 4 {
			t.Errorf("%s: got %d restarts on %v: %v", c.line, plan.config.Restarts, plan.config.Nodes, plan.unclear)
		}
	}
}

// TestWrapperIsInChargeOnlyOfWholeAllocation runs a step on every node except the host of the script.
func TestWrapperIsInChargeOnlyOfWholeAllocation(t *testing.T) {
	const job = "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-2] SLURMD_NODENAME=n1"
	for line, want := range map[string]bool{"srun ./app": true, "srun -w n2 ./app": false} {
		plan, err := planWith(t, Options{Restarts: 1, Command: strings.Fields(line)}, job)
		check(t, err)
		plan = withRole(matchNodes(plan.request, membershipOf("n1", "n2"), discardLog(t)), policy.Launcher)
		if plan.usesAllNodes() != want || plan.ownsJob() != want {
			t.Errorf("%s: got %t", line, !want)
		}
	}
}

// TestOnlyUnusableDefaultDirectoryLetsJobRun uses a working directory in which not even root can create files.
func TestOnlyUnusableDefaultDirectoryLetsJobRun(t *testing.T) {
	t.Chdir("/proc")
	const task = "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-2] SLURMD_NODENAME=n1 SLURM_STEP_ID=0 SLURM_STEP_NUM_TASKS=2"
	for _, dir := range []string{"", "given"} {
		plan, err := planWith(t, Options{Restarts: 1, Dir: dir, Command: []string{"true"}}, task)
		check(t, err)
		r, err := newRunner(plan, connections{}, discardLog(t))
		if dir != "" {
			if err == nil {
				t.Errorf("--job-dir %q: got a %T", dir, r)
			}
			continue
		}
		check(t, err)
		defer r.close()
		if rank, isRank := r.(*rankRunner); !isRank || rank.plan.config.Role != policy.Rank || rank.plan.config.Restarts > 0 {
			t.Errorf("without --job-dir: got %+v, want a rank that does not restart", r)
		}
	}
}

func TestDryRunShowsTheRestartOrTheObstacle(t *testing.T) {
	const job = "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-4] SLURM_NTASKS=8 SLURM_TASKS_PER_NODE=2(x4) SLURMD_NODENAME=n1"
	for line, want := range map[string]string{
		"srun -l ./app": "with: srun -l ./app\n" +
			"if n4 is lost, for example, the job restarts with: srun -l '--nodelist=n[1-3]' --nodes=3 --ntasks=6 ./app\n",
		"srun --multi-prog table":      "it needs all of its 4 nodes",
		"srun --strange x ./app":       "the option --strange is not known",
		"torchrun --nnodes 4 train.py": "each node needs its own wrapper",
		"./script":                     "./script restarts unchanged",
	} {
		var out strings.Builder
		plan, err := planWith(t, Options{Restarts: 1, MinNodes: 1, Command: strings.Fields(line), Stdout: &out}, job)
		check(t, err)
		plan.isWatched = true
		if err := printPlan(t.Context(), plan, discardLog(t)); err != nil {
			out.WriteString(err.Error())
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: got %q, want %q", line, out.String(), want)
		}
	}
}

func TestJobKeepsItsSizeWithoutMinNodes(t *testing.T) {
	const job = "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-4] SLURMD_NODENAME=n1 "
	const equal, unequal = "SLURM_NTASKS=8 SLURM_TASKS_PER_NODE=2(x4)", "SLURM_NTASKS=7 SLURM_TASKS_PER_NODE=2(x3),1"
	for _, c := range []struct {
		options           Options
		line, tasks, want string
	}{
		{Options{Script: true}, "bash job", equal, "it needs all of its 4 nodes; add --min-nodes"},
		{Options{Script: true, MinNodes: 3}, "bash job", equal, "runs again from its beginning"},
		{Options{}, "srun ./app", equal, "it needs all of its 4 nodes; add --min-nodes"},
		{Options{}, "./app $ROLLCALL_JOB_NODES", equal, "it needs all of its 4 nodes; add --min-nodes"},
		{Options{MaxNodes: 3}, "srun ./app", equal, "--nodes=3 --ntasks=6"},
		{Options{MaxNodes: 3}, "srun ./app", unequal, "its number of ranks from 6 to 5"},
		{Options{MaxNodes: 3}, "mpirun ./app", unequal, "its number of ranks from 6 to 5"},
		{Options{MaxNodes: 3}, "mpirun -n 6 ./app", unequal, "its number of ranks from 6 to 5"},
		{Options{MaxNodes: 3}, "srun -n 3 ./app", unequal, "--nodes=3 --ntasks=3"},
		{Options{MaxNodes: 3, MinNodes: 3}, "srun ./app", unequal, "--nodes=3 --ntasks=5"},
	} {
		c.options.Restarts, c.options.Command = 1, strings.Fields(c.line)
		plan, err := planWith(t, c.options, job+c.tasks)
		check(t, err)
		plan.isWatched = true
		if got := describeRestart(plan); !strings.Contains(got, c.want) {
			t.Errorf("%s with %s: got %q, want %q", c.line, c.tasks, got, c.want)
		}
	}
}

// TestOwnListOfNodesLeavesTheLineAlone gives the wrapper and mpirun different files, of which only mpirun's has slots.
func TestOwnListOfNodesLeavesTheLineAlone(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("nodes", []byte("n1\nn2\n"), 0o600))
	check(t, os.WriteFile("slots", []byte("n1 slots=8\nn2 slots=8\n"), 0o600))
	for file, want := range map[string]string{"nodes": "slots", "slots": "generated"} {
		o := Options{Restarts: 1, Launcher: true, Hostfile: file, Command: []string{"mpirun", "--hostfile", "slots", "./app"}}
		plan, err := planWith(t, o, "")
		check(t, err)
		if got := plan.commandFor(new(plan.config.FirstPlan()), "generated"); got[2] != want || plan.config.Restarts != 1 {
			t.Errorf("--hostfile %s: got %q with %d restarts", file, got, plan.config.Restarts)
		}
	}
}

func TestRestartHidesLostNodeFromSlurm(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": "exit 1"})
	plan, err := planWith(t, Options{Command: []string{"srun", "./app"}}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-4]")
	check(t, err)
	plan.config.Scheduled = true
	_, env, err := testLauncher(t, plan).prepare(t.Context(), &policy.Plan{Restarts: 1, Nodes: []int{0, 1, 3}})
	check(t, err)
	if !slices.Contains(env, "SLURM_JOB_NODELIST=n[1-2,4]") || !slices.Contains(env, "SLURM_OVERLAP=1") {
		t.Errorf("got %q", env[len(env)-8:])
	}
}

func TestFoldInOrderKeepsTheOrder(t *testing.T) {
	names := []string{"n08", "n09", "n10", "n01", "n02", "gpu1"}
	folded := hostfile.FoldInOrder(names)
	if back, _ := hostlist.Expand(folded); folded != "n[08-10],n[01-02],gpu1" || !slices.Equal(back, names) {
		t.Errorf("got %s", folded)
	}
}

// TestWrapperBelowJobInPlaceIgnoresItOnlyWithNodes has launchers that ssh starts on each node, outside Slurm.
func TestWrapperBelowJobInPlaceIgnoresItOnlyWithNodes(t *testing.T) {
	environment := "ROLLCALL_JOB=" + (&handoff.Handoff{Hosts: "n1,n2", Nodes: "n1,n2", InPlace: true}).Encode()
	for command, want := range map[string]policy.Role{
		"./app":                                policy.Rank,
		"torchrun --nproc-per-node 4 train.py": policy.Rank,
		"torchrun --nnodes 2 train.py":         policy.Rank,
		"mpirun -n 4 ./app":                    policy.Rank,
		"mpirun --host n1,n2 ./app":            policy.Launcher,
	} {
		if plan, err := planWith(t, Options{Command: strings.Fields(command)}, environment); err != nil {
			t.Errorf("%s: %v", command, err)
		} else if plan.config.Role != want {
			t.Errorf("%s: got the role %v, want %v", command, plan.config.Role, want)
		}
	}
}
