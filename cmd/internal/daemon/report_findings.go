package daemon

import (
	"rollcall/view/publish"
)

// reportFindings passes the complete list of the cluster's findings to the API, the events, the log and the hooks. It
// does not block. Only one goroutine may call it, and only after this daemon has received the findings.
func (fx *effectRunner) reportFindings(findings []publish.Finding) {
	change := fx.state.SetFindings(findings)
	for _, f := range change.Cleared {
		fx.findingEvent(publish.EventCleared, f)
		fx.log.Info().Str("event", publish.EventCleared).Stringer("finding", f).Msg("a finding has cleared")
	}
	for _, f := range change.Appeared {
		fx.findingEvent(publish.EventDegraded, f)
		fx.log.Warn().Str("event", publish.EventDegraded).Stringer("finding", f).Str("evidence", f.Evidence).
			Str("next_check", f.NextCheck).Msg("a part of the cluster is degraded")
	}
}

func (fx *effectRunner) findingEvent(kind string, f publish.Finding) {
	fx.records.FindingEvent(kind, f)
}
