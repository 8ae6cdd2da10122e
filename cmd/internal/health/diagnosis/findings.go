package diagnosis

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// railFaults returns the rails that have lacked their interface or address for the grace period, and whether that
// period is still running for any rail. A fault names the rail's entry in the configuration, which is the same on all
// nodes.
func (s *Service) railFaults(now time.Time) (faults []degraded.HostFault, pending bool) {
	for i, r := range s.Rails() {
		missingFor, detail := now.Sub(s.started), "the node uses only its other rails"
		if r.LostAt != 0 {
			missingFor, detail = plane.Now().Since(r.LostAt), "it was "+r.Interface+" with the address "+r.Address
		} else if !r.Absent {
			continue
		}
		if missingFor < s.State.Config.GracePeriod {
			pending = true
			continue
		}
		faults = append(faults, degraded.HostFault{Code: degraded.Code(publish.CodeNoInterface), Check: railName(s.State.Config, i), Detail: detail})
	}
	return faults, pending
}

// hostFaults returns the failed checks and the missing rails, and whether some results are still pending.
func (s *Service) hostFaults(now time.Time) (faults []degraded.HostFault, pending bool) {
	faults, pending = s.railFaults(now)
	results := s.checked.Load()
	if results == nil {
		return faults, pending || s.State.Config.HostCheck == config.On
	}
	codes := map[string]publish.FindingCode{publish.CheckFailed: publish.CodeCheckFailed, publish.CheckHung: publish.CodeCheckHung}
	for _, r := range *results {
		if r.Fails() {
			faults = append(faults, degraded.HostFault{Code: degraded.Code(codes[r.Result]), Check: r.Name, Detail: r.Message})
		}
	}
	return faults, pending || !hostcheck.IsComplete(*results)
}

// findingID returns eight letters that identify a fault and its code. An acknowledged fault that changes its code is
// therefore a new finding.
func findingID(f *degraded.Finding) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %q %d %d %q", f.Code, f.Scope, f.Nodes, f.Groups, f.Rail, f.Check))
	id := sum[:8]
	for i := range id {
		id[i] = 'a' + id[i]%26
	}
	return string(id)
}

// publicFindings converts findings to the form of the API, which names rails and groups as the configuration does. The
// result is not nil.
func publicFindings(cfg *config.Config, findings []degraded.Finding, acknowledged func(id string) *publish.Expected) []publish.Finding {
	list := make([]publish.Finding, len(findings))
	for i, f := range findings {
		list[i] = publish.Finding{
			Code: publish.FindingCode(f.Code), Scope: publish.FindingScope(f.Scope), Nodes: f.Nodes, GroupIDs: f.Groups,
			Rail: railName(cfg, f.Rail), Check: f.Check, Loss: f.Loss, Since: f.Since, Evidence: evidenceOf(&f), ID: findingID(&f),
			BlocksReports: f.BlocksReports,
		}
		list[i].Acknowledged = acknowledged(list[i].ID)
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
