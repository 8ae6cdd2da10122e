package leader

import (
	"fmt"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
)

// delay is the latest reason why an admission took longer than JoinerTimeout. Its zero value means that there is none.
type delay struct {
	why string
	at  rules.Time
}

// WhyDelayed explains why a joining node has not been admitted yet. It returns "" if admissions take their usual time.
// A reason outlives its admission for a moment, because the leader abandons a stuck admission and starts another.
func (ad *admitter) WhyDelayed(n *member.State) string {
	if ad.batch.roster != nil && n.Now.Since(ad.batch.startedAt) >= protocol.JoinerTimeout {
		ad.delay = delay{ad.obstacle(n), n.Now}
	}
	if n.Now.Since(ad.delay.at) > 2*protocol.JoinerTimeout {
		return ""
	}
	return ad.delay.why[:min(len(ad.delay.why), protocol.MaxReasonLength)]
}

// obstacle describes what the current admission waits for, or returns "" if it waits only for the joiners.
func (ad *admitter) obstacle(n *member.State) string {
	b := &ad.batch
	switch {
	case !ad.proposer.decided:
		return "a quorum has yet to vote for the next view"
	case !b.holders.Has(n.Reg.Slot) && n.Record.IsUnsaved():
		return fmt.Sprintf("%s admits no node until its disk has stored the founder's record; check state_dir there", n.Cfg.Self.Name)
	case !ad.enoughHold(n, b.joiners):
		silent := n.NamesOf(rules.Voters(n.Cfg.Level, ad.proposer.view.New).Minus(b.holders))
		return "too few members have confirmed the next roster; check the daemons, and the disks of founders, on " + hostlist.Fold(silent)
	case ad.proposer.awaitsFounders(n, ad.proposer.view.New.Or(b.joiners)):
		return "a majority of founders has yet to store the last view; check the daemons and disks of " + hostlist.Fold(n.FounderQuorums().Names())
	}
	return ""
}
