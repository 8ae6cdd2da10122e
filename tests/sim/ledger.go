package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/tests/world"
	"rollcall/view"
)

// ledger is the global history that no single node can know. It records every vote, and derives which views were
// decided and when. The checkers that use it are in these files:
//
//   - ledger.go: agreement (G1), order (G2), restarts (G9), and the epochs of clusters with several groups.
//   - check_primary.go: a single primary (G3) and fencing (G4).
//   - check_removals.go: the evidence for removals and their speed (G5 to G7).
//   - check_progress.go: liveness (G8).
//   - check_recovery.go: the time of a recovery, and the numbers that retries use.
//   - check_overlap.go: whether faults overlap.
//   - check_stalls.go: network stalls (G12).
//   - check_bad_links.go: collateral removals (G11).
//   - vms.go: the guarantees for VMs.
type ledger struct {
	w *World
	// rosters holds all rosters by version. A roster determines whose votes count.
	rosters map[uint64]*rules.Roster
	votes   map[proposalKey]*world.Vote
	// proposed holds the member sets that were proposed for each view, under any ballot.
	proposed  map[viewKey][]rules.Bitmap
	decisions map[viewKey]*decision
	// head is the latest decided view of the top level in the latest instance.
	head          *decision
	began         map[world.Life]time.Duration // began holds the time at which each life decided its first view.
	published     map[viewKey]publishedView
	lastInstalled map[int]installed // lastInstalled holds the view that each host installed last.
	removals      []removal
	last          map[groupKey]*decision // last holds the latest decided view of each group.
	epochs        epochs
	returns       returns
}

// groupKey identifies a group at one level of one instance.
type groupKey struct {
	instance uint32
	level    uint8
	group    uint16
}

// groupOf returns the group in which a register takes part.
func groupOf(r *rules.Register) groupKey { return groupKey{r.Instance, r.Level, r.Group} }

// prefix returns the group's name for use at the start of a message. It is empty for group 0 of level 0.
func (k groupKey) prefix() string {
	if k.level == 0 && k.group == 0 {
		return ""
	}
	return fmt.Sprintf("level %d group %d ", k.level, k.group)
}

// proposalKey identifies a proposal. All registers that accept it must hold the same value.
type proposalKey struct {
	groupKey
	ballot rules.Ballot
	seq    uint64
}

// viewKey identifies a decided view.
type viewKey struct {
	groupKey
	generation uint16
	seq        uint64
}

// decision is a decided view and the time at which a quorum had accepted it.
type decision struct {
	previous *decision // the latest decision of the group before this one, or nil
	viewKey
	at       time.Duration
	proposal rules.Proposal
}

type publishedView struct {
	hash    uint64
	host    int
	members []view.Identity
}

// removal is a view change that removed members. Scenarios inspect these.
type removal struct {
	at      time.Duration
	group   uint16
	seq     uint64
	gone    rules.Bitmap
	carried int // carried is the number of heartbeats that carried the proposal until it was decided.
	rounds  int // rounds is the number of rounds that the leader's event reported, or 0 if there was no report.
}

func (l *ledger) start(w *World) {
	*l = ledger{
		w: w, rosters: map[uint64]*rules.Roster{}, votes: map[proposalKey]*world.Vote{}, proposed: map[viewKey][]rules.Bitmap{},
		decisions: map[viewKey]*decision{}, began: map[world.Life]time.Duration{},
		published: map[viewKey]publishedView{}, lastInstalled: map[int]installed{},
		last:    map[groupKey]*decision{},
		returns: returns{removedIn: map[uint64]viewKey{}, leased: map[uint64]bool{}, knew: map[viewKey]viewKey{}},
	}
	l.epochs.start()
}

// addRoster records a roster, so that votes under it can be counted.
func (l *ledger) addRoster(r *rules.Roster) { l.rosters[r.Version()] = r }

