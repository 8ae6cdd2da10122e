package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/shell"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
)

const (
	// retryTime is the first pause before a request is repeated. The pause doubles up to retryTimeMax.
	retryTime    = time.Second
	retryTimeMax = 30 * time.Second
	// attemptsMax limits how often a change is requested from a controller that answers but does not carry it out.
	attemptsMax = 3
)

// runningStates lists the states of a job that has started and has not begun to end. Two of them last only a moment.
var runningStates = []string{"RUNNING", "SUSPENDED", "SIGNALING", "RESIZING"}

// Status is what slurmctld currently says about a job.
type Status struct {
	Nodes     []string // Nodes lists the nodes that still belong to the job.
	BatchHost string   // BatchHost is empty unless the job has a batch script.

	// WasRequeued is true if the job was requeued after the caller started. The nodes then belong to its next run.
	WasRequeued bool
	MayRequeue  bool // MayRequeue is true for a batch job that allows a requeue.
	// IsCompleting is true while Slurm ends the job's processes. Nodes then lists the nodes that have not finished that.
	IsCompleting bool

	requeues  int // requeues says how often the job has been requeued.
	isRunning bool
}

// statusFormat lists the columns of squeue that parseStatus reads.
const statusFormat = "State:20,BatchFlag:4,Requeue:4,RestartCnt:8,BatchHost:256,NodeList:0"

// Status asks slurmctld about the job.
func (j *Job) Status(ctx context.Context) (*Status, error) {
	text, err := client.Run(ctx, "squeue", "--noheader", "--jobs="+j.id(), "--Format="+statusFormat)
	if err != nil {
		return nil, err
	}
	requeues, _ := strconv.Atoi(j.getenv("SLURM_RESTART_COUNT"))
	return parseStatus(text, max(requeues, j.requeues))
}

// AwaitStatus repeats Status until slurmctld answers or ctx is done.
func (j *Job) AwaitStatus(ctx context.Context) (*Status, error) {
	for pause := retryTime; ; pause = min(2*pause, retryTimeMax) {
		if s, err := j.Status(ctx); !client.IsUnanswered(err) || !interruptible.Sleep(ctx, pause) {
			return s, err
		}
	}
}

// ReadRequeues makes the job's current run the caller's own. A task of srun --jobid needs that, because its environment
// does not say how often the job has been requeued. It must not run concurrently with other methods.
func (j *Job) ReadRequeues(ctx context.Context) {
	if s, err := j.Status(ctx); err == nil {
		j.requeues = s.requeues
	}
}

// parseStatus reads one line for each component of a job. It rejects a line that is cut short, because the missing
// nodes would count as removed. The argument requeues says how often the job had been requeued when the caller started.
// It can be too high, because a job inherits that count from the job that submitted it.
func parseStatus(text string, requeues int) (*Status, error) {
	var s Status
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) != 6 || !strings.HasSuffix(line, "\n") {
			return nil, fmt.Errorf("squeue does not show the job as running: %.200q", strings.Join(fields, " "))
		}
		nodes, err := hostlist.Expand(fields[5])
		if err != nil {
			return nil, fmt.Errorf("read the output of squeue: %w", err)
		}
		if s.Nodes == nil && fields[1] != "0" {
			s.BatchHost, s.MayRequeue = fields[4], fields[2] != "0"
		}
		s.Nodes = append(s.Nodes, nodes...)
		s.requeues, _ = strconv.Atoi(fields[3])
		s.WasRequeued = s.requeues > requeues
		s.IsCompleting = fields[0] == "COMPLETING"
		s.isRunning = slices.Contains(runningStates, fields[0]) && !s.WasRequeued
	}
	if len(s.Nodes) == 0 {
		return nil, errors.New("squeue does not list the job")
	}
	return &s, nil
}

// Requeue requeues a running batch job that allows it, as Slurm does after a node failure. If cancel is true, it
// cancels a batch job that does not allow it. It returns "requeued" or "canceled", or "" if it has attempted neither.
// It repeats its requests until slurmctld answers or ctx is done. A task leaves the job alone if its node no longer
// belongs to the job, because the job may have restarted without that node in the meantime.
func (j *Job) Requeue(ctx context.Context, cancel bool) (outcome string, refusal error) {
	for range attemptsMax {
		s, err := j.AwaitStatus(ctx)
		switch node := j.getenv("SLURMD_NODENAME"); {
		case err != nil || !s.isRunning || s.BatchHost == "" || j.StepNodes != nil && !slices.Contains(s.Nodes, node):
			return outcome, err
		case s.MayRequeue:
			outcome = "requeued"
			_, refusal = client.Run(ctx, j.requeueCommand()...)
		case cancel:
			outcome = "canceled"
			_, refusal = client.Run(ctx, "scancel", j.id())
		}
		if refusal == nil {
			break
		}
	}
	return outcome, refusal
}

