package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
	"rollcall/view"
)

// ledger knows everything that no single node can know: who accepted what and when, and so
// what was decided and since when. What follows from that for agreement (G1), order (G2) and restarts (G9) is below.
// Who may go on, and who may trust a view, primary.go looks at (G3 and G4); who is removed, and how fast, accuse.go (G5
// to G7); progress.go has G8.
type ledger struct {
	w        *World
	rosters  map[uint64]*control.Roster // by version: whose votes count
	votes    map[proposalKey]*world.Vote
	proposed map[viewKey][]control.Bitmap // contents proposed, under whatever ballot
	chosen   map[viewKey]*choice
	head     *choice                      // the highest of the highest instance, at the top
	began    map[world.Life]time.Duration // when it decided its first view
	contents map[viewKey]content
	order    map[int]installed // what a host last installed
	removals []removal
	newest   map[groupKey]uint64  // seq that was decided last
	last     map[groupKey]*choice // the latest decided view of each group
	epochs   epochs
}

// groupKey names a group of a level.
type groupKey struct {
	instance uint32
	level    uint8
	group    uint16
}

// groupOf is that in which a register takes part.
func groupOf(r *control.Register) groupKey { return groupKey{r.Instance, r.Level, r.Group} }

// where names the group in what is told; that of a cluster with one group needs no name.
func (k groupKey) where() string {
	if k.level == 0 && k.group == 0 {
		return ""
	}
	return fmt.Sprintf("level %d group %d ", k.level, k.group)
}

// proposalKey names a proposal; its content is the same whoever holds it.
type proposalKey struct {
	groupKey
	ballot control.Ballot
	seq    uint64
}

// viewKey names a decided view.
type viewKey struct {
	groupKey
	generation uint16
	seq        uint64
}

// choice is a decided view and the moment from which it could not be undone.
type choice struct {
	viewKey
	at       time.Duration
	proposal control.Proposal
}

type content struct {
	hash    uint64
	host    int
	members []view.Identity
}

// removal is a view change that took members out, for the tests that count them.
type removal struct {
	at      time.Duration
	group   uint16
	seq     uint64
	gone    control.Bitmap
	carried int // beats that carried it until it was decided
	rounds  int // as the leader's event told; 0: not told
}

func (l *ledger) start(w *World) {
	*l = ledger{
		w: w, rosters: map[uint64]*control.Roster{}, votes: map[proposalKey]*world.Vote{}, proposed: map[viewKey][]control.Bitmap{},
		chosen: map[viewKey]*choice{}, began: map[world.Life]time.Duration{}, contents: map[viewKey]content{}, order: map[int]installed{}, newest: map[groupKey]uint64{},
		last: map[groupKey]*choice{},
	}
	l.epochs.start()
}

// name keeps a roster, by which votes are counted.
func (l *ledger) name(r *control.Roster) { l.rosters[r.Version()] = r }

// accepted counts a vote where it is cast, if the roster of the proposal names this incarnation.
func (l *ledger) accepted(h *host, r *control.Register) {
	a := &r.Accepted
	key := proposalKey{groupOf(r), a.Ballot, a.Seq}
	v := l.votes[key]
	if v == nil {
		v = &world.Vote{Proposal: *a}
		l.votes[key] = v
		vk := viewKey{key.groupKey, a.Ballot.Generation(), a.Seq}
		if !slices.Contains(l.proposed[vk], a.New) {
			l.judgeRemovals(key.groupKey, a)
		}
		l.proposed[vk] = append(l.proposed[vk], a.New)
		l.w.tell(h.id, "proposal", "%s%v/%d new %s old %s", key.where(), a.Ballot, a.Seq, slots(a.New), slots(a.Old))
	}
	if !l.oneProposal(h, r, v) {
		return
	}
	if named := l.rosters[a.Roster]; named == nil || named.At(r.Slot) == nil || named.At(r.Slot).Incarnation != r.Incarnation {
		return
	}
	late := r.Level == l.w.Top && l.head != nil && world.Life{Instance: key.instance, Generation: a.Ballot.Generation()}.Before(l.head.life())
	v.Cast(r.Slot, late)
	if v.Decided(decides(r.Level)) {
		l.choose(key.groupKey, v)
	}
}

// decides is what a quorum is in a group of that level.
func decides(level uint8) func(have, of control.Bitmap) bool {
	return func(have, of control.Bitmap) bool { return control.Decides(level, have, of) }
}