// accepted records that a register accepted a proposal. The vote counts only if the proposal's roster lists the
// register's incarnation.
func (l *ledger) accepted(h *host, r *rules.Register) {
	a := &r.Accepted
	key := proposalKey{groupOf(r), a.Ballot, a.Seq}
	v := l.votes[key]
	if v == nil {
		v = &world.Vote{Proposal: *a}
		l.votes[key] = v
		vk := viewKey{key.groupKey, a.Ballot.Generation(), a.Seq}
		l.checkStallRemovals(key.groupKey, a, slices.Contains(l.proposed[vk], a.New))
		l.noteFirstLeader(h, vk)
		l.proposed[vk] = append(l.proposed[vk], a.New)
		l.w.tracef(h.id, "proposal", "%s%v/%d new %s old %s", key.prefix(), a.Ballot, a.Seq, slots(a.New), slots(a.Old))
	}
	if !l.checkOneProposal(h, r, v) {
		return
	}
	if named := l.rosters[a.Roster]; named == nil || named.At(r.Slot) == nil || named.At(r.Slot).Incarnation != r.Incarnation {
		return
	}
	late := r.Level == l.w.Top && l.head != nil && world.Life{Instance: key.instance, Generation: a.Ballot.Generation()}.Before(l.head.life())
	v.Cast(r.Slot, late)
	if v.Decided(quorumAt(r.Level)) {
		l.decide(key.groupKey, v)
	}
}

// quorumAt returns the quorum predicate for groups of a level.
func quorumAt(level uint8) func(have, of rules.Bitmap) bool {
	return func(have, of rules.Bitmap) bool { return rules.Decides(level, have, of) }
}

// decide records and checks a decision.
func (l *ledger) decide(of groupKey, v *world.Vote) {
	p := &v.Proposal
	k := viewKey{of, p.Ballot.Generation(), p.Seq}
	if c := l.decisions[k]; c != nil {
		l.checkOneDecision(c, p)
		return
	}
	c := &decision{viewKey: k, at: l.w.Now, proposal: *p}
	l.decisions[k] = c
	if last := l.last[of]; last == nil || last.before(k) {
		l.last[of], c.previous = c, last
		if l.w.Class == Stalls && k.level == 0 { // No period spans a decision, so each period has one view.
			l.w.reach.record(l.w)
		}
	}
	top := k.level == l.w.Top
	if _, ok := l.began[k.life()]; top && !ok {
		l.began[k.life()] = l.w.Now
	}
	l.checkAnchor(c, v)
	if top && (l.head == nil || l.head.instance < k.instance ||
		l.head.instance == k.instance && l.head.seq < p.Seq && !k.life().Before(l.head.life())) {
		l.head = c
	}
	for i := 0; top && k.level > 0 && i < len(l.w.hosts); i++ {
		l.checkValidity(l.w.hosts[i])
	}
	l.w.Views++
	if gone := l.removedBy(k, p); k.level == 0 && !gone.Empty() {
		l.w.Removals += gone.Len()
		l.removals = append(l.removals, removal{at: l.w.Now, group: k.group, seq: p.Seq, gone: gone, carried: l.w.carried(p)})
	}
	l.w.tracef(-1, "decided", "%sinstance %d seq %d under %v: %s", of.prefix(), k.instance, p.Seq, p.Ballot, slots(p.New))
	if l.w.afterDecision != nil {
		l.w.afterDecision(k.level, *p)
	}
	l.checkFencingOfAll(c)
	l.checkReturns(c)
	l.checkAppointments(c)
	l.checkSeats(c)
}

// removedBy returns the members of the previous view that a proposal lacks. A view that was decided under a higher
// ballot is no predecessor: the proposal then comes from a replaced leader that does not know that view.
func (l *ledger) removedBy(k viewKey, p *rules.Proposal) rules.Bitmap {
	// A leader may skip one sequence number when it changes the anchor.
	for before := k; before.seq+3 > k.seq && before.seq > 0; {
		before.seq--
		if last := l.decisions[before]; last != nil && last.proposal.Ballot <= p.Ballot {
			return last.proposal.New.Minus(p.New)
		}
	}
	return p.Old.Minus(p.New)
}

// replaced reports whether the view assigns the slot of the host's register to another incarnation. A node that was
// removed, or was given a slot but never admitted, may not know this, and its votes do not count. The result is false
// for a view that no host has published.
func (l *ledger) replaced(h *host, c *decision) bool {
	for _, m := range l.published[c.viewKey].members {
		if m.Slot == h.reg.Slot {
			return m.Incarnation != h.reg.Incarnation
		}
	}
	return false
}

