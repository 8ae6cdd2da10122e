package handoff

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/hostfile"
)

// plainListMax is the length in bytes beyond which ROLLCALL_JOB_NODES uses ranges. Linux limits a variable to 128 KiB.
const plainListMax = 100 << 10

// RankEnvironment returns the environment of a nested command on the node with the given position in Nodes.
func (h *Handoff) RankEnvironment(self int) []string {
	if self >= len(h.HostList) {
		self = -1
	}
	set := JobVariables(h.HostList, self, h.Restarts)
	set["ROLLCALL_JOB_FIRST_NODE"] = cmp.Or(h.FirstHost, h.HostList[0])
	if h.ID != "" {
		h = h.WithoutSecret()
	}
	set[Variable] = h.Encode()
	for _, name := range []string{OpenMPIPrefix + Variable, SlurmPrefix + Variable} {
		if h.ID != "" && os.Getenv(name) != "" {
			set[name] = set[Variable]
		}
	}
	return WithVariables(os.Environ(), set)
}

// JobVariables returns the variables that describe a start to the command on the host with the given position.
func JobVariables(hosts []string, rank, restarts int) map[string]string {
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

// WithVariables returns env with the variables in set added or replaced.
func WithVariables(env []string, set map[string]string) []string {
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
