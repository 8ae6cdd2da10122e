package degraded

import (
	"slices"
	"time"

	"rollcall/view"
)

// Reports, summaries and the verdict are soft state. Each is sent in full when it changes, once more in case that
// message was lost, and then regularly. The receiver forgets it if the repetitions stop. An empty version is
// repeated only while the receiver may still keep an earlier one. host.go makes an exception for failed checks.
const (
	changeGap   = time.Second       // changeGap is the shortest time between two versions.
	repeatAfter = 5 * time.Second   // repeatAfter is the time until the first repetition.
	refreshGap  = 30 * time.Second  // refreshGap is the time between further repetitions.
	messageLife = 100 * time.Second // messageLife is the time for which a receiver keeps the last version.
	// copies is how often each message between a leader and the root is sent, one changeGap apart. These messages are
	// few, each matters to a whole group, and they must cross the paths whose faults they report. One dead path of four
	// loses almost half of them.
	copies = 5
	// takeoverDelay is how long a new leader or root waits for the reports before it replaces the previous one's result.
	takeoverDelay = repeatAfter + 2*changeGap
	// gapPerFinding slows down the changes of a long verdict, which every node must receive.
	gapPerFinding = 100 * time.Millisecond
	// helloPeers is the number of nodes that a restarted root asks for the verdict, both in its group and outside it.
	helloPeers = 3
	// waitingMax is the number of nodes whose hello waits for an answer.
	waitingMax = 1024
)

// schedule decides when one kind of soft state is sent.
type schedule struct {
	changed   bool      // changed is true if the receiver lacks the current version.
	repeat    bool      // repeat is true if the first repetition is outstanding.
	sent      time.Time // sent is the time of the last message.
	notBefore time.Time
	expires   time.Time // expires is the time at which the receiver forgets the last version that was not empty.
}

// next returns the time of the next message. The result is false if none is needed.
func (s *schedule) next(empty bool) (time.Time, bool) {
	at := s.sent.Add(refreshGap)
	if s.changed {
		at = s.sent
	} else if s.repeat {
		at = s.sent.Add(repeatAfter)
	}
	if at.Before(s.notBefore) {
		at = s.notBefore
	}
	return at, s.changed || s.repeat || !empty || at.Before(s.expires)
}

// isDue reports whether a message must be sent now, and if so records it as sent. It also requests the next wake-up.
func (m *Machine) isDue(s *schedule, empty bool, gap time.Duration) bool {
	at, needed := s.next(empty)
	due := needed && !m.now.Before(at)
	if due {
		*s = schedule{repeat: s.changed, sent: m.now, notBefore: m.now.Add(gap), expires: s.expires}
		if !empty {
			s.expires = m.now.Add(messageLife)
		}
		at, needed = s.next(empty)
	}
	if needed {
		m.wakeAt(at)
	}
	return due
}

// outbox contains the last message between a leader and the root until all its copies are sent.
type outbox struct {
	message *Message
	left    int
	next    time.Time
}

// nextCopy returns the message if a copy of it is due, and otherwise nil. It also requests the next wake-up.
func (m *Machine) nextCopy(o *outbox) (msg *Message) {
	if o.left > 0 && !m.now.Before(o.next) {
		msg, o.left, o.next = o.message, o.left-1, m.now.Add(changeGap)
	}
	if o.left > 0 {
		m.wakeAt(o.next)
	}
	return msg
}

// received is the last message of one author.
type received struct {
	*Message
	at time.Time
}

// inbox contains the last report or appeal of each node, or the last summary of each group.
type inbox struct {
	entries []received
	changed bool
}

// put stores a message in place of the entry that satisfies replaces, unless that entry is a later one of its author.
// It reports whether it has stored the message.
func (b *inbox) put(r received, replaces func(received) bool) bool {
	i := slices.IndexFunc(b.entries, replaces)
	if i < 0 {
		b.entries = append(b.entries, r)
	} else if old := b.entries[i]; old.From != r.From || old.Seq < r.Seq {
		b.entries[i] = r
	} else {
		return false
	}
	b.changed = true
	return true
}

// keepUntil postpones the expiry of the entries that would expire before the given time.
func (b *inbox) keepUntil(until time.Time) {
	at := until.Add(-messageLife)
	for i := range b.entries {
		if b.entries[i].at.Before(at) {
			b.entries[i].at = at
		}
	}
}

