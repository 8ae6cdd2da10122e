package explore

import (
	"cmp"
	"fmt"
	"slices"
	"unsafe"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/explore/memory"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
	"rollcall/view"
)

// ledger is the global history that no single host can know. It records every vote at every level, and derives which
// views were decided. It has its own implementation of quorums, so that it detects mistakes in that of package control.
type ledger struct {
	proposals        []proposal
	decided          []decision
	appointed        []appointment
	generationStarts []generationStart
	groups           []published // groups holds the published group views if there are several groups.
	epochs           []published
	latest           *view.ClusterView // latest is the highest epoch that any host has published.
	top              uint8
	vmRecord         vms.Record
	newest           world.Life // newest is the latest life of the cluster that has decided an epoch.
	only             string     // only restricts the checks to one guarantee. If it is empty, all are checked.
	violation        error

	localDisks bool // localDisks means that VMs have local disks and a grace period that never ends.
}

// proposal is a view that some register has accepted, with the votes for it.
type proposal struct {
	viewID
	world.Vote
}

// decision is a view that a quorum has accepted.
type decision struct {
	viewID
	members rules.Bitmap
	digest  uint64
}

// appointment is a decision of the level above that exactly one host may form a group in a given generation.
type appointment struct {
	instance   uint32
	group      uint16
	generation uint16
	host       int
}

// generationStart records the first proposal that was accepted in a generation of a group, and the host that made it.
type generationStart struct {
	appointment
	digest uint64
}

// published is the view that a host published under an ID.
type published struct {
	viewID
	hash    uint64
	cluster *view.ClusterView
}

// Clone returns an independent copy of the ledger.
func (l *ledger) Clone() *ledger {
	c := *l
	c.proposals, c.decided, c.appointed = slices.Clone(l.proposals), slices.Clone(l.decided), slices.Clone(l.appointed)
	c.generationStarts, c.groups, c.epochs = slices.Clone(l.generationStarts), slices.Clone(l.groups), slices.Clone(l.epochs)
	c.vmRecord = l.vmRecord.Clone()
	return &c
}

func (l *ledger) fail(guarantee, format string, args ...any) {
	if l.violation == nil && (l.only == "" || l.only == guarantee) {
		l.violation = fmt.Errorf("%s: %s", guarantee, fmt.Sprintf(format, args...))
	}
}

// majority reports whether have contains more than half of the voters in of, or exactly half including the lowest slot.
// Above level 0, group leaders do not vote.
func majority(level uint8, have, of rules.Bitmap) bool {
	in, out, lowest := 0, 0, uint16(rules.Slots)
	for s := range of.All() {
		switch {
		case level > 0 && s < rules.FirstSeat:
			continue
		case have.Has(s):
			in++
		default:
			out++
		}
		lowest = min(lowest, s)
	}
	return in > out || in == out && in > 0 && have.Has(lowest)
}

// Observe records and checks an action of a host.
func (l *ledger) Observe(s *observation) {
	switch s.kind {
	case observedAccept:
		l.accepted(s)
	case observedCommit:
		l.checkCommitted(s)
	case observedGroupView:
		l.publish(&l.groups, s)
	case observedEpoch:
		l.installed(s)
	case observedCommand:
		l.vmRecord.AddCommand(s.virtualCluster)
	case observedOutcome:
		l.vmRecord.AddOutcome(s.virtualCluster, s.fate)
	case observedViolation:
		l.fail(s.guarantee, "%s", s.detail)
	}
}

// checkCommitted checks that the view which a register has committed was really decided.
func (l *ledger) checkCommitted(s *observation) {
	if d := l.find(s.view); d == nil {
		l.fail("G1", "n%d committed %v, which no quorum accepted", s.host, s.view)
	} else if d.members != s.members {
		l.fail("G1", "n%d committed the members %x for %v, but the decided members are %x", s.host, s.members, s.view, d.members)
	}
}

