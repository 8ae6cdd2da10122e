package slurm

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
)

const (
	// GuardStepName is the name of the guards' steps.
	GuardStepName = "rollcall-guard"
	// complaintMax is the length limit, in bytes, of a message that Step keeps.
	complaintMax = 4096
)

// Step is a running srun that keeps one helper process on some of the job's nodes.
type Step struct {
	Process   proctree.Process // Process is srun.
	Done      chan struct{}    // Done is closed when srun has exited.
	complaint atomic.Value     // complaint holds the result of Complaint.
}

// Complaint returns the first error message of srun or of a helper. If there is none yet, it returns srun's last
// notice, or "".
func (s *Step) Complaint() string {
	line, _ := s.complaint.Load().(string)
	return line
}

// readComplaint reads srun's standard error to its end.
func (s *Step) readComplaint(stderr io.Reader) {
	lines := bufio.NewScanner(stderr)
	lines.Buffer(nil, complaintMax)
	for isNotice := true; isNotice && lines.Scan(); {
		s.complaint.Store(lines.Text())
		isNotice = strings.HasPrefix(lines.Text(), "srun: ") && !strings.HasPrefix(lines.Text(), "srun: error")
	}
	_, _ = io.Copy(io.Discard, stderr)
}

// StartHelpers runs a command once on each of the given nodes, with one step for each component. The steps take no
// resources from other steps, run outside any container, and survive the loss of a node. They end when ctx is done.
// If isExternal is true, they are steps for an external launcher (see ExternalVersion).
func (j *Job) StartHelpers(ctx context.Context, nodes, argv, env []string, isExternal bool) (steps []*Step, err error) {
	for _, h := range j.HelperSteps(nodes, isExternal) {
		step, err := startStep(ctx, slices.Concat(h.Options, []string{"--input=none"}, argv), append(h.Env, env...))
		if err != nil {
			return steps, fmt.Errorf("start srun: %w", err)
		}
		steps = append(steps, step)
		j.runningHelpers.Add(1)
		go func() {
			<-step.Done
			j.runningHelpers.Add(-1)
		}()
	}
	return steps, nil
}

// HelperStep holds the nodes of one step of StartHelpers, and the options and the environment of its srun.
type HelperStep struct{ Nodes, Options, Env []string }

// HelperSteps returns the steps that StartHelpers would start.
func (j *Job) HelperSteps(nodes []string, isExternal bool) (steps []HelperStep) {
	wanted := map[string]bool{}
	for _, node := range nodes {
		wanted[node] = true
	}
	for i, component := range j.Components {
		component = slices.DeleteFunc(slices.Clone(component), func(node string) bool { return !wanted[node] })
		if len(component) == 0 {
			continue
		}
		count := strconv.Itoa(len(component))
		options := []string{
			"--job-name=" + GuardStepName, "--nodelist=" + hostlist.Fold(component), "--nodes=" + count, "--ntasks=" + count,
			"--ntasks-per-node=1", "--cpus-per-task=1", "--cpu-bind=none", "--mem=0", "--gres=none", "--mpi=none",
			"--no-kill", "--kill-on-bad-exit=0", "--wait=0", "--export=ALL",
		}
		if isExternal {
			options = append(options, "--external-launcher")
		}
		if len(j.Components) > 1 {
			options = append(options, "--het-group="+strconv.Itoa(i))
		}
		steps = append(steps, HelperStep{component, options, helperEnvironment()})
	}
	return steps
}

// jobIdentity matches the variables of Slurm that say which job is meant. The others are mostly defaults for the
// options of srun, such as the GPUs of each task or a container image.
var jobIdentity = regexp.MustCompile(
	`^SLURM_(CONF|CONF_SERVER|CLUSTER_NAME|WORKING_CLUSTER|JWT|STEPMGR|HET_SIZE|RESTART_COUNT|JOB_?ID(_HET_GROUP_[0-9]+)?|ARRAY_(JOB|TASK)_ID)=`)

func helperEnvironment() []string {
	identity := slices.DeleteFunc(os.Environ(), func(entry string) bool { return !jobIdentity.MatchString(entry) })
	return slices.Concat(client.WithoutPrefixes(os.Environ(), "SLURM_", "_SLURM_", "SRUN_", "PYXIS_"), identity, []string{"SLURM_OVERLAP=1"})
}

func startStep(ctx context.Context, args, env []string) (*Step, error) {
	path, err := proctree.LookPath("srun")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env, cmd.SysProcAttr = env, &syscall.SysProcAttr{Setsid: true} // The terminal's signals are for the job.
	cmd.WaitDelay = time.Second
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	s := &Step{Process: proctree.Process(cmd.Process.Pid), Done: make(chan struct{})}
	go func() {
		defer close(s.Done)
		s.readComplaint(stderr)
		_ = cmd.Wait() // The wrapper may have reaped srun already.
	}()
	return s, nil
}

// StepStatus is what slurmctld says about a step that srun has requested.
type StepStatus struct {
	Nodes     []string // Nodes lists all nodes of the job while the step is pending.
	IsPending bool     // IsPending is true while the step waits for its resources.
	IsGuard   bool     // IsGuard is true for a step with the name GuardStepName.
	IsOwn     bool     // IsOwn is true if the step's srun descends from the caller.

	id string // id has the form JOB.STEP.
}

// errStepsHidden means that slurmctld has answered, but has left steps out. It reports no error in that case.
var errStepsHidden = errors.New("scontrol does not list the step of the job's guards, so it may omit other steps too")

// Steps returns the steps of all components, except for the batch script and the other steps without a number. While
// the srun of a helper runs, a list without such a step is an error.
func (j *Job) Steps(ctx context.Context) (steps []StepStatus, err error) {
	for i := range max(len(j.Components), 1) {
		id := cmp.Or(j.getenv("SLURM_JOB_ID_HET_GROUP_"+strconv.Itoa(i)), j.id())
		text, err := client.Run(ctx, "scontrol", "--all", "--oneliner", "show", "step", id) // The partition may be hidden.
		if err != nil {
			return nil, err
		}
		steps = append(steps, parseSteps(text, proctree.Process.IsDescendant)...)
	}
	if j.runningHelpers.Load() > 0 && !slices.ContainsFunc(steps, isGuardStep) {
		return nil, errStepsHidden
	}
	return steps, nil
}

// stepLine matches the ID, the state, the nodes, the name and the process of srun in a line of scontrol.
var stepLine = regexp.MustCompile(
	`StepId=(\S+\.(?:[0-9]\S*|TBD)) (?:.*? )?State=(\S+) .*?NodeList=(\S+) .*? Name=(\S*).* SrunHost:Pid=\S*:([0-9]+)\s`)

func parseSteps(text string, isOwn func(proctree.Process) bool) (steps []StepStatus) {
	for _, match := range stepLine.FindAllStringSubmatch(text, -1) {
		pid, _ := strconv.Atoi(match[5])
		nodes, _ := hostlist.Expand(match[3]) // An invalid list yields no nodes.
		steps = append(steps, StepStatus{nodes, match[2] == "PENDING", match[4] == GuardStepName, isOwn(proctree.Process(pid)), match[1]})
	}
	return steps
}

func isGuardStep(s StepStatus) bool { return s.IsGuard }
