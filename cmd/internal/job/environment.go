package job

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view"
	"rollcall/view/hostlist"
)

const (
	// handoffVariable passes the job to guards and nested wrappers. It is also set with two prefixes, because Open MPI
	// forwards only variables with the first to other hosts, and srun --export=NONE only those with the second.
	handoffVariable = "ROLLCALL_JOB"
	openMPIPrefix   = "OMPI_"
	slurmPrefix     = "SLURM_"
	// markVariable marks the processes of one start for the guards in a Slurm job.
	markVariable = "SLURM_ROLLCALL_START"
	// spawnMarkVariable does that outside Slurm. Open MPI passes only variables with this prefix on to the ranks that
	// MPI_Comm_spawn starts. It also puts them on command lines, so the value must not be secret.
	spawnMarkVariable = "OMPI_MCA_rollcall_start"
)

// handoffEncoding hides the quotes of JSON, because some launchers pass the environment through a shell.
var handoffEncoding = base64.RawURLEncoding

// plainListMax is the length in bytes beyond which ROLLCALL_JOB_NODES uses ranges. Linux limits a variable to 128 KiB.
const plainListMax = 100 << 10

// handoff is what a guard or a nested wrapper needs to follow the outer one.
type handoff struct {
	policy.Timing
	Hosts     string `json:"hosts"`               // Hosts lists the plan's nodes in order, as the user wrote them.
	Nodes     string `json:"nodes"`               // Nodes has their names in Rollcall, and the outer wrapper's node.
	Unwatched string `json:"unwatched,omitempty"` // Unwatched lists the Nodes that Rollcall does not know.
	Outer     int    `json:"outer"`               // Outer is the position of the outer wrapper's node in Nodes.
	Restarts  int    `json:"restarts"`
	Batch     string `json:"batch,omitempty"` // Batch is the ID of the Slurm or PBS job.
	Port      string `json:"port"`            // Port is the daemons' RPC port.
	// Socket is the path of the daemons' socket in a private cluster, and empty otherwise.
	Socket string `json:"socket,omitempty"`
	// IsUnprotected is true if the outer wrapper could not start its private cluster. Only the lists are set then.
	IsUnprotected bool `json:"unprotected,omitempty"`
	// ID is the result of publicID if the job has guards that a handoff without Secret can join. Otherwise it is empty.
	ID string `json:"id,omitempty"`
	// GuardsStartLate is true if the command starts before the guards, so that an inner wrapper must wait for its guard.
	GuardsStartLate bool `json:"guards_start_late,omitempty"`
	// Addresses lists where the launcher serves its guards. It is empty if the reader cannot start a guard.
	Addresses []string `json:"addresses,omitempty"`
	Secret    string   `json:"secret,omitempty"`     // Secret identifies the job, and admits a guard to the launcher.
	FirstHost string   `json:"first_host,omitempty"` // FirstHost can replace the first of Hosts for connections.
	// Sealed replaces Secret for a command whose inner wrappers start the guards, unless that is an adjusted mpirun.
	Sealed *sealedSecret `json:"sealed,omitempty"`
	// MayRestart is true if the outer wrapper can start the job again.
	MayRestart bool `json:"may_restart,omitempty"`
	// Replace is true if an inner wrapper may replace itself with its rank, because no script waits for its exit code.
	Replace bool `json:"replace,omitempty"`
	// InPlace is true if the outer wrapper ignores the loss of other nodes.
	InPlace bool `json:"in_place,omitempty"`
	// InScript is true if the outer wrapper runs in a Slurm batch script, so that both are lost together.
	InScript bool `json:"in_script,omitempty"`
	// WantsNodeFailure is true if guards must not cancel the job before Slurm has set the script's host DOWN.
	WantsNodeFailure bool   `json:"wants_node_failure,omitempty"`
	IsFinal          bool   `json:"final,omitempty"`   // IsFinal is policy.Config.IsFinal.
	Journal          string `json:"journal,omitempty"` // Journal is the path of the file that records the job's losses.
	// UsesSubset is true if the command is a Slurm step that may share the job's nodes with other steps.
	UsesSubset bool `json:"uses_subset,omitempty"`
	// Origins lists the addresses of the launcher's host if its command may start ranks through ssh.
	Origins []netip.Addr `json:"origins,omitempty"`
	// ScriptParents maps Slurm's name for the launcher's node to the launcher's process.
	ScriptParents map[string]proctree.Process `json:"script_parents,omitempty"`

	hosts     []string // hosts is Hosts in expanded form.
	secretErr error    // secretErr says why Sealed could not be opened.
}