// installed records and checks a group view that a node publishes.
func (l *ledger) installed(h *host, v *view.View) {
	k := viewKey{groupKey{v.Instance, 0, v.Group}, v.Generation, v.Epoch}
	l.w.tracef(h.id, "install", "instance %d epoch %d hash %x leader %s members %s", v.Instance, v.Epoch, v.Hash(), v.Leader, names(v.Members))
	l.checkForward(h, k)
	l.lastInstalled[h.id] = installed{k, h.reg.Incarnation}
	l.checkPublished(h, k, v)
}

// observeEvent records an event that a node reports.
func (l *ledger) observeEvent(h *host, e *protocol.Event) {
	switch e.Kind {
	case protocol.EventElected:
		l.w.Elections++ // Elections of all levels count.
	case protocol.EventBug:
		l.w.fail("invariant", "%s: %s", h.name, e.Why)
	case protocol.EventMismatch:
		l.w.fail("G1", "%s: the group state does not match its digest: %s", h.name, e.Why)
	case protocol.EventInstalled:
		if len(e.Evidence) == 0 || e.Level > 0 {
			return
		}
		for i := range l.removals {
			if r := &l.removals[i]; r.group == h.group && r.seq == e.To && r.rounds == 0 {
				r.rounds = e.Rounds
			}
		}
	}
}

// The following functions check agreement (G1): no two nodes install different views under one number.

// checkOneProposal checks that a ballot proposes only one value for a sequence number.
func (l *ledger) checkOneProposal(h *host, r *rules.Register, v *world.Vote) bool {
	a := &r.Accepted
	if !v.Is(*a) {
		l.w.fail("G1", "%v/%d has two proposals: %+v and, at %s, %+v", a.Ballot, a.Seq, v.Proposal, h.name, *a)
		return false
	}
	return true
}

// checkOneDecision checks that a proposal which reaches a quorum matches the earlier decision for its sequence number.
func (l *ledger) checkOneDecision(c *decision, p *rules.Proposal) {
	if c.proposal.New != p.New || c.proposal.Digest != p.Digest {
		l.w.fail("G1", "%sinstance %d seq %d was decided as %s under %v and as %s under %v",
			c.prefix(), c.instance, p.Seq, slots(c.proposal.New), c.proposal.Ballot, slots(p.New), p.Ballot)
	}
}

// checkCommitted checks that the view which a register has committed was really decided.
func (l *ledger) checkCommitted(h *host, r *rules.Register) {
	c := l.decisions[viewKey{groupOf(r), r.Committed.Ballot.Generation(), r.Committed.Seq}]
	if c == nil {
		l.w.fail("G1", "%s committed %sinstance %d seq %d, which is not decided", h.name, groupOf(r).prefix(), r.Instance, r.Committed.Seq)
	} else if c.proposal.New != r.Committed.Members {
		l.w.fail("G1", "%s committed the members %s for %sseq %d, but the decided members are %s",
			h.name, slots(r.Committed.Members), groupOf(r).prefix(), r.Committed.Seq, slots(c.proposal.New))
	}
}

// checkClaimedDecision checks that a reply presents the register's accepted view as decided only if it is. A candidate
// would otherwise skip the vote. If the register's decided view is of the same generation, checkCommitted covers it.
func (l *ledger) checkClaimedDecision(h *host, r *rules.Register, reply *rules.Reply) {
	a := &reply.Accepted
	if g := a.Ballot.Generation(); g != r.Committed.Ballot.Generation() && a.Seq != 0 && reply.Committed >= a.Seq &&
		l.decisions[viewKey{groupOf(r), g, a.Seq}] == nil {
		l.w.fail("G1", "%s reports %sseq %d of generation %d as decided, but it is not", h.name, groupOf(r).prefix(), a.Seq, g)
	}
}

