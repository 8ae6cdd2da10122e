package publish

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"rollcall/view/hostlist"
)

// Finding describes a fault that can stop a job although every node stays in the view, such as a lossy link or a hung
// disk. Findings are not part of the agreed view. They cause no epoch, reach the nodes at slightly different times, and
// clear when the fault ends.
type Finding struct {
	Code  FindingCode  `json:"code"`
	Scope FindingScope `json:"scope"`
	// Nodes lists the nodes of a finding with ScopeNode or ScopePath.
	Nodes []string `json:"nodes,omitempty"`
	// Groups lists the groups of a finding with ScopeGroup, ScopeUplink or ScopeGroupPath, as GroupLabel names them.
	Groups []string `json:"groups,omitempty"`
	// GroupIDs lists the same groups by number, as in Member.Group.
	GroupIDs []uint16  `json:"group_ids,omitempty"`
	Rail     string    `json:"rail,omitempty"`  // the local name of the affected interface; empty if no rail is at fault
	Check    string    `json:"check,omitempty"` // the name of the host check that failed or hangs
	Loss     float64   `json:"loss,omitempty"`  // the share of round trips that were lost, from 0 to 1
	Since    time.Time `json:"since"`           // when the fault was first named

	// BlocksReports is true if Code is CodeNoTCP and the node leads a group or the cluster. Reports travel through that
	// node, so the list may lack newer faults.
	BlocksReports bool `json:"blocks_reports,omitempty"`

	// Evidence says what was measured, and NextCheck says what an operator should check next. Both are single lines for
	// people, and their wording can change between releases.
	Evidence  string `json:"evidence,omitempty"`
	NextCheck string `json:"next_check,omitempty"`

	// ID identifies the fault and its code on all nodes, for Expectation.Finding.
	ID string `json:"id,omitempty"`
	// Acknowledged is set while an operator has acknowledged the finding. It then makes no node degraded.
	Acknowledged *Expected `json:"acknowledged,omitempty"`
}

// FindingCode names the symptom of a Finding. Programs must accept codes that they do not know.
type FindingCode string

// These are the values of FindingCode.
const (
	CodeLoss        FindingCode = "loss"         // Some packets are lost.
	CodeFlapping    FindingCode = "flapping"     // Periods without any reply alternate with periods without loss.
	CodeMTU         FindingCode = "mtu"          // Small packets pass, but full-size packets do not.
	CodeFlows       FindingCode = "flows"        // Packets pass from some source ports, but not from others.
	CodeUnreachable FindingCode = "unreachable"  // No probe passes, although the nodes are members.
	CodeUnsteady    FindingCode = "unsteady"     // The node was removed several times without an announcement.
	CodeNoTCP       FindingCode = "no_tcp"       // The node answers heartbeats, but accepts no TCP connection.
	CodeNoInterface FindingCode = "no_interface" // The configured interface in Check is missing or has no address.
	CodeCheckFailed FindingCode = "check_failed" // A host check failed, or cannot run.
	CodeCheckHung   FindingCode = "check_hung"   // A host check did not finish in time.
)

// FindingScope names the part of the cluster that a Finding blames. Programs must accept scopes that they do not know.
type FindingScope string

// These are the values of FindingScope.
const (
	ScopeNode      FindingScope = "node"       // A node's host or link. Only this scope makes a member degraded.
	ScopePath      FindingScope = "path"       // The path between two nodes.
	ScopeGroup     FindingScope = "group"      // Most nodes of a group. If Rail is set, their switch is the likely cause.
	ScopeUplink    FindingScope = "uplink"     // The connection between a group and all other groups.
	ScopeGroupPath FindingScope = "group_path" // The path between two groups.
	ScopeFabric    FindingScope = "fabric"     // Most groups. If Rail is set, the fabric is the likely cause.
)

// These are the values of EventDocument.Kind for findings.
const (
	EventDegraded = "degraded" // A finding appeared.
	EventCleared  = "cleared"  // A finding cleared.
)

// Compare orders findings by the part, the rail and the host check that they name. It returns 0 for two reports of the
// same fault, even if their codes, measurements, times or texts differ.
func (f Finding) Compare(other Finding) int {
	return cmp.Or(
		cmp.Compare(f.Scope, other.Scope),
		slices.CompareFunc(f.Nodes, other.Nodes, hostlist.Compare),
		slices.CompareFunc(f.Groups, other.Groups, hostlist.Compare),
		cmp.Compare(f.Rail, other.Rail), cmp.Compare(f.Check, other.Check),
	)
}

