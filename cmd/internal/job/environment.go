package job

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/policy"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// handoffVariable passes the job to nested wrappers. It is also set with the prefix openMPIPrefix, because Open MPI
// forwards only such variables to other hosts by default.
const (
	handoffVariable = "ROLLCALL_JOB"
	openMPIPrefix   = "OMPI_"
)

// handoffEncoding hides the quotes of JSON, because some launchers pass the environment through a shell.
var handoffEncoding = base64.RawURLEncoding

// plainListMax is the length in bytes beyond which ROLLCALL_JOB_NODES uses ranges. Linux limits a variable to 128 KiB.
const plainListMax = 100 << 10

// handoff is what a nested wrapper needs to follow the outer one.
type handoff struct {
	policy.Timing
	Hosts     string `json:"hosts"`               // Hosts lists the plan's nodes in order, as the user wrote them.
	Nodes     string `json:"nodes"`               // Nodes has their names in Rollcall, and the outer wrapper's node.
	Unwatched string `json:"unwatched,omitempty"` // Unwatched lists the Nodes that Rollcall does not know.
	Outer     int    `json:"outer"`               // Outer is the position of the outer wrapper's node in Nodes.
	Restarts  int    `json:"restarts"`
	Batch     string `json:"batch,omitempty"` // Batch is the ID of the Slurm or PBS job.
	Port      string `json:"port"`            // Port is the daemons' RPC port.

	hosts []string // hosts is Hosts in expanded form.
}

// readHandoff returns the outer wrapper's handoff, or nil if there is none.
func readHandoff(getenv func(string) string) (*handoff, error) {
	text := cmp.Or(getenv(handoffVariable), getenv(openMPIPrefix+handoffVariable))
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
	return &h, nil
}

func (h *handoff) nodes() ([]policy.Node, error) {
	all, err1 := hostlist.Expand(h.Nodes)
	unwatched, err2 := hostlist.Expand(h.Unwatched)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, fmt.Errorf("%s is invalid: %w", handoffVariable, err)
	}
	if h.Outer < 0 || h.Outer >= len(all) {
		return nil, fmt.Errorf("%s is invalid: it lacks the outer wrapper's node", handoffVariable)
	}
	slices.Sort(unwatched)
	nodes := make([]policy.Node, len(all))
	for i, name := range all {
		_, isUnwatched := slices.BinarySearch(unwatched, name)
		nodes[i] = policy.Node{Name: name, Watched: !isUnwatched}
	}
	return nodes, nil
}

// encodeHandoff returns the value of handoffVariable for a plan that runs on the given hosts.
func (s *setup) encodeHandoff(p *policy.Plan, hosts []string) string {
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
	data, _ := json.Marshal(handoff{ // These types cannot fail to encode.
		Timing: s.config.Timing, Hosts: foldInOrder(hosts), Nodes: foldInOrder(nodes), Unwatched: hostlist.Fold(unwatched),
		Outer: slices.Index(indexes, s.config.Self), Restarts: p.Restarts, Port: s.cluster.port, Batch: batchID(s.Getenv),
	})
	return handoffEncoding.EncodeToString(data)
}

// environment returns the command's environment for a plan. A follower has no host file of its own.
func (s *setup) environment(p *policy.Plan, hostfilePath string) []string {
	if s.outer != nil {
		rank := s.config.Self
		if rank >= len(s.outer.hosts) {
			rank = -1
		}
		return withVariables(os.Environ(), jobVariables(s.outer.hosts, rank, s.outer.Restarts))
	}
	hosts := make([]string, len(p.Nodes))
	for k, i := range p.Nodes {
		hosts[k] = s.hosts.Hosts[i]
	}
	set := jobVariables(hosts, slices.Index(p.Nodes, s.config.Self), p.Restarts)
	set["ROLLCALL_JOB_HOSTFILE"] = hostfilePath
	if s.cluster != nil {
		set[handoffVariable] = s.encodeHandoff(p, hosts)
		set[openMPIPrefix+handoffVariable] = set[handoffVariable]
	}
	return withVariables(os.Environ(), set)
}

func jobVariables(hosts []string, rank, restarts int) map[string]string {
	list := strings.Join(hosts, ",")
	if len(list) > plainListMax {
		list = foldInOrder(hosts)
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

// foldInOrder returns a hostlist that expands to names in the same order. It folds each ascending run separately.
func foldInOrder(names []string) string {
	var parts []string
	start := 0
	for i := range names {
		if i+1 == len(names) || hostlist.Compare(names[i], names[i+1]) >= 0 {
			parts, start = append(parts, hostlist.Fold(names[start:i+1])), i+1
		}
	}
	folded := strings.Join(parts, ",")
	if back, err := hostlist.Expand(folded); err != nil || !slices.Equal(back, names) {
		return strings.Join(names, ",")
	}
	return folded
}