// readHandoff returns the outer wrapper's handoff, or nil if there is none.
func readHandoff(getenv func(string) string) (*handoff, error) {
	text := cmp.Or(getenv(handoffVariable), getenv(openMPIPrefix+handoffVariable), getenv(slurmPrefix+handoffVariable))
	if text == "" {
		return nil, nil
	}
	h, err := decodeHandoff(text)
	if err != nil {
		return nil, fmt.Errorf("%s is invalid: %w; only rollcall run may set this variable", handoffVariable, err)
	}
	// A batch job inherits the environment of the job that submitted it.
	if id := batchID(getenv); id != "" && h.Batch != "" && id != h.Batch {
		return nil, nil
	}
	if h.Sealed != nil {
		h.Secret, h.secretErr = h.Sealed.open()
	}
	return h, nil
}

func batchID(getenv func(string) string) string {
	return cmp.Or(getenv("SLURM_JOB_ID"), getenv("PBS_JOBID"))
}

func decodeHandoff(text string) (*handoff, error) {
	var h handoff
	data, err := handoffEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, err
	}
	if h.hosts, err = hostlist.Expand(h.Hosts); err != nil {
		return nil, err
	}
	if len(h.hosts) == 0 || h.Grace < 0 || h.Grace > view.MaxGracePeriod {
		return nil, errors.New("it has no nodes, or its grace period is out of range")
	}
	_, err = h.nodes()
	return &h, err
}

// mark returns the value of markVariable for a start.
func (h *handoff) mark(restarts int) string { return fmt.Sprintf("%s.%d", h.publicID(), restarts) }

// publicID identifies the job without revealing its secret.
func (h *handoff) publicID() string {
	return cmp.Or(h.ID, fmt.Sprintf("%.12x", sha256.Sum256([]byte(h.Secret))))
}

// withoutSecret returns the handoff for a program of the user, which may print its environment into a log that other
// users can read. With the result, an inner wrapper can join a guard. It can start one only if it can open Sealed.
func (h *handoff) withoutSecret() *handoff {
	public := *h
	public.Secret = ""
	if h.Sealed == nil {
		public.Addresses = nil
	}
	return &public
}

func (h *handoff) nodes() ([]policy.Node, error) {
	all, err1 := hostlist.Expand(h.Nodes)
	unwatched, err2 := hostlist.Expand(h.Unwatched)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	if h.Outer < 0 || h.Outer >= len(all) {
		return nil, errors.New("it lacks the outer wrapper's node")
	}
	slices.Sort(unwatched)
	nodes := make([]policy.Node, len(all))
	for i, name := range all {
		_, isUnwatched := slices.BinarySearch(unwatched, name)
		nodes[i] = policy.Node{Name: name, Watched: !isUnwatched}
	}
	return nodes, nil
}

// newHandoff describes a plan.
func (s *setup) newHandoff(p *policy.Plan) *handoff {
	indexes := p.Nodes
	if !slices.Contains(indexes, s.config.Self) {
		indexes = append(slices.Clone(indexes), s.config.Self)
	}
	var nodes, unwatched []string
	for _, i := range indexes {
		n := s.config.Nodes[i]
		if nodes = append(nodes, n.Name); !n.Watched {
			unwatched = append(unwatched, n.Name)
		}
	}
	h := &handoff{
		Timing: s.config.Timing, Hosts: hostfile.FoldInOrder(s.hostsOf(p)), Nodes: hostfile.FoldInOrder(nodes), Unwatched: hostlist.Fold(unwatched),
		Outer: slices.Index(indexes, s.config.Self), Restarts: p.Restarts, Port: s.cluster.port, Batch: batchID(s.Getenv),
		FirstHost: s.firstHost(p), MayRestart: p.Restarts < s.config.Restarts,
		Replace: s.line != nil && s.line.IsMpirun, InScript: s.isBatchScript(), UsesSubset: s.config.UsesSubset,
		WantsNodeFailure: s.wantsNodeFailure, GuardsStartLate: s.takesFirstStep(p), InPlace: s.InPlace, IsFinal: s.config.IsFinal,
	}
	if s.journal != nil {
		h.Journal = s.journal.path
	}
	if s.cluster.private != nil {
		h.Socket = s.Socket
	}
	if s.slurm != nil {
		h.ScriptParents = map[string]proctree.Process{s.Getenv("SLURMD_NODENAME"): proctree.Process(os.Getpid())}
	}
	if s.server != nil {
		h.Addresses, h.Secret = s.server.addresses, s.server.secret
		if s.guardStep > omittedStep || h.Replace {
			h.ID = h.publicID()
		}
	}
	return h
}

func (h *handoff) encode() string {
	data, _ := json.Marshal(h) // This type cannot fail to encode.
	return handoffEncoding.EncodeToString(data)
}