// checkPublished checks that a published view matches the decision and the copies of all other nodes.
func (l *ledger) checkPublished(h *host, k viewKey, v *view.View) {
	hash := v.Hash()
	if c, ok := l.published[k]; !ok {
		l.published[k] = publishedView{hash, h.id, v.Members}
	} else if c.hash != hash {
		l.w.fail("G1", "%s installs %+v with hash %x, but %s installed it with %x: %s",
			h.name, k, hash, l.w.hosts[c.host].name, c.hash, names(v.Members))
	}
	c := l.decisions[k]
	if c == nil {
		l.w.fail("G1", "%s installs %+v, which is not decided", h.name, k)
		return
	}
	var members rules.Bitmap
	for _, m := range v.Members {
		members.Set(m.Slot)
	}
	if members != c.proposal.New {
		l.w.fail("G1", "%s installs %+v with slots %s, but the decided members are %s", h.name, k, slots(members), slots(c.proposal.New))
	}
}

// The following functions check order (G2): a node's view only moves forward.

// installed identifies the view that a host installed last, and the host's incarnation at that time.
type installed struct {
	viewKey
	incarnation uint64
}

// checkForward checks that a host does not install an older group view. There is one exception in clusters with several
// groups. If no node remembers a group's latest generation, the group may continue in an earlier one, and a host with a
// new incarnation may rejoin that. The epochs that applications see must still move forward, which checkEpoch verifies.
func (l *ledger) checkForward(h *host, k viewKey) {
	last, again := l.lastInstalled[h.id]
	if again && k.before(last.viewKey) && (l.w.Top == 0 || last.incarnation == h.reg.Incarnation) {
		l.w.fail("G2", "%s installs %+v after %+v", h.name, k, last)
	}
}

func (k viewKey) before(o viewKey) bool {
	if k.instance != o.instance {
		return k.instance < o.instance
	}
	if k.generation != o.generation {
		return k.generation < o.generation
	}
	return k.seq < o.seq
}

// The following functions check restarts (G9): a host keeps its promises regardless of what happens to its daemon.
// check_removals.go verifies that a stopped or restarted daemon causes no removal.

// mark is a copy of the fields of a register that the checkers compare before and after a change.
type mark struct {
	incarnation uint64
	state       rules.RegisterState
	promised    rules.Ballot
	ballot      rules.Ballot
	seq         uint64
	committed   uint64
	generation  uint16 // generation is the generation of the committed view.
	lease       rules.Time
	upper       rules.Time // upper is the end of the lease from the levels above.
}

func markOf(r *rules.Register) mark {
	return mark{
		r.Incarnation, r.State, r.Promised, r.Accepted.Ballot, r.Accepted.Seq,
		r.Committed.Seq, r.Committed.Ballot.Generation(), r.LeaseUntil, r.UpperUntil,
	}
}

// marks returns the marks of a host's two registers at a level: the one for a group leader, then the one for a voter.
// Level 0 has only the second.
func (h *host) marks(level uint8) (m [2]mark) {
	if level > h.w.Top {
		return m
	}
	m[1] = markOf(h.kernel.Registers[rules.SeatAt(level)])
	if level > 0 {
		m[0] = markOf(h.kernel.Registers[rules.LeaderAt(level)])
	}
	return m
}

// checkChanges checks the changes that a frame or a command made to the registers of a level.
func (h *host) checkChanges(level uint8, before [2]mark) {
	if level > h.w.Top {
		return
	}
	h.checkChangesAt(rules.SeatAt(level), before[1])
	if level > 0 {
		h.checkChangesAt(rules.LeaderAt(level), before[0])
	}
}

func (h *host) checkChangesAt(p rules.Place, before mark) {
	r, l := h.kernel.Registers[p], &h.w.ledger
	h.checkMonotonic(r, before)
	if before.ballot != r.Accepted.Ballot || before.seq != r.Accepted.Seq {
		l.accepted(h, r)
	}
	if before.committed != r.Committed.Seq || before.generation != r.Committed.Ballot.Generation() {
		l.checkCommitted(h, r)
	}
	if p != 0 || before.state == r.State && before.lease == r.LeaseUntil && before.upper == r.UpperUntil {
		return
	}
	l.checkLeaseExtension(h, before)
	h.checkFencing(before)
	if l.w.Top > 0 {
		l.checkValidity(h)
	}
	if min(before.lease, before.upper).Before(h.Clock()) { // The lease had expired and may have just been renewed.
		l.w.vmChecker.CheckOneCopy(h.machines)
	}
}

