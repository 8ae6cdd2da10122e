package leader

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// rosterPushes records to which daemons a leader has sent its newest roster. The roster of a full group is large, and a
// daemon that is slow to confirm it only gets slower if more copies arrive.
type rosterPushes struct {
	version uint64
	started rules.Time            // when the admission began, because a later admission may have the same roster
	sent    map[string]rosterPush // by RPC address
}

// rosterPush is the backoff for one receiver.
type rosterPush struct {
	times int
	next  rules.Time // the earliest time of the next copy
}

// The first and the longest pause between two copies of a roster for one receiver in a crowded cluster.
const (
	minResendPause = 2 * protocol.RetryInterval
	maxResendPause = 2 * time.Second
)

// mayPush reports whether a copy of the roster with that version may be sent to an address now, and counts it if so.
func (ad *admitter) mayPush(n *member.State, to string, version uint64) bool {
	if !n.IsCrowded() {
		return true
	}
	p := &ad.pushes
	if p.sent == nil || p.version != version || p.started < ad.batch.startedAt {
		*p = rosterPushes{version: version, started: ad.batch.startedAt, sent: map[string]rosterPush{}}
	}
	last := p.sent[to]
	if last.times > 0 && n.Now.Before(last.next) {
		return false
	}
	p.sent[to] = rosterPush{times: last.times + 1, next: n.Now.Add(n.RetryPause(minResendPause, maxResendPause, last.times))}
	return true
}
