package job

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/launch"
)

// request is an invocation together with the command's line and the job's nodes. It does not depend on any daemon.
type request struct {
	invocation
	line    *launch.Line // line is nil unless the command is a launcher that the wrapper can adjust.
	unclear error        // unclear says why the line of a known launcher cannot be adjusted, or is nil.
	// hosts has the job's nodes as the user wrote them. It is nil below another wrapper.
	hosts *hostfile.File
}

// readRequest finds the job's nodes. A line that it does not understand runs unchanged, as it would without a wrapper.
func readRequest(in invocation) (request, error) {
	line, cause := readLine(in)
	if cause == nil {
		hosts, err := readHosts(in, line, nil)
		if err != nil {
			return request{}, err
		}
		cause = checkNodes(in, line, hosts)
		if cause == nil {
			return request{invocation: in, line: line, hosts: hosts}, nil
		}
	}
	unclear := fmt.Errorf("cannot adjust the %s command for a restart: %w", in.Command[0], cause)
	hosts, err := readHosts(in, nil, unclear)
	return request{invocation: in, unclear: unclear, hosts: hosts}, err
}

// readLine recognizes the launcher. It returns nil for any other command, and fails if it cannot adjust the line.
func readLine(in invocation) (*launch.Line, error) {
	isOneOfSeveral := in.Dir != "" || (in.isSlurmTask() && !in.Launcher)
	if in.Script || (isOneOfSeveral && !launch.RunsOnEachNode(in.Command)) { // Such a node launches only local ranks.
		return nil, nil
	}
	line, err := launch.Parse(in.Command, in.Getenv)
	switch {
	case err != nil || line == nil:
	case in.namesNodes() && (line.Hosts != nil || line.Hostfile != "" && line.Hostfile != in.Hostfile):
		err = errors.New("both it and the wrapper's options name the job's nodes; omit --nodes and --hostfile")
	case launch.RunsOnEachNode(in.Command) && !isOneOfSeveral:
		err = errors.New("each node needs its own wrapper; start them with srun, or give them --job-dir")
	case line.Hostfile != "" && !in.namesNodes():
		line.Hosts, err = hostfile.Read(line.Hostfile)
	}
	return line, err
}

// checkNodes returns an error if the first start would leave the choice of its nodes to Slurm. It does not if the
// wrapper keeps spares, because it then names the nodes.
func checkNodes(in invocation, line *launch.Line, hosts *hostfile.File) error {
	all := make([]int, len(hosts.Hosts))
	for i := range all {
		all[i] = i
	}
	if line == nil || in.slurm == nil || in.namesNodes() || in.MaxNodes > 0 && in.MaxNodes < len(all) {
		return nil
	}
	size := launch.Size{Nodes: len(all), Slots: hosts.Slots(all)}
	if len(all) == len(in.slurm.Nodes()) { // No further node exists.
		size.Slots = math.MaxInt
	}
	return line.CheckNodes(size)
}

// readHosts returns the job's nodes from the options, from the launcher's line, or from the scheduler. The
// arguments line and unclear are the fields of a request.
func readHosts(in invocation, line *launch.Line, unclear error) (*hostfile.File, error) {
	isSlurmLine := in.slurm != nil && line != nil
	switch {
	case isSlurmLine && in.Nodes != nil && len(slices.Compact(slices.Sorted(slices.Values(in.Nodes)))) == len(in.Nodes):
		return hostfile.WithSlots(in.Nodes, in.slurm.Slots) // Only a list that repeats a name has slots of its own.
	case in.Nodes != nil:
		return hostfile.FromNames(in.Nodes)
	case in.Hostfile != "":
		return hostfile.Read(in.Hostfile)
	case isSlurmLine && line.Hosts != nil && !line.IsMpirun:
		return hostfile.WithSlots(line.Hosts.Hosts, in.slurm.Slots)
	case line != nil && line.Hosts != nil:
		return line.Hosts, nil
	case in.isSlurmTask(): // A step can use a part of the allocation.
		return hostfile.FromNames(in.slurm.StepNodes)
	case in.slurm != nil:
		isExcluded := func(node string) bool { return line != nil && slices.Contains(line.Excluded, node) }
		return hostfile.WithSlots(slices.DeleteFunc(in.slurm.Nodes(), isExcluded), in.slurm.Slots)
	case in.Getenv("PBS_NODEFILE") != "":
		return hostfile.Read(in.Getenv("PBS_NODEFILE"))
	}
	return nil, errors.Join(unclear, errors.New("the job's nodes are not known; use --nodes or --hostfile, or run inside a Slurm or PBS job"))
}

// isOneOfSeveral reports whether each node or each rank of the job has a wrapper like this one.
func (r request) isOneOfSeveral() bool {
	isMPIRank := r.Getenv("PMIX_RANK")+r.Getenv("PMI_RANK") != "" && !r.isBatchScript() && r.line == nil
	return r.Dir != "" || !r.Launcher && (r.isSlurmTask() || isMPIRank)
}

// namesOwnNodes reports whether the command names its nodes, so that it need not wait until the job has shrunk.
func (r request) namesOwnNodes() bool { return r.line != nil || r.usesJobVariables() }

// slurmNodes returns the nodes of the Slurm job, or nil if the wrapper must not act on that job.
func (r request) slurmNodes() []string {
	if r.slurm == nil || (r.namesNodes() && r.line == nil) {
		return nil
	}
	return r.slurm.Nodes()
}