// choose takes note of a decision.
func (l *ledger) choose(of groupKey, v *world.Vote) {
	p := &v.Proposal
	k := viewKey{of, p.Ballot.Generation(), p.Seq}
	if c := l.chosen[k]; c != nil {
		l.oneDecision(c, p)
		return
	}
	c := &choice{viewKey: k, at: l.w.Now, proposal: *p}
	l.chosen[k] = c
	l.newest[of] = max(l.newest[of], k.seq)
	if last := l.last[of]; last == nil || last.before(k) {
		l.last[of] = c
	}
	top := k.level == l.w.Top
	if _, ok := l.began[k.life()]; top && !ok {
		l.began[k.life()] = l.w.Now
	}
	l.follows(c, v)
	if top && (l.head == nil || l.head.instance < k.instance || l.head.instance == k.instance && l.head.seq < p.Seq && !k.life().Before(l.head.life())) {
		l.head = c
	}
	for i := 0; top && k.level > 0 && i < len(l.w.hosts); i++ {
		l.believes(l.w.hosts[i])
	}
	l.w.Views++
	if gone := l.removes(k, p); k.level == 0 && !gone.Empty() {
		l.w.Removals += gone.Len()
		l.removals = append(l.removals, removal{at: l.w.Now, group: k.group, seq: p.Seq, gone: gone, carried: l.w.carried(p)})
	}
	l.w.tell(-1, "decided", "%sinstance %d seq %d under %v: %s", of.where(), k.instance, p.Seq, p.Ballot, slots(p.New))
	if l.w.decided != nil {
		l.w.decided(k.level, *p)
	}
	l.fenceAll(c)
}

// removes are those that a view is without, and the one before it had.
func (l *ledger) removes(k viewKey, p *control.Proposal) control.Bitmap {
	for before := k; before.seq+3 > k.seq && before.seq > 0; { // one may be skipped (leader_anchor.go)
		before.seq--
		if last := l.chosen[before]; last != nil {
			return last.proposal.New.Minus(p.New)
		}
	}
	return p.Old.Minus(p.New)
}

// replaced reports whether the view has somebody else where the host's register has its slot: who was removed, or
// invited and never let in, may not know it, and its votes do not count. A view that nobody has shown replaces nobody.
func (l *ledger) replaced(h *host, c *choice) bool {
	for _, m := range l.contents[c.viewKey].members {
		if m.Slot == h.reg.Slot {
			return m.Incarnation != h.reg.Incarnation
		}
	}
	return false
}

// installed takes note of a view that a node publishes.
func (l *ledger) installed(h *host, v *view.View) {
	k := viewKey{groupKey{v.Instance, 0, v.Group}, v.Generation, v.Epoch}
	l.w.tell(h.id, "install", "instance %d epoch %d hash %x leader %s members %s", v.Instance, v.Epoch, v.Hash(), v.Leader, names(v.Members))
	l.forward(h, k)
	l.order[h.id] = installed{k, h.reg.Incarnation}
	l.sameContent(h, k, v)
}

