package join

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
)

// firstFetchPause is the first pause between requests for a missing roster.
const firstFetchPause = 200 * time.Millisecond

// FetchRoster requests a missing roster from the leader. Because the leader may be gone, it also asks the other
// known daemons in turn.
func (j *Joiner) FetchRoster(n *member.State, version uint64) {
	if n.WaitsUntil(j.fetchAt) {
		return
	}
	j.fetchAt = n.Now.Add(n.RetryPause(firstFetchPause, protocol.PromptRetryInterval, j.Fetches))
	j.Fetches++
	n.WakeAt(j.fetchAt)
	m := protocol.Message{Kind: protocol.MessageFetch, Instance: n.Reg.Instance, Version: version}
	leader := n.AddressAt(n.Reg.Leader())
	n.SendMessage(leader, m)
	if l := j.rosterSources(n); len(l) > 0 {
		if to := l[j.turn%len(l)]; to != leader {
			n.SendMessage(to, m)
		}
		j.turn++
	}
}

// rosterSources lists the daemons that are asked for a roster besides the leader. In a crowded cluster the first
// request goes to the leader alone. If the cluster uses relays, only nodes of the own group are asked, each node
// beginning with another one, because the contacts do not hold the group's roster.
func (j *Joiner) rosterSources(n *member.State) []string {
	switch {
	case j.Fetches == 1 && n.IsCrowded() && n.Now.Since(n.Reg.HeartbeatAt) < n.Reg.SilentAfter():
		return nil
	case !n.Cfg.UsesRelays:
		return j.KnownDaemons(n)
	}
	names := n.Cfg.Allowed
	return n.Cfg.AppendPeer(nil, n.AddressOf(names[(int(n.Reg.Slot)+protocol.Spread(j.Fetches, len(names)))%len(names)]))
}
