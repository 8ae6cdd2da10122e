package diagnosis

import (
	"fmt"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/degraded"
	"rollcall/cmd/internal/hostcheck"
	"rollcall/view/publish"
)

// hostFaults converts the failed checks of the host to the state machine's input.
func hostFaults(failures []hostcheck.Failure) []degraded.HostFault {
	faults := make([]degraded.HostFault, len(failures))
	for i, f := range failures {
		faults[i] = degraded.HostFault{Code: degraded.Code(publish.CodeCheckFailed), Check: f.Name, Detail: f.Detail}
		if f.Hung {
			faults[i].Code = degraded.Code(publish.CodeCheckHung)
		}
		if f.Kind == hostcheck.Disk || f.Kind == hostcheck.Start { // The names of the site's checks start with a slash.
			faults[i].Check = string(f.Kind)
		}
	}
	return faults
}

// publicFindings converts findings to the form of the API, which names rails and groups as the configuration does. The
// result is not nil.
func publicFindings(cfg *config.Config, findings []degraded.Finding) []publish.Finding {
	list := make([]publish.Finding, len(findings))
	for i, f := range findings {
		list[i] = publish.Finding{
			Code: publish.FindingCode(f.Code), Scope: publish.FindingScope(f.Scope), Nodes: f.Nodes, GroupIDs: f.Groups,
			Rail: railName(cfg, f.Rail), Check: f.Check, Loss: f.Loss, Since: f.Since, Evidence: evidenceOf(&f),
		}
		for _, number := range f.Groups {
			list[i].Groups = append(list[i].Groups, groupLabel(cfg, number))
		}
	}
	return list
}

// railName returns this node's interface on a rail. Other nodes can have more rails while one is being added.
func railName(cfg *config.Config, rail int) string {
	switch {
	case rail == degraded.NoRail:
		return ""
	case rail < len(cfg.Interfaces):
		return cfg.Interfaces[rail]
	}
	return fmt.Sprintf("rail %d", rail)
}

func groupLabel(cfg *config.Config, number uint16) string {
	name := ""
	if i := slices.IndexFunc(cfg.Groups, func(g config.Group) bool { return g.ID == number }); i >= 0 {
		name = cfg.Groups[i].Name
	}
	return publish.GroupLabel(name, number)
}

// degradedNodes returns the nodes that the findings blame.
func degradedNodes(findings []degraded.Finding) (names []string) {
	for _, f := range findings {
		if f.Scope == degraded.ScopeNode {
			names = append(names, f.Nodes...)
		}
	}
	return slices.Compact(names)
}