// checkMonotonic checks that a register has not gone backward, which only a new incarnation may do. As for G2, decided
// views are ordered by generation and then by sequence number.
func (h *host) checkMonotonic(r *rules.Register, before mark) {
	decided := cmp.Or(cmp.Compare(r.Committed.Ballot.Generation(), before.generation), cmp.Compare(r.Committed.Seq, before.committed))
	if r.Promised < before.promised || decided < 0 || r.Accepted.Less(before.ballot, before.seq) {
		h.w.fail("G9", "the register of %s went back from %+v to promised %v, accepted %v/%d, committed %d",
			h.name, before, r.Promised, r.Accepted.Ballot, r.Accepted.Seq, r.Committed.Seq)
	}
}

// checkRecord checks that a founder's new record is not older than the one that it replaces. A closed instance is
// open again only if the founder takes a slot in it, because members that missed the shutdown have continued.
func (h *host) checkRecord(before, after *record.InstanceRecord) {
	if before.Founders.Identity().Contradicts(h.w.administration.identity) {
		return // The record belongs to another cluster.
	}
	reopened := before.Closed && !after.Closed && !h.daemon.recordOfJoin
	if after.Instance < before.Instance ||
		after.Instance == before.Instance && (after.Epoch < before.Epoch || after.Epoch == before.Epoch && reopened) {
		h.w.fail("G9", "the record of %s went back from %+v to %+v", h.name, *before, *after)
	}
}

// The following functions check epochs, the views that the top level of a cluster decides. All
// hosts must install the same view for an epoch (G1), and must not go back (G2). A host must not have a valid view if
// it was removed (G4) or belongs to an earlier life of the cluster (G3).

type epochs struct {
	hashes  map[[2]uint64]uint64 // hashes holds the hash of each view by instance and epoch.
	latest  *view.ClusterView
	members map[uint64]*host // members holds the hosts in the latest epoch by incarnation.
	// removed holds the incarnations that were in an earlier epoch but are not in the latest.
	removed     map[uint64]*host
	liveRemoved map[uint64]int // liveRemoved counts, for each epoch, the removed incarnations that are still running.
}

func (e *epochs) start() {
	*e = epochs{hashes: map[[2]uint64]uint64{}, members: map[uint64]*host{}, removed: map[uint64]*host{}, liveRemoved: map[uint64]int{}}
}

// checkEpoch checks a cluster view v that a host publishes after before. It identifies a view as programs do, by
// instance and epoch and without the generation.
func (l *ledger) checkEpoch(h *host, before, v *view.ClusterView) {
	e := &l.epochs
	l.w.tracef(h.id, "epoch", "%d of instance %d, %d members, led by %s", v.Epoch(), v.Instance, v.Top.Len(), v.Leader)
	if before != nil && (v.Instance < before.Instance || v.Instance == before.Instance && v.Epoch() < before.Epoch()) {
		l.w.fail("G2", "%s goes from epoch %d of instance %d back to %d of %d", h.name, before.Epoch(), before.Instance, v.Epoch(), v.Instance)
	}
	number := [2]uint64{uint64(v.Instance), v.Epoch()}
	if hash, ok := e.hashes[number]; ok && hash != v.Hash() {
		l.w.fail("G1", "%s installs a different view for epoch %d than other hosts did", h.name, v.Epoch())
	}
	e.hashes[number] = v.Hash()
	if l.w.Top == 0 { // The epochs are the group's views, which installed has checked.
		l.countLiveRemoved(before, v)
		return
	}
	k := viewKey{groupKey{v.Instance, v.Top.Level, v.Top.Number}, v.Top.Generation, v.Epoch()}
	if c := l.decisions[k]; c == nil || c.proposal.Digest != v.Hash() {
		l.w.fail("G1", "%s installs epoch %+v, which is not decided", h.name, k)
	}
	if last := e.latest; last == nil || v.Instance > last.Instance || v.Instance == last.Instance && v.Epoch() > last.Epoch() {
		l.checkHoldersKnow(l.decisions[k], v)
		l.advanceEpoch(v)
	}
}