// prune drops the entries that have expired or do not satisfy keep.
func (b *inbox) prune(now time.Time, keep func(received) bool) {
	b.entries = slices.DeleteFunc(b.entries, func(r received) bool { return now.Sub(r.at) > messageLife || !keep(r) })
	b.changed = true
}

func (m *Machine) newMessage(msg Message) *Message {
	// The clock makes the numbers of a restarted daemon continue after those of its predecessor.
	m.seq = max(m.seq+1, m.now.UnixNano())
	msg.From, msg.Group, msg.Seq = m.config.Self, m.roster.self.Group, m.seq
	return &msg
}

// send sends a message. If the path to the receiver seems to be cut, a copy goes through a third node.
func (m *Machine) send(to view.Identity, msg *Message) {
	if to.Name == m.config.Self {
		m.receive(msg)
		return
	}
	m.out.Sends = append(m.out.Sends, Send{To: to.Name, Message: msg})
	if !m.isCutFrom(to) {
		return
	}
	r := &m.roster
	via, ok := m.pick(r.farPeers(), func(p view.Identity) bool { return to.Group != r.self.Group && p.Group != to.Group })
	if !ok {
		via, ok = m.pick(r.own.Members, func(p view.Identity) bool { return p != to })
	}
	if !ok {
		via, ok = m.pick(r.farPeers(), func(p view.Identity) bool { return p != to })
	}
	if ok {
		relayed := *msg
		relayed.RelayTo = to.Name
		m.out.Sends = append(m.out.Sends, Send{To: via.Name, Message: &relayed})
	}
}

// sendByName sends a message to a node of any group, if that node is in the view.
func (m *Machine) sendByName(name string, msg *Message) {
	to, ok := m.roster.member(m.roster.self.Group, name)
	if !ok {
		to, ok = m.roster.search(name)
	}
	if ok {
		m.send(to, msg)
	}
}

// forward passes on a relayed message. Unlike send, it makes no copy for a third node, because that copy could
// circulate without end.
func (m *Machine) forward(name string, msg *Message) {
	forwarded := *msg
	if forwarded.RelayTo = ""; name == m.config.Self {
		m.receive(&forwarded)
	} else if _, ok := m.roster.search(name); ok {
		m.out.Sends = append(m.out.Sends, Send{To: name, Message: &forwarded})
	}
}

// isCutFrom reports whether this node knows of heavy loss that is specific to its path to peer.
func (m *Machine) isCutFrom(peer view.Identity) bool {
	const heavy = 0.5
	self := m.roster.self
	isCut := func(c claim) bool {
		return c.Loss > heavy && (c.Extent == extentGroup || c.Extent == extentPeer && c.Node == self.Name) && c.covers(c.Rail, self, peer)
	}
	return slices.ContainsFunc(m.trials, func(t *trial) bool { return t.peer == peer && t.loss() > heavy }) ||
		slices.ContainsFunc(m.held, func(h *heldClaim) bool { return isCut(h.claim) }) || slices.ContainsFunc(m.summary.Claims, isCut) ||
		slices.ContainsFunc(m.verdict.Findings, func(f Finding) bool {
			return (f.isPath() || f.Detail == scatterDetail) && f.Loss > heavy && f.covers(f.Rail, self, peer)
		})
}

// receive handles a message. It ignores the messages of nodes that are not in the view.
func (m *Machine) receive(msg *Message) {
	r := &m.roster
	from, isMember := r.member(msg.Group, msg.From)
	switch {
	case r.own == nil:
	case msg.Kind == kindVerdict && msg.RelayTo == "":
		m.receiveVerdict(msg) // The answer to a hello may be the verdict of a root that has left.
	case !isMember:
	case msg.Kind == kindAppeal:
		m.receiveAppeal(msg)
	case msg.RelayTo != "":
		m.forward(msg.RelayTo, msg)
	case msg.Kind == kindHello:
		if len(m.waiting) < waitingMax && !slices.Contains(m.waiting, from) {
			m.waiting = append(m.waiting, from)
		}
	case msg.Kind == kindAsk:
		if m.needsTrial(msg.Rail, from) {
			m.suspect(suspicion{rail: msg.Rail, peer: from, asked: true})
		}
	case msg.Kind == kindReport:
		if from.Group == r.self.Group && len(msg.Claims) <= heldMax+HostFaultsMax &&
			!slices.ContainsFunc(msg.Claims, func(c claim) bool { return c.Node != msg.From || c.Count != 1 }) {
			m.reports.put(received{msg, m.now}, func(old received) bool { return old.From == msg.From })
		}
	case msg.Kind == kindSummary:
		m.summaries.put(received{msg, m.now}, func(old received) bool { return old.Group == msg.Group })
	case msg.Kind == kindSpread:
		passed := *msg
		passed.Kind = kindVerdict
		if m.receiveVerdict(&passed) {
			for _, member := range r.own.Members {
				m.send(member, &passed)
			}
		}
	}
}

