package admission

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/quarantine"
	"rollcall/control/rules"
)

// advanceProbations probes the joining nodes that were removed recently, and returns those whose probation is still in
// progress. A node that fails its probation is dropped from the batch.
func (l *Admitter) advanceProbations(n *member.State) (pending rules.Bitmap) {
	a := &l.Batch
	for s := a.joiners.First(); s < rules.Slots; s = a.joiners.Next(s + 1) {
		r := l.departures.RecentRemovals(n, a.Roster.At(s).Name)
		if r == nil {
			continue
		}
		p := a.probationOf(s)
		if p.Pending && !n.Tally.Heard[s].AnswerAt.Before(p.SentAt) {
			p.Answered++
			p.Pending, p.LastAnswered = false, p.Sent
		}
		switch every := min(n.Cfg.Interval, quarantine.ProbeInterval); {
		case p.Answered >= quarantine.AnswersNeeded:
			r.Probations = quarantine.ProbationHistory{AskedAt: r.Probations.AskedAt}
		case n.Now.Since(p.SentAt) < every && p.Sent > 0:
			pending.Set(s)
			n.WakeAt(p.SentAt.Add(every))
		case p.Sent-p.Answered > quarantine.Probes-quarantine.AnswersNeeded:
			r.FailProbation(n.Now, p)
			n.Emit(protocol.Event{Kind: protocol.EventProbation, Nodes: []string{r.Name}, Why: r.Probations.Reason})
			a.joiners.Clear(s)
		default:
			pending.Set(s)
			if a.holders.Has(s) {
				p.Sent++
				p.SentAt, p.Pending = n.Now, true
				n.SendFrame(rules.Of(s), rules.Frame{Kind: rules.KindProbe, To: s, Ballot: n.Reg.Promised, Round: uint64(n.Now)})
				n.WakeAt(n.Now.Add(every))
			}
		}
	}
	return pending
}

// probationOf returns the probation of a joining node, and starts one if there is none.
func (a *Batch) probationOf(slot uint16) *quarantine.Probation {
	for i := range a.probations {
		if p := &a.probations[i]; p.Slot == slot {
			return p
		}
	}
	a.probations = append(a.probations, quarantine.Probation{Slot: slot})
	return &a.probations[len(a.probations)-1]
}