// requeueCommand returns the command that requeues the job. Incomplete keeps Slurm from requeuing a job that has just
// been canceled. A federation ignores such a request for a job that runs outside the cluster of its submission.
func (j *Job) requeueCommand() []string {
	const firstFederatedID = 1 << 26
	if id, _ := strconv.ParseUint(j.id(), 10, 32); id >= firstFederatedID {
		return []string{"scontrol", "requeue", j.id()}
	}
	return []string{"scontrol", "requeue", "Incomplete", j.id()}
}

// EndsAsNodeFailure reports whether Slurm gives a batch job the state NODE_FAIL when it sets one of the job's nodes
// DOWN. No request of a user sets that state, and a job can neither drop --no-kill nor take a node back.
func (j *Job) EndsAsNodeFailure(ctx context.Context, s *Status) bool {
	return s.BatchHost != "" && !s.MayRequeue && !j.HasNoKill(ctx)
}

// AwaitTimeLimit waits until the job is about to reach its time limit. It returns false if ctx is done first, if the
// job has no limit, or if its script may have submitted the rest of the work itself.
func (j *Job) AwaitTimeLimit(ctx context.Context) bool {
	const margin, recheckTime = 5 * time.Second, 10 * time.Minute // An operator can change the limit.
	for pause := margin; interruptible.Sleep(ctx, pause); {
		text, err := client.Run(ctx, "squeue", "--noheader", "--jobs="+j.id(), "--format=%L")
		left, isLimited := parseTimeLeft(text)
		switch {
		case client.IsUnanswered(err):
			pause = retryTimeMax
		case !isLimited:
			return false
		case left > margin:
			pause = min(left-margin, recheckTime)
		default:
			return !j.MayHaveSuccessor(ctx)
		}
	}
	return false
}

// MayHaveSuccessor reports whether the batch script may have submitted another job, beside which a requeued job would
// do the same work. Slurm records the session of the submitter, and only a caller outside a step shares that session.
func (j *Job) MayHaveSuccessor(ctx context.Context) bool {
	if !j.script(ctx).exists {
		_, _ = j.AwaitStatus(ctx) // The request is repeated when slurmctld answers again.
	}
	switch script := j.script(ctx); {
	case !script.Has(func(c shell.Command) bool { return c.Find("sbatch") >= 0 }):
		return false
	case script.Has(submitsFromOtherSession):
		return true
	}
	session, _ := unix.Getsid(0)
	for range attemptsMax {
		text, err := client.Run(ctx, "squeue", "--noheader", "--all", "--states=all", "--user="+strconv.Itoa(os.Getuid()),
			"--Format=AllocSID:16")
		if err == nil {
			return j.StepNodes != nil || slices.Contains(strings.Fields(text), strconv.Itoa(session))
		}
		_, _ = j.AwaitStatus(ctx) // This waits until slurmctld answers again.
	}
	return true
}

func submitsFromOtherSession(c shell.Command) bool {
	sbatch, runner := c.Find("sbatch"), c.Find("ssh", "rsh", "srun", "setsid")
	return sbatch >= 0 && (c.IsRemote || runner >= 0 && runner < sbatch)
}

// timeLeft matches a duration of the form [[DAYS-]HOURS:]MINUTES:SECONDS. squeue prints INVALID for a negative one.
var timeLeft = regexp.MustCompile(`^(?:(?:(?:([0-9]+)-)?([0-9]+):)?([0-9]+):([0-9]+)|INVALID)\s`)

func parseTimeLeft(text string) (left time.Duration, ok bool) {
	match := timeLeft.FindStringSubmatch(text)
	if match == nil {
		return 0, false
	}
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.Atoi(match[i+1])
		left += time.Duration(n) * unit
	}
	return left, true
}

// Hosts returns the NodeHostName and the NodeAddr of the given nodes.
func (j *Job) Hosts(ctx context.Context, nodes []string) (map[string][]string, error) {
	text, err := client.Run(ctx, "sinfo", "--noheader", "--all", "--Node", "--nodes="+hostlist.Fold(nodes), "--format=%N %n %o")
	hosts := map[string][]string{}
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) == 3 {
			hosts[fields[0]] = fields[1:]
		}
	}
	return hosts, err
}

// Version is a release of Slurm. The release 24.11 has the value 2411.
type Version int