// happened takes what a node tells of itself.
func (l *ledger) happened(h *host, e *control.Event) {
	switch e.Kind {
	case control.EventElected:
		l.w.Elections++ // of any level
	case control.EventMismatch:
		l.w.fail("G1", "%s: content does not match its digest: %s", h.name, e.Why)
	case control.EventInstalled:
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

// Agreement (G1): nodes never install different content under one number.

// oneProposal looks at a vote: a ballot proposes one thing under one number.
func (l *ledger) oneProposal(h *host, r *control.Register, v *world.Vote) bool {
	a := &r.Accepted
	if !v.Is(*a) {
		l.w.fail("G1", "%v/%d is two proposals: %+v and, at %s, %+v", a.Ballot, a.Seq, v.Proposal, h.name, *a)
		return false
	}
	return true
}

// oneDecision looks at a proposal that has its votes though its number was decided before.
func (l *ledger) oneDecision(c *choice, p *control.Proposal) {
	if c.proposal.New != p.New || c.proposal.Digest != p.Digest {
		l.w.fail("G1", "%sinstance %d seq %d was decided as %s under %v and as %s under %v",
			c.where(), c.instance, p.Seq, slots(c.proposal.New), c.proposal.Ballot, slots(p.New), p.Ballot)
	}
}

// believed looks at what a register takes for decided.
func (l *ledger) believed(h *host, r *control.Register) {
	c := l.chosen[viewKey{groupOf(r), r.Committed.Ballot.Generation(), r.Committed.Seq}]
	if c == nil {
		l.w.fail("G1", "%s takes %sinstance %d seq %d for decided, which it is not", h.name, groupOf(r).where(), r.Instance, r.Committed.Seq)
	} else if c.proposal.New != r.Committed.Members {
		l.w.fail("G1", "%s holds %s for the members of %sseq %d, decided were %s",
			h.name, slots(r.Committed.Members), groupOf(r).where(), r.Committed.Seq, slots(c.proposal.New))
	}
}

// sameContent looks at a view that a node publishes.
func (l *ledger) sameContent(h *host, k viewKey, v *view.View) {
	hash := v.Hash()
	if c, ok := l.contents[k]; !ok {
		l.contents[k] = content{hash, h.id, v.Members}
	} else if c.hash != hash {
		l.w.fail("G1", "%s installs %+v with hash %x, %s installed it with %x: %s",
			h.name, k, hash, l.w.hosts[c.host].name, c.hash, names(v.Members))
	}
	c := l.chosen[k]
	if c == nil {
		l.w.fail("G1", "%s installs %+v, which is not decided", h.name, k)
		return
	}
	var members control.Bitmap
	for _, m := range v.Members {
		members.Set(m.Slot)
	}
	if members != c.proposal.New {
		l.w.fail("G1", "%s installs %+v with slots %s, decided were %s", h.name, k, slots(members), slots(c.proposal.New))
	}
}

// Order (G2): what a node installs only moves forward.

// installed is what a host installed last, and in which of its lives.
type installed struct {
	viewKey
	incarnation uint64
}

// forward looks at the number of a view that a host installs. Below other levels a group may go on in an earlier
// generation when nobody is left who knows the last one, and hosts that were out of it then come back to that. Epochs,
// which are what programs see there, go forward all the same (shown).
func (l *ledger) forward(h *host, k viewKey) {
	last, again := l.order[h.id]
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

// Restart (G9): whatever becomes of the daemon, its host loses no promise. That daemons who stop or
// are restarted remove nobody is looked at where somebody is removed (accuse.go).

// mark is what a register held before something happened to it.
type mark struct {
	incarnation uint64
	state       control.RegisterState
	promised    control.Ballot
	ballot      control.Ballot
	seq         uint64
	committed   uint64
	generation  uint16 // in which that was decided
	lease       control.Time
	upper       control.Time // lease of the levels above
}

func markOf(r *control.Register) mark {
	return mark{r.Incarnation, r.State, r.Promised, r.Accepted.Ballot, r.Accepted.Seq, r.Committed.Seq, r.Committed.Ballot.Generation(), r.LeaseUntil, r.UpperUntil}
}

// marks are those of a host's registers of a level: that of a leader below and that of a seat. Level 0 has the latter.
func (h *host) marks(level uint8) (m [2]mark) {
	if level > h.w.Top {
		return m
	}
	m[1] = markOf(h.kernel.Registers[control.SeatAt(level)])
	if level > 0 {
		m[0] = markOf(h.kernel.Registers[control.LeaderAt(level)])
	}
	return m
}

// changed looks at what a frame or a command did to the registers of a level.
func (h *host) changed(level uint8, was [2]mark) {
	if level > h.w.Top {
		return
	}
	h.changedAt(control.SeatAt(level), was[1])
	if level > 0 {
		h.changedAt(control.LeaderAt(level), was[0])
	}
}

func (h *host) changedAt(p control.Place, was mark) {
	r, l := h.kernel.Registers[p], &h.w.ledger
	h.kept(r, was)
	if was.ballot != r.Accepted.Ballot || was.seq != r.Accepted.Seq {
		l.accepted(h, r)
	}
	if was.committed != r.Committed.Seq || was.generation != r.Committed.Ballot.Generation() {
		l.believed(h, r)
	}
	if p != 0 || was.state == r.State && was.lease == r.LeaseUntil && was.upper == r.UpperUntil {
		return
	}
	l.outlived(h, was)
	h.fence(was)
	if l.w.Top > 0 {
		l.believes(h)
	}
	if min(was.lease, was.upper).Before(h.Clock()) { // else it ran on
		l.w.machines.OneCopy(h.machines)
	}
}

// kept looks whether a register forgot what it promised; only a new incarnation may. Decided views are in the
// order of their generations, and within one of their numbers, as for G2.
func (h *host) kept(r *control.Register, was mark) {
	decided := cmp.Or(cmp.Compare(r.Committed.Ballot.Generation(), was.generation), cmp.Compare(r.Committed.Seq, was.committed))
	if r.Promised < was.promised || decided < 0 || r.Accepted.Less(was.ballot, was.seq) {
		h.w.fail("G9", "the register of %s went back from %+v to promised %v, accepted %v/%d, committed %d",
			h.name, was, r.Promised, r.Accepted.Ballot, r.Accepted.Seq, r.Committed.Seq)
	}
}

// recorded looks at what a founder writes down: it may not know less than before.
func (h *host) recorded(was, is *control.InstanceRecord) {
	if is.Instance < was.Instance || is.Instance == was.Instance && (is.Epoch < was.Epoch || is.Epoch == was.Epoch && was.Closed && !is.Closed) {
		h.w.fail("G9", "the record of %s went back from %+v to %+v", h.name, *was, *is)
	}
}

// Epochs are what hosts of several groups show: the view that the top has decided on. Nobody installs another content
// of one (G1) or goes back (G2), and who is removed, or of an earlier life of the cluster, trusts none (G4, G3).

type epochs struct {
	hashes  map[[2]uint64]uint64 // by instance and epoch
	latest  *view.ClusterView
	members map[uint64]*host // by incarnation: who is in the latest
	removed map[uint64]*host // who was in an earlier one and is not
	leftOut map[uint64]int   // by epoch, how many that run and were members it is without
}

func (e *epochs) start() {
	*e = epochs{hashes: map[[2]uint64]uint64{}, members: map[uint64]*host{}, removed: map[uint64]*host{}, leftOut: map[uint64]int{}}
}

// shown looks at an epoch that a host publishes after another. That of one group is a view of that.
func (l *ledger) shown(h *host, before, v *view.ClusterView) {
	if l.w.Top == 0 {
		return
	}
	e := &l.epochs
	l.w.tell(h.id, "epoch", "%d of instance %d, %d members, led by %s", v.Epoch(), v.Instance, v.Top.Len(), v.Leader)
	if before != nil && (v.Instance < before.Instance || v.Instance == before.Instance && v.Epoch() < before.Epoch()) {
		l.w.fail("G2", "%s goes from epoch %d of instance %d back to %d of %d", h.name, before.Epoch(), before.Instance, v.Epoch(), v.Instance)
	}
	number := [2]uint64{uint64(v.Instance), v.Epoch()} // of whatever generation
	if hash, ok := e.hashes[number]; ok && hash != v.Hash() {
		l.w.fail("G1", "%s installs another epoch %d than others did", h.name, v.Epoch())
	}
	e.hashes[number] = v.Hash()
	k := viewKey{groupKey{v.Instance, v.Top.Level, v.Top.Number}, v.Top.Generation, v.Epoch()}
	if c := l.chosen[k]; c == nil || c.proposal.Digest != v.Hash() {
		l.w.fail("G1", "%s installs epoch %+v, which is not decided", h.name, k)
	}
	if last := e.latest; last == nil || v.Instance > last.Instance || v.Instance == last.Instance && v.Epoch() > last.Epoch() {
		l.next(v)
	}
}

// groupsGoForward looks whether an epoch has an earlier view of a group than the one before: who was removed would be
// back, with its machines.
func (l *ledger) groupsGoForward(last, v *view.ClusterView) {
	if last == nil || last.Instance != v.Instance || last.Top.Generation != v.Top.Generation {
		return
	}
	for _, group := range l.w.Groups {
		if was, is := last.Group(group), v.Group(group); was != nil && is != nil && is.Generation == was.Generation && is.Seq < was.Seq {
			l.w.fail("G2", "epoch %d has view %d of group %d, and epoch %d had view %d", v.Epoch(), is.Seq, group, last.Epoch(), was.Seq)
		}
	}
}

// next takes note of who is in the latest epoch, and who is no more.
func (l *ledger) next(v *view.ClusterView) {
	e := &l.epochs
	l.groupsGoForward(e.latest, v)
	e.latest = v
	l.w.Epochs++
	now := map[uint64]*host{}
	for m := range v.Top.All() {
		now[m.Incarnation] = l.w.named(m.Name)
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
			e.leftOut[v.Epoch()]++
		}
	}
	for _, h := range l.w.hosts {
		l.believes(h)
	}
}

// believes looks whether a host trusts its view though the latest epoch is without it, or a later life of the cluster
// has begun.
func (l *ledger) believes(h *host) {
	if !h.trusts() {
		return
	}
	r, v := h.reg, h.daemon.view
	until := h.clock.When(min(r.LeaseUntil, r.UpperUntil)) - l.w.Now
	if l.epochs.removed[r.Incarnation] == h && !h.farewell {
		l.w.fail("G4", "%s is not in epoch %d, and trusts its view for another %v", h.name, l.epochs.latest.Epoch(), until)
	}
	if is := (world.Life{Instance: v.Instance, Generation: v.Top.Generation}); l.head != nil && is.Before(l.head.life()) {
		l.w.fail("G3", "%s trusts a view of %+v for another %v while %+v lives", h.name, is, until, l.head.life())
	}
}