// Concerns reports whether the finding names a node, the node's group or the whole network.
func (f Finding) Concerns(node string, group uint16) bool {
	return f.Scope == ScopeFabric || slices.Contains(f.Nodes, node) || slices.Contains(f.GroupIDs, group)
}

// String describes the finding in one line for people, such as "cn007: 5% packet loss on eth0".
func (f Finding) String() string { return f.Subject() + ": " + f.Symptom() }

// Label returns the word that introduces the finding in output for people. It is "degraded" only if the finding makes a
// node degraded.
func (f Finding) Label() string {
	switch {
	case f.Degrades():
		return "degraded"
	case f.Acknowledged != nil:
		return "acknowledged"
	}
	return "finding"
}

// Degrades reports whether the finding makes its nodes degraded.
func (f Finding) Degrades() bool { return f.Scope == ScopeNode && f.Acknowledged == nil }

// Subject names the blamed part for people, such as "cn007" or "uplink of rack2".
func (f Finding) Subject() string {
	switch f.Scope {
	case ScopeNode:
		return hostlist.Fold(f.Nodes)
	case ScopePath, ScopeGroupPath:
		return "path between " + strings.Join(slices.Concat(f.Nodes, f.Groups), " and ")
	case ScopeGroup:
		if f.Rail == "" {
			return "most nodes of " + hostlist.Fold(f.Groups)
		}
		return "network of " + hostlist.Fold(f.Groups)
	case ScopeUplink:
		return "uplink of " + hostlist.Fold(f.Groups)
	case ScopeFabric:
		if f.Rail == "" {
			return "most nodes"
		}
		return "whole network"
	}
	return strings.TrimSpace(string(f.Scope) + " " + hostlist.Fold(slices.Concat(f.Nodes, f.Groups)))
}

// Symptom describes the fault for people, such as "5% packet loss on eth0".
func (f Finding) Symptom() string {
	text, loss := string(f.Code), fmt.Sprintf("%g%%", math.Round(f.Loss*1000)/10)
	switch f.Code {
	case CodeLoss:
		text = loss + " packet loss"
	case CodeFlapping:
		text = "flapping with " + loss + " packet loss"
	case CodeMTU:
		text = "full-size packets are lost"
	case CodeFlows:
		if text = "some flows are lost"; loss != "100%" { // Total loss was measured only on the affected paths.
			text += " (" + loss + " of packets)"
		}
	case CodeUnreachable:
		text = "all probes are lost"
	case CodeUnsteady:
		text = "removed repeatedly"
	case CodeNoTCP:
		text = "accepts no TCP connections"
	case CodeNoInterface:
		text = "interface " + f.Check + " is missing or has no address"
	case CodeCheckFailed:
		text = "host check " + f.Check + " failed"
	case CodeCheckHung:
		text = "host check " + f.Check + " hangs"
	}
	if f.Rail != "" {
		text += " on " + f.Rail
	}
	return text
}

// DegradedNodes returns the sorted names of the nodes that the findings make degraded.
func DegradedNodes(findings []Finding) []string {
	var names []string
	for _, f := range findings {
		if f.Degrades() {
			names = append(names, f.Nodes...)
		}
	}
	return slices.Compact(hostlist.Sorted(names))
}

// SetFindings sets Findings, and sets Degraded of each member of the view to the oldest finding that degrades it.
func (d *Document) SetFindings(findings []Finding) {
	d.Findings = findings
	oldest := map[string]*Finding{}
	for i := range findings {
		f := &findings[i]
		for _, name := range f.Nodes {
			if before := oldest[name]; f.Degrades() && (before == nil || f.Since.Before(before.Since)) {
				oldest[name] = f
			}
		}
	}
	for i := range d.Members {
		m := &d.Members[i]
		if m.Degraded = nil; m.Incarnation != "" {
			m.Degraded = oldest[m.Name]
		}
	}
}

// FindingsDocument lists the findings of the whole cluster.
type FindingsDocument struct {
	Schema   int       `json:"schema"`
	Cluster  string    `json:"cluster"`
	Valid    bool      `json:"valid"`                      // whether the view is valid; otherwise Findings may be outdated
	Findings []Finding `json:"findings,omitzero"`          // see Document.Findings
	Omitted  int       `json:"findings_omitted,omitempty"` // see Document.FindingsOmitted

	// BlockedBy names this node's leader or the cluster's leader if it accepts no TCP connection. Findings travel
	// through both, so the other findings may then be outdated.
	BlockedBy string `json:"blocked_by,omitempty"`
}

// Findings returns the findings of the whole cluster, without the members that View also returns.
func (c *Client) Findings(ctx context.Context) (*FindingsDocument, error) {
	return get[FindingsDocument](ctx, c, "findings")
}
