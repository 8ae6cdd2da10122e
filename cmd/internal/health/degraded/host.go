package degraded

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"rollcall/view"
)

// A failed host check clears only when it passes again or is removed, or when its node leaves the view (D4). The rules
// in this file carry a finding through the times in which nothing is known about the check. If a member's report is
// missing, its leader repeats the member's lasting findings. If a group's summary is missing, the root does the same.
// A healthy node normally sends nothing, so both authors repeat even an empty message while such a finding is listed.

func hostFinding(node, check string) Finding {
	return Finding{Symptom: Symptom{Rail: NoRail, Check: check}, Scope: ScopeNode, Nodes: []string{node}}
}

// failedChecks returns the findings of v about the host checks of a node, as claims of that node.
func (v *Verdict) failedChecks(node string) (claims []claim) {
	for _, f := range v.Findings {
		if f.Degrades(node) && f.Check != "" && f.Code != CodeNoTCP {
			claims = append(claims, claim{Symptom: f.Symptom, Extent: extentHost, Node: node, Count: 1})
		}
	}
	return claims
}

// hasLasting reports whether v contains a lasting finding about the node.
func (v *Verdict) hasLasting(node string) bool {
	return slices.ContainsFunc(v.Findings, func(f Finding) bool { return f.Lasting && f.Degrades(node) })
}

// hasLastingIn reports whether v contains a lasting finding about the group or about one of its members.
func (v *Verdict) hasLastingIn(g *Group) bool {
	return slices.ContainsFunc(v.Findings, func(f Finding) bool {
		isBlamed := func(n view.Identity) bool { return f.Degrades(n.Name) }
		return f.Lasting && (slices.Contains(f.Groups, g.Number) || slices.ContainsFunc(g.Members, isBlamed))
	})
}

// updateHostClaims derives the claims about this host from its checks. While some checks have no result yet, the node
// also repeats the findings from before its daemon started.
func (m *Machine) updateHostClaims() {
	var claims []claim
	for _, f := range m.faults {
		s := Symptom{Code: Code(toText(string(f.Code))), Rail: NoRail, Check: toText(f.Check), Detail: toText(f.Detail), Lasting: true}
		if s.isValid() {
			claims = append(claims, claim{Symptom: s, Extent: extentHost, Node: m.config.Self, Count: 1})
		}
	}
	if m.isHostPending {
		for _, old := range m.verdict.failedChecks(m.config.Self) {
			if !slices.ContainsFunc(claims, func(c claim) bool { return c.Check == old.Check }) {
				claims = append(claims, old)
			}
		}
	}
	claims = claims[:min(len(claims), HostFaultsMax)]
	m.report.changed = m.report.changed || !slices.EqualFunc(m.host, claims, isSameClaim)
	m.host = claims
}

// renewMissingReports repeats the failed checks of the members whose reports are missing. A finding that is not lasting
// is repeated only while the member's daemon does not run. Only a leader calls it.
func (m *Machine) renewMissingReports() {
	for _, member := range m.roster.own.Members {
		if !m.verdict.hasLasting(member.Name) && !slices.Contains(m.stale, member.Slot) {
			continue
		}
		isTheirs := func(r received) bool { return r.From == member.Name }
		if claims := m.verdict.failedChecks(member.Name); len(claims) > 0 && !slices.ContainsFunc(m.reports.entries, isTheirs) {
			m.reports.put(received{&Message{From: member.Name, Claims: claims}, m.now}, isTheirs)
		}
	}
}

// resetRejoinedReports stores an empty report for each member that has rejoined while the verdict lists its check.
// Otherwise the leader would repeat a finding of the previous incarnation.
func (m *Machine) resetRejoinedReports() {
	if m.roster.own == nil {
		return
	}
	for _, member := range m.roster.own.Members {
		if m.verdict.hasLasting(member.Name) && !slices.Contains(m.lastMembers, member) {
			m.reports.entries = slices.DeleteFunc(m.reports.entries, func(r received) bool { return r.From == member.Name })
			m.reports.entries = append(m.reports.entries, received{&Message{From: member.Name}, m.now})
		}
	}
	m.lastMembers = m.roster.own.Members
}

// isSameFailure reports whether two failures of a check have the same message, apart from its numbers.
func isSameFailure(a, b Symptom) bool {
	return slices.Equal(strings.FieldsFunc(a.Detail, unicode.IsDigit), strings.FieldsFunc(b.Detail, unicode.IsDigit))
}

// predatesShared reports whether a node was named for a check so long before the check failed widely that the node must
// have a fault of its own. The nodes notice a shared fault within one period of each other.
func (v *Verdict) predatesShared(own Finding, now time.Time, period time.Duration) bool {
	named := v.find(own)
	for _, f := range v.Findings {
		if f.isWide() && f.Rail == NoRail && f.Check == own.Check && f.Since.Before(now) {
			now = f.Since
		}
	}
	return named != nil && now.Sub(named.Since) > period+refreshGap
}