// accepted records that a register accepted a proposal, and counts its vote if the roster lists it.
func (l *ledger) accepted(s *observation) {
	a := &s.proposal
	l.checkGenerationStart(s)
	at := slices.IndexFunc(l.proposals, func(p proposal) bool { return p.viewID == s.view && p.Ballot == a.Ballot })
	if at < 0 {
		at = len(l.proposals)
		l.proposals = append(l.proposals, proposal{s.view, world.Vote{Proposal: *a}})
	}
	p := &l.proposals[at]
	if !p.Is(*a) {
		l.fail("G1", "%v under %v has two proposals, %x with digest %x and %x with digest %x", s.view, a.Ballot, p.New, p.Digest, a.New, a.Digest)
	}
	if !s.votes {
		return
	}
	late, quorum := l.superseded(s.view), func(have, of rules.Bitmap) bool { return majority(s.view.level, have, of) }
	if p.Cast(s.slot, late); late && p.DecidedLate(quorum) {
		l.fail("G3", "%v is decided while %+v is active", s.view, l.newest)
	}
	if p.Decided(quorum) {
		l.decide(p, s.roster)
	}
}

// checkGenerationStart checks the first ballot of a generation of a level 0 group. The level above must have appointed
// its proposer before any register accepts a proposal in that generation.
func (l *ledger) checkGenerationStart(s *observation) {
	b := s.proposal.Ballot
	if l.top == 0 || s.view.level > 0 || b.Term() != 1 || s.slot != b.Slot() {
		return
	}
	start := generationStart{appointment{s.view.instance, s.view.group, s.view.generation, s.host}, s.proposal.Digest}
	if !slices.Contains(l.appointed, start.appointment) {
		l.fail("generations", "n%d starts generation %d of group %d without an appointment", s.host, start.generation, start.group)
	}
	for _, o := range l.generationStarts {
		if o.group == start.group && o.instance == start.instance && o.generation == start.generation {
			if o.host != start.host {
				l.fail("generations", "generation %d of group %d was started twice, by n%d and n%d",
					start.generation, start.group, o.host, start.host)
			}
			return
		}
	}
	l.generationStarts = append(l.generationStarts, start)
}

func (l *ledger) decide(p *proposal, roster *rules.Roster) {
	if d := l.find(p.viewID); d != nil {
		if d.members != p.New || d.digest != p.Digest {
			l.fail("G1", "%v was decided as %x with digest %x, and under %v as %x with digest %x",
				p.viewID, d.members, d.digest, p.Ballot, p.New, p.Digest)
		}
		return
	}
	last := p.viewID
	last.seq--
	if d := l.find(last); d != nil && d.members != p.Old {
		l.fail("G3", "%v has the anchor %x, but the previous view is %x", p.viewID, p.Old, d.members)
	}
	l.decided = append(l.decided, decision{p.viewID, p.New, p.Digest})
	if p.level == l.top && l.newest.Before(p.life()) {
		l.newest = p.life()
	}
	if p.level == 0 {
		return
	}
	for i := range roster.Entries {
		s := &roster.Entries[i]
		if s.Slot >= rules.FirstSeat || !p.New.Has(s.Slot) || s.Below.Term() != 0 {
			continue
		}
		appointed := appointment{p.instance, s.Slot, s.Below.Generation(), hostIndex(s.Name)}
		for _, o := range l.appointed {
			if o.instance == appointed.instance && o.group == appointed.group && o.generation == appointed.generation && o.host != appointed.host {
				l.fail("generations", "generation %d of group %d is assigned to both n%d and n%d",
					appointed.generation, appointed.group, o.host, appointed.host)
			}
		}
		if !slices.Contains(l.appointed, appointed) {
			l.appointed = append(l.appointed, appointed)
		}
	}
}

// find returns the decision with an ID, or nil. At the top level it ignores the generation, because epoch numbers must
// be unique across generations.
func (l *ledger) find(k viewID) *decision {
	for i := range l.decided {
		d := l.decided[i].viewID
		if k.level == l.top {
			d.generation = k.generation
		}
		if d == k {
			return &l.decided[i]
		}
	}
	return nil
}

// publish checks that a published view was decided and matches the copies of all other hosts. It reports whether the
// view is new.
func (l *ledger) publish(to *[]published, s *observation) bool {
	if d := l.find(s.view); d == nil || d.digest != s.hash {
		l.fail("G1", "n%d publishes %v with hash %x, which was not decided", s.host, s.view, s.hash)
	}
	for i := range *to {
		if o := &(*to)[i]; o.viewID == s.view {
			if o.hash != s.hash {
				l.fail("G1", "n%d publishes a different view for %v than other hosts did", s.host, s.view)
			}
			return false
		}
	}
	*to = append(*to, published{s.view, s.hash, s.cluster})
	return true
}

