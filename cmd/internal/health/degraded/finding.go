package degraded

import (
	"cmp"
	"slices"
	"time"

	"rollcall/view"
)

// Code identifies the symptom of a fault. A host check supplies its own codes in HostFault.
type Code string

// These are the codes that this package assigns.
const (
	CodeLoss        Code = "loss"        // Packets are lost at random.
	CodeFlapping    Code = "flapping"    // Periods of total loss alternate with periods without loss.
	CodeMTU         Code = "mtu"         // Full-size packets are lost, and small packets arrive.
	CodeFlows       Code = "flows"       // Some flows lose every packet, as with a dead bond member or ECMP path.
	CodeUnreachable Code = "unreachable" // Every ping is lost, although heartbeats arrive.
	CodeUnstable    Code = "unsteady"    // The node was repeatedly out of the view without an announcement.
	CodeNoTCP       Code = "no_tcp"      // The node answers heartbeats and pings, but accepts no TCP connection.
)

// Scope identifies the part of the cluster that a finding blames.
type Scope string

// These are the scopes. Only a finding with ScopeNode makes a node degraded.
const (
	ScopeNode    Scope = "node"       // The link or the host of Nodes[0].
	ScopePair    Scope = "path"       // The path between Nodes[0] and Nodes[1].
	ScopeGroup   Scope = "group"      // Most members of Groups[0], which for a network fault means their switch.
	ScopeUplink  Scope = "uplink"     // The paths between Groups[0] and all other groups.
	ScopeGroups  Scope = "group_path" // The paths between Groups[0] and Groups[1].
	ScopeCluster Scope = "fabric"     // Most groups, which for a network fault means the fabric.
)

// NoRail is the rail of a finding that does not concern a particular network.
const NoRail = -1

// Symptom describes what was observed.
type Symptom struct {
	// Code identifies the symptom.
	Code Code `json:"code"`
	// Rail is the index of the affected rail, or NoRail.
	Rail int `json:"rail"`
	// Loss is the share of full-size round trips that were lost, from 0 to 1. It is 0 if Rail is NoRail.
	Loss float64 `json:"loss,omitempty"`
	// Check is the name of the host check that failed. It is empty for other faults.
	Check string `json:"check,omitempty"`
	// Detail is one line of evidence for people. It may contain the output of a site's command.
	Detail string `json:"detail,omitempty"`
	// Failing is a hostlist of the nodes of a group that fail the same check. A long list is cut off.
	Failing string `json:"failing,omitempty"`
	// Lasting is true for a failed check that must not expire, because its node and its leader repeat a withdrawal until
	// it has taken effect.
	Lasting bool `json:"lasting,omitempty"`
}

// Finding is one fault that the root has named. Findings are shared, so they must not be modified.
type Finding struct {
	Symptom
	// Scope is the kind of part that is blamed.
	Scope Scope `json:"scope"`
	// Nodes lists the blamed nodes in ascending order. It is empty unless Scope is ScopeNode or ScopePair.
	Nodes []string `json:"nodes,omitempty"`
	// Groups lists the blamed groups in ascending order. It is empty if Nodes is set or Scope is ScopeCluster.
	Groups []uint16 `json:"groups,omitempty"`
	// BetweenGroups is true if Scope is ScopeCluster and the paths within the groups lose nothing.
	BetweenGroups bool `json:"between_groups,omitempty"`
	// BlocksReports is true if Code is CodeNoTCP and the node is the root or leads a group.
	BlocksReports bool `json:"blocks_reports,omitempty"`
	// Reporters is the number of nodes whose evidence supports the finding.
	Reporters int `json:"reporters"`
	// Since is the time at which the fault was first named, by the clock of the root at that time.
	Since time.Time `json:"since"`
}

// Degrades reports whether f makes the named node degraded.
func (f *Finding) Degrades(node string) bool { return f.Scope == ScopeNode && f.Nodes[0] == node }

// Compare orders findings by the part that they blame, with the widest scope first. It returns 0 for two findings about
// the same fault, even if the measurements or the code of a network fault differ.
func Compare(a, b Finding) int {
	return cmp.Or(
		cmp.Compare(a.Scope.rank(), b.Scope.rank()), slices.Compare(a.Groups, b.Groups), slices.Compare(a.Nodes, b.Nodes),
		cmp.Compare(a.Rail, b.Rail), cmp.Compare(a.Check, b.Check),
	)
}

// rank returns the position of s in a list of findings, or -1 if s is not a known scope.
func (s Scope) rank() int {
	return slices.Index([]Scope{ScopeCluster, ScopeGroup, ScopeUplink, ScopeGroups, ScopeNode, ScopePair}, s)
}

// covers reports whether f accounts for loss on the path between a and b.
func (f *Finding) covers(rail int, a, b view.Identity) bool {
	if f.Rail != rail {
		return false
	}
	switch f.Scope {
	case ScopeNode:
		return f.Nodes[0] == a.Name || f.Nodes[0] == b.Name
	case ScopePair:
		return slices.Contains(f.Nodes, a.Name) && slices.Contains(f.Nodes, b.Name)
	case ScopeGroup:
		return f.Groups[0] == a.Group || f.Groups[0] == b.Group
	case ScopeUplink:
		return (f.Groups[0] == a.Group) != (f.Groups[0] == b.Group)
	case ScopeGroups:
		return a.Group != b.Group && slices.Contains(f.Groups, a.Group) && slices.Contains(f.Groups, b.Group)
	}
	return a.Group != b.Group || !f.BetweenGroups
}

// isWide reports whether f affects all members of a group, each of which could observe it.
func (f *Finding) isWide() bool {
	return f.Scope == ScopeGroup || f.Scope == ScopeUplink || f.Scope == ScopeCluster
}

// isPath reports whether f blames the path between two nodes or two groups.
func (f *Finding) isPath() bool { return f.Scope == ScopePair || f.Scope == ScopeGroups }

// find returns the finding of v that is about the same fault as f, or nil.
func (v *Verdict) find(f Finding) *Finding {
	if i, ok := slices.BinarySearchFunc(v.Findings, f, Compare); ok {
		return &v.Findings[i]
	}
	return nil
}

// isIdentical reports whether two verdicts are equal, including their measurements.
func isIdentical(a, b *Verdict) bool {
	return a.Omitted == b.Omitted && slices.EqualFunc(a.Findings, b.Findings, func(f, g Finding) bool {
		return Compare(f, g) == 0 && f.Symptom == g.Symptom && f.BetweenGroups == g.BetweenGroups &&
			f.BlocksReports == g.BlocksReports && f.Reporters == g.Reporters && f.Since.Equal(g.Since)
	})
}
