package diagnosis

import (
	"cmp"
	"fmt"
	"strings"

	"rollcall/cmd/internal/health/degraded"
)

// patterns says what distinguishes each network symptom from random loss.
var patterns = map[degraded.Code]string{
	degraded.CodeFlapping:    "periods without any reply alternate with periods without loss",
	degraded.CodeMTU:         "small probes get replies",
	degraded.CodeFlows:       "the loss depends on the source port",
	degraded.CodeUnreachable: "small probes are lost too, although the nodes stay in the view",
}

// extents says why a network fault is blamed on each scope.
var extents = map[degraded.Scope]string{
	degraded.ScopeNode:    "the lossy paths all end at this node",
	degraded.ScopePair:    "both nodes reach their other peers",
	degraded.ScopeGroup:   "paths within the group are lossy",
	degraded.ScopeUplink:  "the paths from this group to the other groups are lossy, but not those within it",
	degraded.ScopeGroups:  "each of the two groups loses probes to the other",
	degraded.ScopeCluster: "most groups are affected",
}

// evidenceOf describes in one line what was measured for a finding.
func evidenceOf(f *degraded.Finding) string {
	if f.Rail == degraded.NoRail && f.Scope == degraded.ScopeNode {
		return f.Detail
	}
	reporters := fmt.Sprintf("reported by %d nodes", f.Reporters)
	if f.Reporters == 1 {
		reporters = "reported by 1 node"
	}
	if f.Failing != "" {
		reporters += " (" + f.Failing + ")"
	}
	if f.Rail == degraded.NoRail {
		return strings.TrimSuffix(reporters+"; one of them: "+f.Detail, "; one of them: ")
	}
	parts := []string{fmt.Sprintf("%.1f%% of full-size probes got no reply, as %s", 100*f.Loss, reporters)}
	if pattern := cmp.Or(f.Detail, patterns[f.Code]); pattern != "" {
		parts = append(parts, pattern)
	}
	parts = append(parts, extents[f.Scope])
	if f.BetweenGroups {
		parts = append(parts, "only paths between groups are lossy")
	}
	return strings.Join(parts, "; ")
}
