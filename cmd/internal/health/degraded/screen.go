package degraded

import (
	"slices"
	"time"

	"rollcall/view"
)

const (
	ScreenInterval = 5 * time.Second // ScreenInterval is the time between two screens, and between wake-ups at rest.
	ScreenPings    = 32              // ScreenPings is the number of pings per rail in a screen.
)

// screen pings the next peers in rotation. Its cost does not depend on the size of the cluster.
func (m *Machine) screen() {
	r := &m.roster
	if r.own == nil || m.config.Rails == 0 {
		return
	}
	members, far := r.nearPeers(), r.farPeers()
	if len(members) == 0 && len(far) == 0 {
		return
	}
	near := nearShare(len(r.own.Members), len(far))
	// The rotation continues after the slot at which it stopped, even if members have joined or left.
	distance := func(p *view.Identity) uint16 { return p.Slot - r.self.Slot }
	first := max(slices.IndexFunc(members, func(p *view.Identity) bool { return distance(p) > m.screenedUpTo }), 0)
	peers := make([]*view.Identity, ScreenPings)
	for i := range peers {
		if i < near {
			peers[i] = members[(first+i)%len(members)]
			if m.screenedUpTo = distance(peers[i]); r.isLeader() { // Its datagrams would contact the member anyway.
				m.contacts.add(*peers[i])
			}
		} else {
			peers[i] = &far[(m.screens*(ScreenPings-near)+i)%len(far)]
		}
	}
	peers = m.admitAll(peers)
	probes := make([]probe, 0, len(peers)*m.config.Rails)
	for rail := range m.config.Rails {
		for _, peer := range peers {
			probes = append(probes, probe{peer: peer, rail: uint8(rail), full: true})
		}
	}
	m.screens++
	m.transmit(nil, probes)
}

// nearShare returns how many pings of a screen stay within the group. Every pair of members is covered in six screens.
func nearShare(members, far int) int {
	switch {
	case members == 1:
		return 0
	case far == 0:
		return ScreenPings
	case members > 128:
		return ScreenPings * 3 / 4
	}
	return ScreenPings / 2
}

// evaluateScreen selects at most one suspect per rail. A sentinel also suspects the paths that a wide finding covers,
// because the finding lasts only as long as the sentinels confirm it.
func (m *Machine) evaluateScreen(probes []probe) {
	m.reception.lastScreen = probes
	var chosen [RailsMax]*probe
	var candidates, lost [RailsMax]int
	confirms := len(m.verdict.Findings) > 0 && m.isSentinel()
	for i := range probes {
		p := &probes[i]
		if p.outcome != Lost && !(confirms && p.outcome == Answered && m.isUnderWideFinding(int(p.rail), *p.peer)) {
			continue
		}
		if p.outcome == Lost {
			lost[p.rail]++
		}
		if m.needsTrial(int(p.rail), *p.peer) {
			if candidates[p.rail]++; m.random.below(candidates[p.rail]) == 0 {
				chosen[p.rail] = p
			}
		}
	}
	waits := m.mayHaveOverflowed(probes)
	for _, p := range chosen {
		if p == nil {
			continue
		}
		if m.phase.noteLoss(); !waits {
			// The loss that selected the suspect says nothing about the rate.
			m.suspect(suspicion{rail: int(p.rail), peer: *p.peer, expected: float64(max(lost[p.rail]-1, 0)) / ScreenPings})
		}
	}
}
