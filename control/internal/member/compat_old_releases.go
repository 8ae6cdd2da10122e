package member

import "rollcall/control/rules"

// reportIn returns the report in a member's reply. A release that takes over a register from a newer daemon does not
// know the mark rules.Provisional and would never clear it, so its reports always count.
func reportIn(m *rules.Member) *rules.Report {
	if m.Below.IsBinding() || rules.DaemonVersion(m.Health) > rules.VersionSilent {
		return &m.Below
	}
	unmarked := m.Below
	unmarked.Group = 0
	return &unmarked
}
