package control

import (
	"fmt"

	"rollcall/view/hostlist"
)

// delay is the latest reason why an admission took longer than admitPatience. Its zero value means that there is none.
type delay struct {
	why string
	at  Time
}

// whyDelayed tells a node that asks to join why it has not been admitted yet. It returns "" if admissions take their
// usual time. A reason outlives its admission for a moment, because the leader abandons a stuck admission and starts
// another.
func (l *admitter) whyDelayed(n *member) string {
	if l.adm.roster != nil && n.now.Since(l.adm.started) >= admitPatience {
		l.delay = delay{l.obstacle(n), n.now}
	}
	if n.now.Since(l.delay.at) > 2*admitPatience {
		return ""
	}
	return l.delay.why[:min(len(l.delay.why), wordsMax)]
}

// obstacle describes what the current admission waits for, or returns "" if it waits only for the joiners.
func (l *admitter) obstacle(n *member) string {
	a := &l.adm
	switch {
	case !l.decided:
		return "a quorum has yet to vote for the next view"
	case !a.holders.Has(n.reg.Slot) && n.record.unsaved(n):
		return fmt.Sprintf("%s admits no node until its disk has stored the founder's record; check state_dir there", n.cfg.Self.Name)
	case !l.enoughHold(n, a.joiners):
		silent := n.names(Voters(n.cfg.Level, l.view.New).Minus(a.holders))
		return "too few members have confirmed the next roster; check the daemons, and the disks of founders, on " + hostlist.Fold(silent)
	case l.awaitsFounders(n, l.view.New.Or(a.joiners)):
		return "a majority of founders has yet to store the last view; check the daemons and disks of " + hostlist.Fold(n.cfg.Founders)
	}
	return ""
}
