package daemon

import (
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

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
		fx.findingLog.cleared(fx.log, f)
	}
	for _, f := range change.Appeared {
		fx.records.FindingEvent(publish.EventDegraded, f)
		fx.findingLog.appeared(fx.log, fx.expected, f)
	}
	fx.hooks.Findings(fx.state.KnownFindings().List)
}

// findingClearTime is how long a finding may outlast its announcement without a warning, because the probes need time
// to prove a repair. It equals the duration of the alert RollcallDegraded.
const findingClearTime = 2 * time.Minute

// findingLogger logs findings. A finding that announced work explains is a warning only if it outlasts that work.
type findingLogger struct {
	mu      sync.Mutex
	excused []publish.Finding // excused lists the current findings that have caused no warning.
}

func (l *findingLogger) appeared(log zerolog.Logger, expected expectations, f publish.Finding) {
	if !expected.explainsFinding(&f, time.Now()) {
		logFinding(log.Warn(), &f)
		return
	}
	logFinding(log.Info(), &f)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excused = append(l.excused, f)
}

func (l *findingLogger) cleared(log zerolog.Logger, f publish.Finding) {
	log.Info().Str("event", publish.EventCleared).Stringer("finding", f).Msg("a finding has cleared")
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excused = slices.DeleteFunc(l.excused, func(other publish.Finding) bool { return other.Compare(f) == 0 })
}

// tick warns once about each finding that has outlasted its announcement.
func (l *findingLogger) tick(log zerolog.Logger, expected expectations) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excused = slices.DeleteFunc(l.excused, func(f publish.Finding) bool {
		if expected.explainsFinding(&f, time.Now().Add(-findingClearTime)) {
			return false
		}
		logFinding(log.Warn(), &f)
		return true
	})
}

func logFinding(line *zerolog.Event, f *publish.Finding) {
	line.Str("event", publish.EventDegraded).Stringer("finding", f).Str("evidence", f.Evidence).
		Str("next_check", f.NextCheck).Msg("a part of the cluster is degraded")
}
