package daemon

import (
	"rollcall/view/publish"
)

// reportFindings passes all findings of the cluster to the API, the events, the log and the hooks. It
// does not block. A nil list means that the findings are unknown. Only one goroutine may call it.
func (fx *effectRunner) reportFindings(findings []publish.Finding, omitted int) {
	change := fx.state.SetFindings(findings, omitted)
	if len(change.Appeared)+len(change.Cleared) == 0 {
		return
	}
	fx.instruments.ObserveFindings(change)
	for _, f := range change.Cleared {
		fx.records.FindingEvent(publish.EventCleared, f)
		fx.log.Info().Str("event", publish.EventCleared).Stringer("finding", f).Msg("a finding has cleared")
	}
	for _, f := range change.Appeared {
		fx.records.FindingEvent(publish.EventDegraded, f)
		fx.log.Warn().Str("event", publish.EventDegraded).Stringer("finding", f).Str("evidence", f.Evidence).
			Str("next_check", f.NextCheck).Msg("a part of the cluster is degraded")
	}
	fx.hooks.Findings(fx.state.KnownFindings().List)
}