const (
	// OverlapVersion is the first release in which an overlapping step leaves all resources to other steps.
	OverlapVersion Version = 2205
	// ExternalVersion is the first release that has steps for external launchers. Slurm ignores such a step when it
	// looks for idle nodes. It kills the step if one of its nodes goes DOWN, even with --no-kill.
	ExternalVersion Version = 2311
	// cancelingVersion is the first release that cancels a whole heterogeneous job when it is asked to kill a step of
	// the first component. srun asks for that when it is terminated or killed.
	cancelingVersion Version = 2511
)

// IsCanceledWithStep reports whether Slurm would cancel the job if the wrapper ended an srun.
func (j *Job) IsCanceledWithStep(ctx context.Context) bool {
	return len(j.Components) > 1 && ReadVersion(ctx) >= cancelingVersion
}

// ReadVersion returns the release of srun. It returns OverlapVersion if that is not known.
func ReadVersion(ctx context.Context) Version {
	text, _ := client.Run(ctx, "srun", "--version")
	var product string
	var year, month Version
	if _, err := fmt.Sscanf(text, "%s %d.%d", &product, &year, &month); err != nil {
		return OverlapVersion
	}
	return 100*year + month
}

// configMax is the number of bytes at the beginning of cgroup.conf that SignalsAllProcesses reads.
const configMax = 1 << 20

// allProcessesSetting matches the settings by which Slurm signals every process of a step, and not only its tasks.
var allProcessesSetting = regexp.MustCompile(`(?mi)^\s*(ProctrackType\s*=\s*proctrack/linuxproc|SignalChildrenProcesses\s*=\s*(yes|true|1))\b`)

// SignalsAllProcesses returns the setting by which Slurm signals every process of a job that it ends, or "" if it finds
// none. scontrol omits SignalChildrenProcesses, so the function also reads the cgroup.conf next to slurm.conf.
func (j *Job) SignalsAllProcesses(ctx context.Context) string {
	text, _ := client.Run(ctx, "scontrol", "show", "config")
	if f, err := os.Open(filepath.Join(filepath.Dir(cmp.Or(j.getenv("SLURM_CONF"), "/etc/slurm/slurm.conf")), "cgroup.conf")); err == nil {
		defer f.Close()
		settings, _ := io.ReadAll(io.LimitReader(f, configMax))
		text += string(settings)
	}
	return strings.Join(strings.Fields(allProcessesSetting.FindString(text)), "")
}

// requeueDelaySettings match the settings that hold the wait after a requeue in seconds. The first overrides the second.
var requeueDelaySettings = []*regexp.Regexp{
	regexp.MustCompile(`(?mi)^SchedulerParameters\s*=.*\b(requeue_delay=([0-9]{1,9}))\b`),
	regexp.MustCompile(`(?mi)^AuthInfo\s*=.*\b(cred_expire=([0-9]{1,9}))\b`),
}

// EarlyRequeue returns the option or setting by which Slurm can start the job again within the given time of a requeue,
// or "" if it finds none.
func (j *Job) EarlyRequeue(ctx context.Context, within time.Duration) string {
	config, _ := client.Run(ctx, "scontrol", "show", "config")
	if strings.Contains(strings.ToLower(config), "enable_expedited_requeue") {
		if text, _ := client.Run(ctx, "scontrol", "show", "job", j.id()); strings.Contains(text, "ExpeditedRequeue=Yes") {
			return "--requeue=expedite"
		}
	}
	for _, setting := range requeueDelaySettings {
		if match := setting.FindStringSubmatch(config); match != nil {
			if seconds, _ := strconv.Atoi(match[2]); time.Duration(seconds)*time.Second < within {
				return match[1]
			}
			break
		}
	}
	return ""
}

// nodeState matches the name and the state of a node in a line of scontrol.
var nodeState = regexp.MustCompile(`(?m)^NodeName=(\S+) (?:.*? )?State=(\S+)`)

// Working returns those of the nodes that Slurm lists as responding and not DOWN. It returns none if Slurm does not
// answer.
func Working(ctx context.Context, nodes []string) (working []string) {
	text, _ := client.Run(ctx, "scontrol", "--all", "--oneliner", "show", "node", hostlist.Fold(nodes))
	for _, match := range nodeState.FindAllStringSubmatch(text, -1) {
		if state := match[2]; !strings.HasPrefix(state, "DOWN") && !shell.ContainsAny(state, "*", "NOT_RESPONDING") {
			working = append(working, match[1])
		}
	}
	return working
}

// IsDown reports whether Slurm lists the node as DOWN. It returns false if Slurm does not answer.
func IsDown(ctx context.Context, node string) bool {
	text, _ := client.Run(ctx, "scontrol", "--all", "--oneliner", "show", "node", node)
	match := nodeState.FindStringSubmatch(text)
	return match != nil && strings.HasPrefix(match[2], "DOWN")
}