// installed records and checks an epoch that a host publishes.
func (l *ledger) installed(s *observation) {
	if current := (epoch{instance: s.view.instance, number: s.view.seq}); current.before(s.before) {
		l.fail("G2", "n%d goes from epoch %d of instance %d back to %d of %d",
			s.host, s.before.number, s.before.instance, current.number, current.instance)
	}
	if s.placement != nil {
		k := vms.Epoch{Instance: s.view.instance, Generation: s.view.generation, Seq: s.view.seq}
		if guarantee, how := l.vmRecord.AddPlacement(k, s.groups(), s.placement); how != "" {
			l.fail(guarantee, "n%d: %s", s.host, how)
		}
		if _, what := l.vmRecord.Abandoned(k); l.localDisks && what != "" {
			l.fail("V6", "n%d: %s", s.host, what)
		}
	}
	if !l.publish(&l.epochs, s) {
		return
	}
	for _, g := range s.cluster.Top.Below {
		if d := l.find(viewID{s.view.instance, 0, g.Number, g.Generation, g.Seq}); d == nil || d.digest != g.Digest {
			l.fail("G1", "epoch %d contains generation %d, view %d of group %d, which was not decided", s.view.seq, g.Generation, g.Seq, g.Number)
		}
		for i := range l.epochs {
			o := &l.epochs[i]
			before := o.cluster.Top.Of(g.Number)
			if o.instance == s.view.instance && before != nil && (o.seq < s.view.seq && before.Newer(g) || o.seq > s.view.seq && g.Newer(before)) {
				l.fail("vectors", "group %d goes backward: epoch %d contains %d/%d, and epoch %d contains %d/%d",
					g.Number, s.view.seq, g.Generation, g.Seq, o.seq, before.Generation, before.Seq)
			}
		}
	}
	if l.latest == nil || epochOf(l.latest).before(epochOf(s.cluster)) {
		l.latest = s.cluster
	}
}

func epochOf(v *view.ClusterView) epoch { return epoch{v.Instance, v.Epoch(), v.Top.Generation} }

func (e epoch) before(o epoch) bool {
	return e.instance < o.instance || e.instance == o.instance && e.number < o.number
}

// checkFencing checks that no host has a valid view if the latest epoch lacks it (G4), or if the view belongs to an
// earlier life of the cluster (G3). It applies only if all clocks advance together.
func (w *World) checkFencing() {
	latest := w.ledger.latest
	if latest == nil {
		return
	}
	for _, h := range w.hosts {
		r := h.reg(0)
		if !h.up || !r.Valid(h.clock) || h.publishedEpoch.number == 0 ||
			h.publishedEpoch.instance != r.Instance || h.publishedEpoch.number < r.Epoch {
			continue
		}
		if life := (world.Life{Instance: h.publishedEpoch.instance, Generation: h.publishedEpoch.generation}); life.Before(w.ledger.newest) {
			w.ledger.fail("G3", "n%d has a valid view of epoch %d of %+v for another %v while %+v is active",
				h.id, h.publishedEpoch.number, life, min(r.LeaseUntil, r.UpperUntil).Since(h.clock), w.ledger.newest)
		}
		if !h.publishedEpoch.before(epochOf(latest)) {
			continue
		}
		if g := latest.Group(h.group); g == nil || g.Member(r.Slot) == nil || g.Member(r.Slot).Incarnation != r.Incarnation {
			w.ledger.fail("G4", "n%d is not in epoch %d, but its view of epoch %d is valid for another %v",
				h.id, latest.Epoch(), h.publishedEpoch.number, min(r.LeaseUntil, r.UpperUntil).Since(h.clock))
		}
	}
}

// Digest returns a hash that is equal for ledgers with the same observations, regardless of their order.
func (l *ledger) Digest() uint64 {
	sum := uint64(0)
	for i := range l.proposals {
		x := memory.Hash{Sum: 4}
		x.Add(proposalPlan, unsafe.Pointer(&l.proposals[i]))
		sum += x.Sum
	}
	for i := range l.decided {
		x := memory.Hash{Sum: 5}
		x.Add(decisionPlan, unsafe.Pointer(&l.decided[i]))
		sum += x.Sum
	}
	for _, p := range [][]published{l.groups, l.epochs} {
		for i := range p {
			x := memory.Hash{Sum: 6}
			x.Add(viewIDPlan, unsafe.Pointer(&p[i].viewID))
			x.Word(p[i].hash)
			sum += x.Sum
		}
	}
	for _, b := range l.generationStarts {
		x := memory.Hash{Sum: 7}
		x.Word(uint64(b.group)<<32 | uint64(b.generation)<<16 | uint64(b.host))
		sum += x.Sum
	}
	machines := memory.Hash{Sum: 10}
	machines.Add(vmRecordPlan, unsafe.Pointer(&l.vmRecord))
	sum += machines.Sum
	x := memory.Hash{Sum: sum}
	if l.violation != nil {
		x.Text(l.violation.Error())
	}
	return x.Sum
}

