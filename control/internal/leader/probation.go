package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/quarantine"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// advanceProbations probes the joining nodes that were removed recently, and returns those whose probation is still in
// progress. A node that fails its probation is dropped from the batch.
func (ad *admitter) advanceProbations(n *member.State) (pending rules.Bitmap) {
	b := &ad.batch
	for s := range b.joiners.All() {
		r := ad.departures.RecentRemovals(n, b.roster.At(s).Name)
		if r == nil || !r.HasFailedProbation() && ad.hasRebooted(b.roster.At(s)) {
			continue
		}
		p := b.probationOf(s)
		if p.Pending && !n.Tally.Heard[s].AnswerAt.Before(p.SentAt) {
			p.Answered++
			p.Pending = false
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
			b.joiners.Clear(s)
		default:
			pending.Set(s)
			if b.holders.Has(s) {
				p.Sent++
				p.SentAt, p.Pending = n.Now, true
				n.SendFrame(rules.Of(s), rules.Frame{Kind: rules.KindProbe, To: s, Ballot: n.Reg.Promised, Round: uint64(n.Now)})
				n.WakeAt(n.Now.Add(every))
			}
		}
	}
	return pending
}

// hasRebooted reports whether a joining node's host has rebooted since the node last had a slot. The reboot then
// explains its removal, so there is no reason to suspect its link.
func (ad *admitter) hasRebooted(joiner *rules.Entry) bool {
	previous := ad.proposer.roster.Named(joiner.Name)
	return previous != nil && rules.OtherBoot(previous.Incarnation, joiner.Incarnation)
}

// probationOf returns the probation of a joining node, and starts one if there is none.
func (b *batch) probationOf(slot uint16) *quarantine.Probation {
	for i := range b.probations {
		if p := &b.probations[i]; p.Slot == slot {
			return p
		}
	}
	b.probations = append(b.probations, quarantine.Probation{Slot: slot})
	return &b.probations[len(b.probations)-1]
}