// receiveVerdict installs a verdict unless this node knows a later one. A former root's verdict counts until the
// current root has sent one, because a root that names itself hands over while its verdict is under way. Sequence
// numbers are compared only for messageLife, because they start lower if the root restarts with its clock set back.
func (m *Machine) receiveVerdict(msg *Message) bool {
	switch last := m.heard; {
	case last.Message == nil:
	case m.isBlocker(msg.From): // A root that hears no report would withdraw every finding.
		return false
	case msg.From == last.From && msg.Seq <= last.Seq && m.now.Sub(last.at) <= messageLife:
		return false
	case msg.From != last.From && msg.From != m.roster.Root:
		return false
	}
	m.out.Changed = m.out.Changed || !m.hasVerdict() || !isIdentical(&m.verdict, &msg.Verdict)
	m.heard, m.verdict, m.doubts = received{msg, m.now}, msg.Verdict, 0
	return true
}

// expireVerdict forgets findings that the root no longer repeats.
func (m *Machine) expireVerdict() {
	if len(m.verdict.Findings) > 0 && m.now.Sub(m.heard.at) > messageLife && len(m.blockers) == 0 {
		m.forgetVerdict()
	}
}

func (m *Machine) forgetVerdict() {
	m.heard, m.verdict, m.hello, m.out.Changed = received{}, Verdict{}, schedule{changed: true}, true
}

// askForVerdict sends hellos while this node does not know the verdict. Without them, a node could not distinguish a
// healthy cluster from a verdict that it has missed. A root asks any other node, because it must withdraw the findings
// of its predecessor. A restarted root asks several, because the verdict may be the only record of a failed check.
func (m *Machine) askForVerdict() {
	r := &m.roster
	if m.hasVerdict() || r.leader() == "" || !m.isDue(&m.hello, false, changeGap) {
		return
	}
	hello := m.newMessage(Message{Kind: kindHello})
	if r.isRoot() && m.config.Resumed {
		for _, peers := range [][]view.Identity{r.own.Members, r.farPeers()} {
			for _, to := range sample(&m.random, slices.Clone(peers), helloPeers) {
				m.send(to, hello)
			}
		}
	} else if r.isRoot() {
		if to, ok := m.pick(slices.Concat(r.own.Members, r.farPeers()), anyNode); ok {
			m.send(to, hello)
		}
	} else if r.isLeader() {
		m.sendByName(r.Root, hello)
	} else {
		m.sendByName(r.leader(), hello)
	}
}

// answerHellos passes on the verdict. Findings must be recent, because the receiver keeps them for a full messageLife.
func (m *Machine) answerHellos() {
	if m.hasVerdict() && (len(m.verdict.Findings) == 0 || m.now.Sub(m.heard.at) < refreshGap+repeatAfter) {
		for _, node := range m.waiting {
			m.send(node, m.heard.Message)
		}
		m.waiting = nil
	}
}

func anyNode(view.Identity) bool { return true }

// sendReport sends this node's claims to its leader.
func (m *Machine) sendReport() {
	if m.isHostPending && !m.hasVerdict() { // The report could withdraw a failure that the previous daemon reported.
		return
	}
	// Only a report clears a lasting finding, so even an empty one is repeated until the finding is gone. A restarted
	// daemon that receives no verdict must assume that such a finding exists.
	mayBeListed := m.verdict.hasLasting(m.config.Self) || m.config.Resumed && !m.hasVerdict()
	isEmpty := !m.hasClaims() && (m.inheritsReport || !mayBeListed)
	if leader := m.roster.leader(); leader != "" && m.isDue(&m.report, isEmpty, changeGap) {
		m.sendByName(leader, m.newMessage(Message{Kind: kindReport, Claims: m.ownClaims(), NoTCP: m.accused}))
	}
}