func (v viewID) life() world.Life {
	return world.Life{Instance: v.instance, Generation: v.generation}
}

// superseded reports whether a view of the top level belongs to a life that a later one has replaced. Votes that were
// cast earlier may still arrive and decide such a view, but no node can get a lease on it. Lower levels are exempt,
// because an isolated group may continue alongside the one that was re-formed.
func (l *ledger) superseded(n viewID) bool { return n.level == l.top && n.life().Before(l.newest) }

// viewID identifies a view of any level.
type viewID struct {
	instance   uint32
	level      uint8
	group      uint16
	generation uint16
	seq        uint64
}

// epoch identifies a cluster view.
type epoch struct {
	instance   uint32
	number     uint64
	generation uint16 // generation is the generation of the top level.
}

// observation is an action of a host that matters to the guarantees. Its fields depend only on that host, so a search
// can cache it. The ledger interprets it together with the actions of the other hosts.
type observation struct {
	kind observationKind
	host int
	view viewID

	proposal       rules.Proposal // proposal is the accepted proposal.
	slot           uint16         // slot is the slot of the register that accepted it.
	votes          bool           // votes is set if the roster assigns that slot to the register's incarnation.
	roster         *rules.Roster  // roster is the roster of the proposal.
	members        rules.Bitmap   // members holds the members of a committed view.
	hash           uint64         // hash is the hash of a published view.
	cluster        *view.ClusterView
	before         epoch          // before is the epoch that the host published previously.
	placement      *virtual.Table // placement assigns VMs to hosts in a published epoch.
	virtualCluster string         // virtualCluster is the name of the virtual cluster that a command affects.
	fate           vms.Fate

	guarantee string // guarantee and detail describe a violation that is evident from this host alone.
	detail    string
}

// groups returns the level 0 groups of a published epoch.
func (o *observation) groups() []*view.Group {
	if o.view.level == 0 {
		return []*view.Group{o.cluster.Top}
	}
	return o.cluster.Top.Below
}

type observationKind uint8

const (
	observedAccept    observationKind = iota // A register accepted a proposal.
	observedCommit                           // A register committed a view.
	observedGroupView                        // A daemon published a view of its group.
	observedEpoch                            // A daemon published an epoch.
	observedCommand                          // A user asked to create or delete a virtual cluster.
	observedOutcome                          // A user learned the outcome of that command.
	observedViolation                        // A host violated a guarantee on its own.
)

func violationOf(h *host, guarantee, format string, args ...any) observation {
	return observation{kind: observedViolation, host: h.id, guarantee: guarantee, detail: fmt.Sprintf(format, args...)}
}

// checkRegister checks and records the changes that a request frame made to a register.
func (w *World) checkRegister(h *host, p rules.Place, before *rules.Register) {
	r := h.reg(p)
	if r.Promised < before.Promised || r.Accepted.Less(before.Accepted.Ballot, before.Accepted.Seq) {
		w.observe(violationOf(h, "G9", "register %d of n%d went back: promised %v to %v, accepted %v/%d to %v/%d", p, h.id,
			before.Promised, r.Promised, before.Accepted.Ballot, before.Accepted.Seq, r.Accepted.Ballot, r.Accepted.Seq))
	}
	g, b := r.Committed.Ballot.Generation(), before.Committed.Ballot.Generation()
	if g < b || (g == b || r.Level == w.top) && r.Committed.Seq < before.Committed.Seq {
		w.observe(violationOf(h, "G9", "register %d of n%d forgot a decision", p, h.id))
	}
	if r.Accepted != before.Accepted {
		w.observe(w.vote(h, r))
	}
	if r.Committed != before.Committed {
		if w.trace != nil {
			w.tracef(h, "  level %d group %d: commits view %d of generation %d, members %x",
				r.Level, r.Group, r.Committed.Seq, g, r.Committed.Members)
		}
		w.observe(observation{kind: observedCommit, host: h.id, view: viewIDOf(r, r.Committed.Ballot, r.Committed.Seq), members: r.Committed.Members})
	}
}

