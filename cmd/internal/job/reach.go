package job

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/job/launch"
)

// This file decides whether a missing node can be the reason for which a launcher has not succeeded.

// destination is a host that a launcher has used. The zero value stands for any host.
type destination struct {
	host string
	// mayRelay is true if the launcher's program may have used the job's other nodes from there.
	mayRelay bool
}

// destinationsOf returns the hosts of a launcher. Its status is 0 while it runs.
func destinationsOf(argv []string, status unix.WaitStatus) (list []destination) {
	// ssh exits with this code if it cannot connect. On a node of the job, the code may as well come from mpiexec.
	const codeNoConnection = 255
	hosts, staysThere := launch.NamedHosts(argv)
	isUnreachable := !launch.IsSrun(argv) && status.ExitStatus() == codeNoConnection
	if hosts == nil || !staysThere && !isUnreachable {
		return []destination{{}}
	}
	for _, host := range hosts {
		list = append(list, destination{host, !staysThere})
	}
	return list
}

// nodeStates has all names of the job's nodes. The value is true if the node has certainly not been missing.
type nodeStates map[string]bool

// nodeStates covers the time since the script last had all its nodes. Without a valid view, any node may be missing.
func (w *wrapper) nodeStates() nodeStates {
	states := nodeStates{}
	for i, n := range w.plan.config.Nodes {
		isSteady := n.Watched && slices.Contains(w.planNodes, i) && !w.missed[i] && w.cluster.IsValid()
		states[n.Name], states[w.plan.slurmNames[i]] = isSteady, isSteady
	}
	delete(states, "")
	return states
}

// mayReachMissing reports whether a launcher may have used a missing node. A script derives other names from those of
// its nodes, as in cn03-ib or ib03 for cn03. A host is therefore outside the job only if its name resembles none.
func (states nodeStates) mayReachMissing(d destination) bool {
	if isSteady, isNode := states[d.host]; isNode {
		return !isSteady || d.mayRelay
	}
	if _, err := netip.ParseAddr(d.host); err == nil || d.host == "" || d.host == "localhost" {
		return true
	}
	for name, isSteady := range states {
		hasName := strings.Contains(firstLabel(d.host), firstLabel(name))
		hasNumber := numberOf(name) != "" && numberOf(name) == numberOf(d.host)
		if hasName && d.mayRelay || !isSteady && (hasName || hasNumber) {
			return true
		}
	}
	return false
}

func firstLabel(host string) string {
	label, _, _ := strings.Cut(host, ".")
	return strings.ToLower(label)
}

var lastNumber = regexp.MustCompile(`0*(\d+)\D*$`)

// numberOf returns the last number in the first label of a host name without leading zeros, or "".
func numberOf(host string) string {
	if match := lastNumber.FindStringSubmatch(firstLabel(host)); match != nil {
		return match[1]
	}
	return ""
}