// environment returns the command's environment for a plan.
func (s *setup) environment(p *policy.Plan, hostfilePath string) []string {
	if s.outer != nil {
		return s.outer.rankEnvironment(s.config.Self)
	}
	set := jobVariables(s.hostsOf(p), slices.Index(p.Nodes, s.config.Self), p.Restarts)
	set["ROLLCALL_JOB_HOSTFILE"], set["ROLLCALL_JOB_FIRST_NODE"] = hostfilePath, s.firstHost(p)
	if s.cluster == nil && s.Private { // The command's inner wrappers must neither fail nor warn again.
		list := hostfile.FoldInOrder(s.hostsOf(p))
		text := (&handoff{Hosts: list, Nodes: list, Batch: batchID(s.Getenv), IsUnprotected: true, InPlace: s.InPlace}).encode()
		set[handoffVariable], set[openMPIPrefix+handoffVariable] = text, text
	}
	if s.cluster != nil {
		h := s.newHandoff(p)
		text := s.forCommand(h).encode()
		set[handoffVariable], set[openMPIPrefix+handoffVariable] = text, text
		if s.slurm != nil {
			set[slurmPrefix+handoffVariable], set[markVariable] = text, h.mark(p.Restarts)
		} else {
			set[spawnMarkVariable] = h.mark(p.Restarts)
		}
	}
	if s.slurm == nil {
		return withVariables(os.Environ(), set)
	}
	maps.Copy(set, s.slurmVariables(p))
	maps.Copy(set, s.exportsToTasks())
	env := withVariables(os.Environ(), set)
	// A script may run steps side by side, so launcherWatch decides for each launcher.
	isAfterLoss := p.Restarts > 0 || len(s.released.exclude(s.config.Removed)) > 0
	if s.config.Role == policy.Launcher && isAfterLoss && !s.Script && !s.startsAfterShrink(p) {
		return slurm.Overlapping(env)
	}
	return env
}

// slurmVariables returns the variables by which a start in a Slurm job differs from the wrapper's own environment.
func (s *setup) slurmVariables(p *policy.Plan) map[string]string {
	set := map[string]string{}
	switch {
	case s.line != nil && s.line.IsMpirun: // It compares its host file with the variables.
	case s.isAllocation(p):
		set = s.slurm.Variables(s.slurmNamesOf(p.Nodes))
	case s.config.Scheduled && len(p.Nodes) < s.config.Candidates && len(s.slurm.Components) == 1:
		// Slurm's plugin for PMIx looks up the nodes of a step by their position in this list, so it would send requests
		// to the lost node.
		set["SLURM_JOB_NODELIST"] = hostfile.FoldInOrder(s.hostsOf(p))
	}
	if restarts := s.earlierRestarts + p.Restarts; restarts > 0 {
		requeues, _ := strconv.Atoi(s.Getenv("SLURM_RESTART_COUNT"))
		set["SLURM_RESTART_COUNT"] = strconv.Itoa(requeues + restarts)
	}
	if s.Script {
		set[scriptVariable] = s.Getenv("SLURM_JOB_ID")
	}
	return set
}

// rankEnvironment returns the environment of a nested command on the node with the given position in Nodes.
func (h *handoff) rankEnvironment(self int) []string {
	if self >= len(h.hosts) {
		self = -1
	}
	set := jobVariables(h.hosts, self, h.Restarts)
	set["ROLLCALL_JOB_FIRST_NODE"] = cmp.Or(h.FirstHost, h.hosts[0])
	if h.ID != "" {
		h = h.withoutSecret()
	}
	set[handoffVariable] = h.encode()
	for _, name := range []string{openMPIPrefix + handoffVariable, slurmPrefix + handoffVariable} {
		if h.ID != "" && os.Getenv(name) != "" {
			set[name] = set[handoffVariable]
		}
	}
	return withVariables(os.Environ(), set)
}

func jobVariables(hosts []string, rank, restarts int) map[string]string {
	list := strings.Join(hosts, ",")
	if len(list) > plainListMax {
		list = hostfile.FoldInOrder(hosts)
	}
	return map[string]string{
		"ROLLCALL_JOB_NODES":      list,
		"ROLLCALL_JOB_NNODES":     strconv.Itoa(len(hosts)),
		"ROLLCALL_JOB_FIRST_NODE": hosts[0],
		"ROLLCALL_JOB_NODE_RANK":  strconv.Itoa(rank),
		"ROLLCALL_JOB_RESTARTS":   strconv.Itoa(restarts),
	}
}

// withVariables returns env with the variables in set added or replaced.
func withVariables(env []string, set map[string]string) []string {
	env = slices.DeleteFunc(env, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		_, replaced := set[name]
		return replaced
	})
	for _, name := range slices.Sorted(maps.Keys(set)) {
		env = append(env, name+"="+set[name])
	}
	return env
}