// vote returns the observation that a register accepted a proposal. The proposal's roster determines whether the vote
// counts, even if the host's own daemon does not hold that roster.
func (w *World) vote(h *host, r *rules.Register) observation {
	s := observation{kind: observedAccept, host: h.id, view: viewIDOf(r, r.Accepted.Ballot, r.Accepted.Seq), proposal: r.Accepted, slot: r.Slot}
	if s.roster = w.rosters[r.Accepted.Roster]; s.roster != nil {
		seat := s.roster.At(r.Slot)
		s.votes = seat != nil && seat.Incarnation == r.Incarnation
	}
	return s
}

// checkReply checks that a tally counts a reply only from the incarnation that the roster lists for the slot.
func (w *World) checkReply(h *host, f *rules.Frame, reason rules.Reason) {
	switch reason {
	case rules.ReasonReplyTaken, rules.ReasonPromiseTaken, rules.ReasonAnswerTaken:
		if expected := h.levels[f.Level].members[index(f.From)].Expected; f.Reply.Incarnation != expected {
			w.observe(violationOf(h, "votes", "n%d counts incarnation %x in slot %d, but its roster lists %x",
				h.id, f.Reply.Incarnation, f.From, expected))
		}
	}
}

func viewIDOf(r *rules.Register, b rules.Ballot, seq uint64) viewID {
	return viewID{r.Instance, r.Level, r.Group, b.Generation(), seq}
}

// groupViewOf returns the observation that a host published a view of its group.
func groupViewOf(h *host, v *view.View) observation {
	return observation{kind: observedGroupView, host: h.id, view: viewID{v.Instance, 0, v.Group, v.Generation, v.Epoch}, hash: v.Hash()}
}

// install records an epoch that a host publishes.
func (w *World) install(h *host, v *view.ClusterView, t *virtual.Table) {
	w.tracef(h, "  publishes epoch %d of instance %d, %d members", v.Epoch(), v.Instance, v.Top.Len())
	if w.offers != nil && (t != nil || h.publishedEpoch != epochOf(v)) { // Otherwise only the leader has changed.
		h.runs = cmp.Or(t, new(virtual.Table))
		h.updatePending(false)
		w.tracef(h, "  machines %s", vms.Describe(h.runs))
	}
	w.observe(observation{
		kind: observedEpoch, host: h.id, view: viewID{v.Instance, v.Top.Level, v.Top.Number, v.Top.Generation, v.Epoch()},
		hash: v.Hash(), cluster: v, before: h.publishedEpoch, placement: h.runs,
	})
	h.publishedEpoch = epochOf(v)
}

// giveVMCommand makes a host's user give the next command for a virtual cluster.
func (w *World) giveVMCommand(h *host) {
	if h.migration.commandsLeft > 0 {
		w.requestMigration(h)
		return
	}
	o, cluster := h.user.SubmitCommand(h.id)
	w.tracef(h, "  %s %s", o.Kind, cluster)
	w.observe(observation{kind: observedCommand, host: h.id, virtualCluster: cluster})
	w.step(h, protocol.HostInput{Virtual: &o})
}

// reportOutcome passes the outcome of a command to the host's user.
func (w *World) reportOutcome(h *host, o protocol.VirtualOutcome) {
	if o.ID&migrationBit != 0 {
		return
	}
	cluster, fate := h.user.HandleOutcome(h.id, o)
	w.tracef(h, "  outcome for %s: %q", cluster, o.Why)
	w.observe(observation{kind: observedOutcome, host: h.id, virtualCluster: cluster, fate: fate})
}

// checkOneCopy checks that no VM runs on two hosts (V1). It applies only if all clocks advance together.
func (w *World) checkOneCopy() {
	on := map[uint64]int{}
	for _, h := range w.hosts {
		if !h.up || h.runs == nil {
			continue
		}
		for id := range h.running() {
			if other, twice := on[id]; twice {
				w.ledger.fail("V1", "VM %d runs on n%d and on n%d", id, other, h.id)
			}
			on[id] = h.id
		}
	}
}
