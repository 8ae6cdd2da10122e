package launch

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/hostfile"
	"rollcall/view/hostlist"
)

// srunSyntax has the options of Slurm's srun, and those that the plugin pyxis adds.
var srunSyntax = newSyntax(true, map[int]string{
	0: `E H l O Q s u v X Z contiguous disable-status exact external-launcher hold label multi-prog no-allocate overcommit
		overlap oversubscribe preserve-env quiet quit-on-interrupt reboot spread-job test-only unbuffered use-min-nodes verbose
		consolidate-segments spread-segments wait-for-children
		container-mount-home no-container-mount-home container-remap-root no-container-remap-root
		container-entrypoint no-container-entrypoint container-entrypoint-log container-writable container-readonly`,
	attached: `I k K bcast compress exclusive immediate kill-on-bad-exit nice no-kill oom-kill-step propagate pty resv-ports send-libs x11`,
	1: `A b B c C d D e F G i J L m M n N o p q r S t T w W x accel-bind account acctg-freq bb bbf bcast-exclude begin chdir
		cluster-constraint clusters comment constraint container container-id core-spec cores-per-socket cpu-bind cpu-freq
		cpus-per-gpu cpus-per-task deadline delay-boot dependency distribution epilog error exclude export extra
		extra-node-info gid gpu-bind gpu-freq gpus gpus-per-node gpus-per-socket gpus-per-task gres gres-flags het-group hint
		input job-name jobid licenses mail-type mail-user mcs-label mem mem-bind mem-per-cpu mem-per-gpu mincpus mpi
		msg-timeout network nodefile nodelist nodes ntasks ntasks-per-core ntasks-per-gpu ntasks-per-node ntasks-per-socket
		open-mode output partition power prefer priority profile prolog qos relative reservation segment signal slurmd-debug
		sockets-per-node switches task-epilog task-prolog tasks-per-node thread-spec threads threads-per-core time time-min
		tmp tres-bind tres-per-task uid wait wckey container-image container-mounts container-workdir container-name
		container-save container-env`,
})

// srun is a line that starts one step in an allocation.
type srun struct {
	path    string
	options options
	program []string
	// nodes, tasks and perNode are the counts in the line, or 0.
	nodes, tasks, perNode int
	// hasJobTasks is true if the job has a number of tasks, which srun uses by default. It otherwise starts one task on
	// each node.
	hasJobTasks bool
}

func parseSrun(argv []string, getenv func(string) string) (*Line, error) {
	list, program, err := srunSyntax.split(argv[1:])
	if err != nil {
		return nil, err
	}
	s := &srun{path: argv[0], options: list, program: program, hasJobTasks: getenv("SLURM_NTASKS")+getenv("SLURM_NTASKS_PER_NODE") != ""}
	if err := s.checkShape(getenv); err != nil {
		return nil, err
	}
	var errs [3]error
	s.nodes, errs[0] = list.count("N", "nodes")
	s.tasks, errs[1] = list.count("n", "ntasks")
	s.perNode, errs[2] = list.count("ntasks-per-node", "tasks-per-node")
	l := &Line{
		IsFixed: list.find("multi-prog", "G", "gpus") != nil || getenv("SLURM_GPUS") != "" || hasWorldSize(getenv) ||
			fixedPyTorchNodes.MatchString(strings.Join(program, " ")),
		// With --no-kill, a step outlives its lost tasks.
		TrustsSuccess: list.find("k", "no-kill") == nil && getenv("SLURM_NO_KILL") == "",
		adjust: func(start Start) []string {
			if start.IsWhole {
				return argv
			}
			return s.adjust(start)
		},
	}
	l.ranks = func(start Start) int {
		_, tasks := s.size(start)
		return tasks
	}
	jobTasks, _ := strconv.Atoi(getenv("SLURM_NTASKS"))
	l.fits = func(list Size) error { return s.checkNodes(list, l.Hosts != nil, jobTasks) }
	return l, errors.Join(append(errs[:], s.readNodes(l))...)
}

// checkNodes rejects a line for which Slurm chooses the nodes. That is the case if its counts leave some nodes of the
// list unused, or if its tasks may not fit on the nodes that it names.
func (s *srun) checkNodes(list Size, isNamed bool, jobTasks int) error {
	switch tasks := cmp.Or(s.tasks, jobTasks); {
	case s.nodes > 0 && s.nodes < list.Nodes, s.tasks > 0 && s.tasks < list.Nodes:
		return fmt.Errorf("it uses only some of %d nodes, which Slurm chooses; name them with --nodelist, or give the wrapper --max-nodes",
			list.Nodes)
	case isNamed && s.options.find("N", "nodes") == nil && tasks > max(list.Slots, s.perNode*list.Nodes):
		return fmt.Errorf("its %d tasks may need more nodes than it names; add --nodes=%d", tasks, list.Nodes)
	}
	return nil
}

// fixedPyTorchNodes matches a launcher of PyTorch that waits for a fixed number of several nodes.
var fixedPyTorchNodes = regexp.MustCompile(`(?s)\b(?:torchrun|torch\.distributed\.(?:run|launch))\b.*--nnodes[= ]+(?:[2-9]|[1-9][0-9]+)(?:\s|$)`)

