package mpi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/hostlist"
)

// trainingDriver runs the manual's example, but slows it down while the file "hold" exists. While the file "stall.NODE"
// exists, the ranks on that node do not join their next group. Its workers are forked, so they inherit connections.
const trainingDriver = `
import multiprocessing, os, socket, sys, time
import example

def before(function, action):
    return lambda *args: (action(*args), function(*args))[1]

def slow_down(trainer):
    if os.path.exists("hold"):
        print(f"step {trainer.step} begins", flush=True)
        time.sleep(0.4)

def stall(*args):
    while os.path.exists("stall." + socket.gethostname()):
        print("stalling", flush=True)
        time.sleep(1)

example.Trainer.train_step = before(example.Trainer.train_step, slow_down)
example.form_group = before(example.form_group, stall)
multiprocessing.set_start_method("fork")
example.main(int(sys.argv[1]), sys.argv[2:])
`

// trainingSteps makes a job last two minutes while it is slowed down.
const trainingSteps = 300

// trainingRecoveryMax is shorter than Gloo's timeout in the example, which frees a rank that nothing else has freed.
const trainingRecoveryMax = 45 * time.Second

// TestTrainingSurvivesTwoCrashes runs the manual's example on five nodes with two ranks each. The first node hosts the
// store. The survivors must continue in the same processes, and compute the same model as one undisturbed process.
func TestTrainingSurvivesTwoCrashes(t *testing.T) {
	for name, crash := range map[string]func(*rig){
		"in turn": func(r *rig) {
			r.crash("n04")
			r.expectTraining("n01", "n02", "n03", "n05")
			r.crash("n01")
		},
		"within one grace period": func(r *rig) {
			r.crash("n01")
			time.Sleep(shortGrace / 3)
			r.crash("n04")
		},
		"after a lost node has returned": func(r *rig) {
			must.Do(r, r.site.Cut(netlab.Closed, "n04"))
			r.expectTraining("n01", "n02", "n03", "n05")
			must.Do(r, errors.Join(r.site.Heal("n04"), r.site.AwaitAllAlive()))
			r.crash("n01")
		},
		"while the survivors meet": func(r *rig) {
			must.Do(r, r.Write("stall.n01", ""))
			r.crash("n04")
			r.expectOutput("stalling")
			r.crash("n01")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := startTrainingRig(t)
			ranks := r.startTraining(r.site.Names()...)
			r.expectOutput("step 3 begins") // All ranks have then completed a step.
			crash(r)
			r.expectTraining("n02", "n03", "n05")
			if strings.Contains(r.Printed(), "n02,n03,n05 from step 0\n") {
				t.Error("the survivors started from the beginning")
			}
			must.Do(t, r.Release())
			for _, node := range []string{"n02", "n03", "n05"} {
				r.expectExit(ranks[node], 0)
			}
			r.expectExit(r.start("n02", fmt.Sprintf("rm checkpoint.pt && python example.py %d n02", trainingSteps)), 0)
			results := regexp.MustCompile(`finished step .*\n`).FindAllString(r.Printed(), -1)
			if len(results) != 7 || strings.Join(results, "") != strings.Repeat(results[0], 7) {
				t.Errorf("the six survivors and the undisturbed process printed %q", results)
			}
		})
	}
}

// TestTrainingNeedsNoQuorum starts a job of two nodes after the three other nodes have crashed. The job must write its
// last checkpoint, from which the next job continues.
func TestTrainingNeedsNoQuorum(t *testing.T) {
	r := startTrainingRig(t)
	for _, node := range []string{"n02", "n04", "n05"} {
		r.crash(node)
	}
	r.expectExit(r.start("n01", `python -c 'import rollcall
while rollcall.valid(timeout=0): pass'`), 0)
	must.Do(t, r.Release())
	for _, ranks := range r.startTraining("n01", "n03") {
		r.expectExit(ranks, 0)
	}
	r.expectOutput("the watch begins when this node has a valid view")
	r.expectExit(r.start("n03", fmt.Sprintf("python example.py %d n03", trainingSteps)), 0)
	r.expectOutput(fmt.Sprintf("n03: training on n03 from step %d\n", trainingSteps))
}