// countLiveRemoved updates liveRemoved in a cluster of one group, in which a host has published v after before.
func (l *ledger) countLiveRemoved(before, v *view.ClusterView) {
	if before == nil {
		return
	}
	count := 0
	for m := range before.Top.All() {
		if h := l.w.hostNamed(m.Name); h.up && h.reg.Incarnation == m.Incarnation && !contains(v, m.Incarnation) {
			count++
		}
	}
	if count > 0 {
		l.epochs.liveRemoved[v.Epoch()] = count
	}
}

// checkHoldersKnow checks that the holder of a group's slot has confirmed no older view than the epoch contains. A
// state reaches an epoch only from the slot's holder, so such a report means that a replaced leader has confirmed it.
// This finds the cause of a G2 violation without the rare changes of root that expose it.
func (l *ledger) checkHoldersKnow(c *decision, v *view.ClusterView) {
	if c == nil {
		return
	}
	for _, g := range v.Top.Below {
		holder := l.rosters[c.proposal.Roster].At(g.Number)
		r := l.w.hostNamed(holder.Name).kernel.Registers[rules.LeaderAt(l.w.Top)]
		if b := &r.Below; r.Incarnation == holder.Incarnation && b.Generation == g.Generation && b.IsBinding() && b.Seq < g.Seq {
			l.w.fail("G2", "epoch %d contains view %d of group %d, but %s has the group's slot and reports view %d",
				v.Epoch(), g.Seq, g.Number, holder.Name, b.Seq)
		}
	}
}

// checkGroupsForward checks that an epoch contains no older view of a group than the previous epoch did. Otherwise a
// removed node would reappear, along with its VMs.
func (l *ledger) checkGroupsForward(last, v *view.ClusterView) {
	if last == nil || last.Instance != v.Instance || last.Top.Generation != v.Top.Generation {
		return
	}
	for _, group := range l.w.Groups {
		before, after := last.Group(group), v.Group(group)
		if before != nil && after != nil && after.Generation == before.Generation && after.Seq < before.Seq {
			l.w.fail("G2", "epoch %d contains view %d of group %d, but epoch %d contained view %d",
				v.Epoch(), after.Seq, group, last.Epoch(), before.Seq)
		}
	}
}

// advanceEpoch records the members of a new latest epoch, and the nodes that it removed.
func (l *ledger) advanceEpoch(v *view.ClusterView) {
	e := &l.epochs
	l.checkGroupsForward(e.latest, v)
	e.latest = v
	l.w.Epochs++
	now := map[uint64]*host{}
	for m := range v.Top.All() {
		now[m.Incarnation] = l.w.hostNamed(m.Name)
		delete(e.removed, m.Incarnation)
	}
	for incarnation, h := range e.members {
		if now[incarnation] == nil {
			e.removed[incarnation] = h
		}
	}
	e.members = now
	for incarnation, h := range e.removed {
		if h.up && h.reg.Incarnation == incarnation {
			e.liveRemoved[v.Epoch()]++
		}
	}
	for _, h := range l.w.hosts {
		l.checkValidity(h)
	}
}

// checkValidity checks that a host does not have a valid view if the latest epoch lacks it or a later life of the
// cluster has begun.
func (l *ledger) checkValidity(h *host) {
	if !h.hasValidView() {
		return
	}
	r, v := h.reg, h.daemon.view
	until := h.clock.When(min(r.LeaseUntil, r.UpperUntil)) - l.w.Now
	if l.epochs.removed[r.Incarnation] == h {
		l.w.fail("G4", "%s is not in epoch %d, but its view is valid for another %v", h.name, l.epochs.latest.Epoch(), until)
	}
	if life := (world.Life{Instance: v.Instance, Generation: v.Top.Generation}); l.head != nil && life.Before(l.head.life()) {
		l.w.fail("G3", "%s has a valid view of %+v for another %v while %+v is active", h.name, life, until, l.head.life())
	}
}
