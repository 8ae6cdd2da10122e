package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// answeringMembers returns the other members whose heartbeat replies have announced a protocol version.
func (p *proposer) answeringMembers(n *member.State, t *rules.Tally) (b rules.Bitmap) {
	for s := range p.view.New.All() {
		if s != n.Reg.Slot && t.Heard[s].Answered != 0 {
			b.Set(s)
		}
	}
	return b
}

// LowestVersion returns the lowest protocol version that this daemon or any member is known to have.
func (p *proposer) LowestVersion(n *member.State, t *rules.Tally) rules.Version {
	lowest, members := rules.ProtocolVersion, p.answeringMembers(n, t)
	for s := range members.All() {
		lowest = min(lowest, rules.DaemonVersion(t.Members[s].Health))
	}
	return lowest
}

// MembersBelow returns the names of the members that announce a version below v. The argument read is
// rules.DaemonVersion or rules.GroupVersion.
func (p *proposer) MembersBelow(n *member.State, v rules.Version, read func(health uint16) rules.Version) (names []string) {
	for s := range p.answeringMembers(n, n.Tally).All() {
		if read(n.Tally.Members[s].Health) < v {
			names = append(names, n.NameOf(s))
		}
	}
	return names
}