// TestTrainingSurvivesCrashUnderSlurm submits the manual's script, from which the ranks get their nodes and numbers.
func TestTrainingSurvivesCrashUnderSlurm(t *testing.T) {
	s := startSlurm(t, trainingRuntime(t))
	s.installTraining()
	s.startSync(shortGrace)
	s.enqueue(strings.Replace(scriptOnPage(t, "programs.md", "Train through crashes"), "train-through-crashes.py", "driver.py", 1))
	s.expectOutput("step 3 begins")
	s.crash("n03")
	s.expectTraining("n01", "n02", "n04")
	must.Do(t, s.Release())
	s.expectState("COMPLETED")
	if finished := strings.Count(s.Printed(), "finished step"); finished != 6 {
		t.Errorf("%d ranks have finished instead of 6", finished)
	}
}

// TestTrainingSurvivesTwoCrashesInPrivateCluster runs the example on a site without Rollcall. The ranks write to a file,
// because the lab's ssh gives them a TCP connection as their output, which they would disconnect.
func TestTrainingSurvivesTwoCrashesInPrivateCluster(t *testing.T) {
	r := newJob(t, launchSite(t, withoutDaemons(trainingRuntime(t)), cluster.Options{Nodes: 5}, shortGrace))
	r.installTraining()
	must.Do(t, r.Write("launch", fmt.Sprintf(`for node in $(cat hosts); do for rank in 0 1; do
	ssh $node "cd $PWD; exec >> output 2>&1; ROLLCALL_SOCKET=$ROLLCALL_SOCKET LOCAL_RANK=$rank LOCAL_WORLD_SIZE=2 python driver.py %d 'n[01-05]'" &
done; done
until [ $(grep -c 'finished step' output) = 6 ]; do sleep 1; done`, trainingSteps)))
	script := r.start("n01", withShortGrace("rollcall run --private --in-place --hostfile hosts -- sh launch"))
	r.expectOutput("step 3 begins")
	r.expectProtection()
	r.crash("n04")
	r.expectTraining("n01", "n02", "n03", "n05")
	r.crash("n02")
	r.expectTraining("n01", "n03", "n05")
	must.Do(t, r.Release())
	r.expectExit(script, 0)
	must.Do(t, r.AwaitNoRemains("n01", "n03", "n05"))
}

// startTraining starts two ranks on each of the nodes, and waits until they train. It returns each node's script.
func (r *rig) startTraining(nodes ...string) map[string]*jobs.Script {
	r.Helper()
	driver := fmt.Sprintf("LOCAL_WORLD_SIZE=2 python driver.py %d '%s'", trainingSteps, hostlist.Fold(nodes))
	scripts := map[string]*jobs.Script{}
	for _, node := range nodes {
		scripts[node] = r.start(node, "LOCAL_RANK=1 "+driver+" &\nLOCAL_RANK=0 "+driver+" && wait $!")
	}
	r.awaitTraining(nodes)
	return scripts
}

// startTrainingRig starts five nodes that can run the example.
func startTrainingRig(t *testing.T) *rig {
	t.Helper()
	r := newJob(t, launchSite(t, trainingRuntime(t), cluster.Options{Nodes: 5}, shortGrace))
	r.installTraining()
	return r
}

func trainingRuntime(t *testing.T) jobs.Runtime {
	t.Helper()
	runtime := pyTorch(t)
	runtime.Commands = map[string]string{"python": filepath.Join(os.Getenv("ROLLCALL_PYTORCH"), "bin/python")}
	runtime.Env = append(runtime.Env, "SLURM_MPI_TYPE=none")
	return runtime
}

// installTraining copies the module and its example into the job's directory.
func (r *rig) installTraining() {
	r.Helper()
	must.Do(r, r.Write("driver.py", trainingDriver))
	for name, source := range map[string]string{"example.py": "docs/train-through-crashes.py", "rollcall.py": "view/python/rollcall/__init__.py"} {
		text, err := os.ReadFile("../../../" + source)
		must.Do(r, err)
		must.Do(r, r.Write(name, string(text)))
	}
}

// expectTraining checks that the nodes train again soon after a loss.
func (r *rig) expectTraining(nodes ...string) {
	r.Helper()
	began := time.Now()
	r.awaitTraining(nodes)
	took := time.Since(began)
	r.Logf("%v trained again after %.1f s, with a grace period of %v", nodes, took.Seconds(), shortGrace)
	if took > trainingRecoveryMax {
		r.Errorf("the recovery took longer than %v", trainingRecoveryMax)
	}
}

// awaitTraining waits until each of the nodes trains in a group of exactly these nodes.
func (r *rig) awaitTraining(nodes []string) {
	r.Helper()
	for _, node := range nodes {
		r.expectOutput(node + ": training on " + strings.Join(nodes, ",") + " from step")
	}
}