// checkShape rejects the lines whose placement of tasks cannot be carried over to other nodes.
func (s *srun) checkShape(getenv func(string) string) error {
	distribution, job := s.options.find("m", "distribution"), s.options.find("jobid")
	switch o := s.options.find("F", "nodefile", "r", "relative"); {
	case getenv("SLURM_JOB_ID") == "":
		return errors.New("it would create its own allocation; run it under sbatch or salloc")
	case slices.Contains(s.program, ":") || getenv("SLURM_HET_SIZE") != "":
		return errors.New("it belongs to a heterogeneous job or step")
	case job != nil && job.value != getenv("SLURM_JOB_ID"):
		return errors.New("its option --jobid names another job")
	case o != nil:
		return fmt.Errorf("the option %s selects its nodes", o.words[0])
	case getenv("SLURM_HOSTFILE") != "" || distribution != nil && strings.HasPrefix(distribution.value, "arbitrary"):
		return errors.New("it places each task on a given node")
	case slices.ContainsFunc(s.program, func(word string) bool { return nameOf(word) == "torchrun" }):
		return errors.New("it runs torchrun; put rollcall run between srun and torchrun")
	case s.options.find("ntasks-per-gpu") != nil && s.options.find("n", "ntasks") == nil && !s.hasJobTasks:
		return errors.New("it derives the number of tasks from the GPUs; add --ntasks")
	}
	return nil
}

// readNodes sets l.Hosts and l.Excluded.
func (s *srun) readNodes(l *Line) (err error) {
	expand := func(o *option) ([]string, error) {
		if strings.Contains(o.value, "/") {
			return nil, fmt.Errorf("the option %s names a file", o.words[0])
		}
		return hostlist.Expand(o.value)
	}
	if o := s.options.find("x", "exclude"); o != nil {
		if l.Excluded, err = expand(o); err != nil {
			return err
		}
	}
	o := s.options.find("w", "nodelist")
	if o == nil {
		return nil
	}
	names, err := expand(o)
	if err != nil {
		return err
	}
	if s.nodes > len(names) {
		return fmt.Errorf("the option %s names only some of its nodes", o.words[0])
	}
	if s.nodes == 0 {
		s.nodes = len(names)
	}
	l.Hosts, err = hostfile.FromNames(names)
	return err
}

// size returns the numbers of nodes and tasks of a start.
func (s *srun) size(start Start) (nodes, tasks int) {
	nodes, first := start.Nodes, start.First.Nodes
	if s.nodes > 0 {
		nodes, first = min(nodes, s.nodes), min(first, s.nodes)
	}
	tasks = nodes
	switch {
	case s.tasks > 0 && s.nodes+s.perNode > 0:
		if tasks = scale(s.tasks, nodes, first); s.tasks <= start.First.Slots && nodes == start.Nodes {
			tasks = min(tasks, start.Slots) // The nodes can be unequal.
		}
	case s.tasks > 0:
		tasks = start.spread(s.tasks)
	case s.perNode > 0:
		tasks = s.perNode * nodes
	case s.hasJobTasks:
		tasks = scale(start.Slots, nodes, start.Nodes)
	}
	return min(nodes, tasks), tasks
}

func (s *srun) adjust(start Start) []string {
	nodes, tasks := s.size(start)
	counts := []string{"--nodelist=" + hostlist.Fold(start.Hosts[:nodes]), "--nodes=" + strconv.Itoa(nodes), "--ntasks=" + strconv.Itoa(tasks)}
	kept := s.options.without("w", "nodelist", "N", "nodes", "n", "ntasks", "mem-per-cpu")
	return slices.Concat([]string{s.path}, kept, counts, s.program)
}

// Overlap adapts a command of srun to a job in which an old step still holds resources, because it waits for a lost
// node. It replaces --mem-per-cpu with --mem=0, since Slurm subtracts the old step's memory even for an overlapping
// step. It keeps the number of words, makes none of them longer, and returns any other command unchanged.
func Overlap(argv []string) []string {
	list, program, err := srunSyntax.split(argv[1:])
	if err != nil || !IsSrun(argv) {
		return argv
	}
	adapted := slices.Clone(argv)
	options := adapted[:len(argv)-len(program)]
	for i, word := range options {
		name, _, isAttached := strings.Cut(word, "=")
		switch {
		case name != "--mem-per-cpu" || list.find("mem-per-cpu") == nil:
		case isAttached:
			options[i] = "--mem=0"
		case i+1 < len(options):
			options[i], options[i+1] = "--mem", "0"
		}
	}
	return adapted
}

// UnplacedCount returns the number of nodes, or else of tasks, that a command of srun asks for. It returns "" if the
// command has no such option, if it names its nodes, or if it has an unknown option.
func UnplacedCount(argv []string) string {
	list, _, err := srunSyntax.split(argv[1:])
	count := cmp.Or(list.find("N", "nodes"), list.find("n", "ntasks"))
	if err != nil || count == nil || list.find("w", "nodelist", "F", "nodefile", "r", "relative") != nil {
		return ""
	}
	return count.value
}