// sendSummary sends the group's claims to the root.
func (m *Machine) sendSummary() {
	if m.reports.changed && m.isAllowed(m.summarySchedule.notBefore) {
		claims := m.unstableClaims()
		for _, peer := range m.confirmedWithoutTCP(&m.reports) {
			claims = append(claims, noTCPClaim(peer))
		}
		for _, r := range m.reports.entries {
			claims = append(claims, r.Claims...)
		}
		summary, omitted := summarize(claims, len(m.roster.own.Members), func(c claim) bool {
			return m.verdict.predatesShared(hostFinding(c.Node, c.Check), m.now, m.config.CheckPeriod)
		})
		m.summarySchedule.changed = m.summarySchedule.changed || !slices.EqualFunc(summary, m.summary.Claims, isSameClaim)
		m.summary, m.reports.changed = Message{Kind: kindSummary, Claims: summary, Verdict: Verdict{Omitted: omitted}}, false
	}
	isEmpty := len(m.summary.Claims) == 0 && !m.verdict.hasLastingIn(m.roster.own)
	if m.roster.Root != "" && m.isDue(&m.summarySchedule, isEmpty, changeGap) {
		m.summaryOutbox = outbox{message: m.newMessage(m.summary), left: copies}
	}
	if msg := m.nextCopy(&m.summaryOutbox); msg != nil {
		m.sendByName(m.roster.Root, msg)
	}
}

// sendVerdict judges the summaries, and sends the verdict to every group.
func (m *Machine) sendVerdict() {
	if m.summaries.changed && m.isAllowed(m.nextJudgment) {
		var summaries []*Message
		for _, s := range m.summaries.entries {
			if m.roster.group(s.Group) != nil {
				summaries = append(summaries, s.Message)
			}
		}
		if !m.hasJudged {
			m.judge = judge{began: m.now, checkPeriod: m.config.CheckPeriod, blockedAt: map[uint16]time.Time{}}
			m.decided, m.hasJudged = m.verdict, true // A new root continues the verdict of its predecessor.
			if len(m.verdict.Findings) > 0 {
				m.verdictSchedule.expires = m.now.Add(messageLife)
			}
		}
		m.judge.noteAppeals(m.now, &m.roster, m.appeals.entries, summaries, &m.decided)
		m.decided = m.judge.decide(m.now, &m.roster, append(summaries, m.appealSummary()), &m.decided)
		m.verdictSchedule.changed = m.verdictSchedule.changed ||
			!slices.EqualFunc(m.decided.Findings, m.verdict.Findings, func(a, b Finding) bool { return Compare(a, b) == 0 })
		if !m.hasVerdict() && len(m.decided.Findings) == 0 {
			m.receiveVerdict(m.newMessage(Message{Kind: kindVerdict}))
			// Other nodes may still show findings of which this root has not heard. It withdraws them once every leader
			// has had to repeat its summary.
			m.verdictSchedule.sent, m.verdictSchedule.expires = m.now, m.now.Add(refreshGap+repeatAfter)
		}
		m.nextJudgment = m.now.Add(changeGap)
		if m.summaries.changed = m.judge.isWaiting(m.now); m.summaries.changed {
			m.wakeAt(m.nextJudgment)
		}
	}
	findings := len(m.decided.Findings)
	if m.hasJudged && m.isDue(&m.verdictSchedule, findings+len(m.appeals.entries) == 0, changeGap+time.Duration(findings)*gapPerFinding) {
		m.verdictOutbox = outbox{message: m.newMessage(Message{Kind: kindSpread, Verdict: m.decided}), left: copies}
	}
	if msg := m.nextCopy(&m.verdictOutbox); msg != nil {
		m.sendToGroups(msg)
	}
}

// sendToGroups sends a message to the leader of each group, or to any member if the leader is not known.
func (m *Machine) sendToGroups(msg *Message) {
	for _, g := range m.roster.Groups {
		to, ok := m.roster.member(g.Number, g.Leader)
		if g.Number == m.roster.self.Group {
			to, ok = m.roster.self, true
		} else if !ok {
			to, ok = m.pick(g.Members, anyNode)
		}
		if ok {
			m.send(to, msg)
		}
	}
}

// isAllowed reports whether the given time has come. If not, it requests a wake-up for that time.
func (m *Machine) isAllowed(at time.Time) bool {
	if m.now.Before(at) {
		m.wakeAt(at)
		return false
	}
	return true
}
