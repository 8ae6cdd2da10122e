package explore

import (
	"cmp"
	"fmt"
	"slices"
	"unsafe"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/tests/explore/memory"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
	"rollcall/view"
)

// ledger knows what no host can know: who accepted what, and so what was decided, at every level. It
// has its own idea of a majority and of who votes, so that it notices when that of package control
// is wrong.
type ledger struct {
	proposals []proposal
	decided   []decision
	appointed []appointment
	begun     []beginning
	groups    []published // where there are several
	epochs    []published
	latest    *view.ClusterView // the highest epoch that anybody published
	top       uint8
	machines  vms.Record
	newest    world.Life // of the cluster, that decided an epoch
	only      string     // the guarantee that is checked; empty: all
	violation error

	localDisks bool // VMs have local disks, and a grace period that never ends
}

// proposal is a view as it was accepted somewhere, and by whom.
type proposal struct {
	numbered
	world.Vote
}

// decision is a view that a majority accepted.
type decision struct {
	numbered
	members control.Bitmap
	digest  uint64
}

// appointment is a decision of the level above: that host, and nobody else, forms the group in that
// generation.
type appointment struct {
	instance   uint32
	group      uint16
	generation uint16
	host       int
}

// beginning is the first that was accepted in a generation of a group, and by which host's ballot.
type beginning struct {
	appointment
	digest uint64
}

// published is what a host published under a number.
type published struct {
	numbered
	hash    uint64
	cluster *view.ClusterView
}

// Clone copies what is known.
func (l *ledger) Clone() *ledger {
	c := *l
	c.proposals, c.decided, c.appointed = slices.Clone(l.proposals), slices.Clone(l.decided), slices.Clone(l.appointed)
	c.begun, c.groups, c.epochs = slices.Clone(l.begun), slices.Clone(l.groups), slices.Clone(l.epochs)
	c.machines = l.machines.Clone()
	return &c
}

func (l *ledger) fail(guarantee, format string, args ...any) {
	if l.violation == nil && (l.only == "" || l.only == guarantee) {
		l.violation = fmt.Errorf("%s: %s", guarantee, fmt.Sprintf(format, args...))
	}
}

// majority reports whether have is more than half of the voters of the set, or the half with the
// lowest. Above level 0 leaders of groups have no vote.
func majority(level uint8, have, of control.Bitmap) bool {
	in, out, lowest := 0, 0, uint16(control.Slots)
	for s := of.First(); s < control.Slots; s = of.Next(s + 1) {
		switch {
		case level > 0 && s < control.FirstSeat:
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

// Saw takes note of what a host did.
func (l *ledger) Saw(s *sighting) {
	switch s.what {
	case accepted:
		l.accepted(s)
	case believed:
		l.believed(s)
	case grouped:
		l.publish(&l.groups, s)
	case installed:
		l.installed(s)
	case ordered:
		l.machines.Ordered(s.ordered)
	case heard:
		l.machines.Confirmed(s.ordered, s.fate)
	case broke:
		l.fail(s.guarantee, "%s", s.how)
	}
}

// believed looks at what a register takes for decided.
func (l *ledger) believed(s *sighting) {
	if d := l.find(s.view); d == nil {
		l.fail("G1", "n%d takes %v for decided, which no quorum accepted", s.host, s.view)
	} else if d.members != s.members {
		l.fail("G1", "n%d takes %x for the members of %v, decided were %x", s.host, s.members, s.view, d.members)
	}
}

// accepted counts a vote where it is cast, if it is one.
func (l *ledger) accepted(s *sighting) {
	a := &s.proposal
	l.begin(s)
	at := slices.IndexFunc(l.proposals, func(p proposal) bool { return p.numbered == s.view && p.Ballot == a.Ballot })
	if at < 0 {
		at = len(l.proposals)
		l.proposals = append(l.proposals, proposal{s.view, world.Vote{Proposal: *a}})
	}
	p := &l.proposals[at]
	if !p.Is(*a) {
		l.fail("G1", "%v under %v is two proposals, %x with digest %x and %x with digest %x", s.view, a.Ballot, p.New, p.Digest, a.New, a.Digest)
	}
	if !s.votes {
		return
	}
	late, quorum := l.outlived(s.view), func(have, of control.Bitmap) bool { return majority(s.view.level, have, of) }
	if p.Cast(s.slot, late); late && p.DecidedLate(quorum) {
		l.fail("G3", "%v is decided while %+v lives", s.view, l.newest)
	}
	if p.Decided(quorum) {
		l.decide(p, s.roster)
	}
}

// begin looks at the first ballot of a generation of a group at level 0: the level above decided,
// before anybody accepts anything in it, who begins it.
func (l *ledger) begin(s *sighting) {
	b := s.proposal.Ballot
	if l.top == 0 || s.view.level > 0 || b.Term() != 1 || s.slot != b.Slot() {
		return
	}
	is := beginning{appointment{s.view.instance, s.view.group, s.view.generation, s.host}, s.proposal.Digest}
	if !slices.Contains(l.appointed, is.appointment) {
		l.fail("generations", "n%d begins generation %d of group %d, which was not decided above", s.host, is.generation, is.group)
	}
	for _, o := range l.begun {
		if o.group == is.group && o.instance == is.instance && o.generation == is.generation {
			if o.host != is.host {
				l.fail("generations", "generation %d of group %d was given twice, to n%d and n%d", is.generation, is.group, o.host, is.host)
			}
			return
		}
	}
	l.begun = append(l.begun, is)
}

func (l *ledger) decide(p *proposal, roster *control.Roster) {
	if d := l.find(p.numbered); d != nil {
		if d.members != p.New || d.digest != p.Digest {
			l.fail("G1", "%v was decided as %x with digest %x, and under %v as %x with digest %x", p.numbered, d.members, d.digest, p.Ballot, p.New, p.Digest)
		}
		return
	}
	last := p.numbered
	last.seq--
	if d := l.find(last); d != nil && d.members != p.Old {
		l.fail("G3", "%v follows %x, decided was %x", p.numbered, p.Old, d.members)
	}
	l.decided = append(l.decided, decision{p.numbered, p.New, p.Digest})
	if p.level == l.top && l.newest.Before(p.life()) {
		l.newest = p.life()
	}
	if p.level == 0 {
		return
	}
	for i := range roster.Seats {
		s := &roster.Seats[i]
		if s.Slot >= control.FirstSeat || !p.New.Has(s.Slot) || s.Below.Term() != 0 {
			continue
		}
		is := appointment{p.instance, p.group*control.PerBranch + s.Slot, s.Below.Generation(), number(s.Name)}
		for _, o := range l.appointed {
			if o.instance == is.instance && o.group == is.group && o.generation == is.generation && o.host != is.host {
				l.fail("generations", "generation %d of group %d is given to n%d and n%d", is.generation, is.group, o.host, is.host)
			}
		}
		if !slices.Contains(l.appointed, is) {
			l.appointed = append(l.appointed, is)
		}
	}
}

// find is what was decided under a number. At the top no generation decides one again.
func (l *ledger) find(k numbered) *decision {
	for i := range l.decided {
		d := l.decided[i].numbered
		if k.level == l.top {
			d.generation = k.generation
		}
		if d == k {
			return &l.decided[i]
		}
	}
	return nil
}

// publish looks at what a host publishes: it was decided, and all that publish it publish the same.
// It reports whether that is news.
func (l *ledger) publish(to *[]published, s *sighting) bool {
	if d := l.find(s.view); d == nil || d.digest != s.hash {
		l.fail("G1", "n%d publishes %v with hash %x, which was not decided", s.host, s.view, s.hash)
	}
	for i := range *to {
		if o := &(*to)[i]; o.numbered == s.view {
			if o.hash != s.hash {
				l.fail("G1", "n%d publishes %v with other content than others did", s.host, s.view)
			}
			return false
		}
	}
	*to = append(*to, published{s.view, s.hash, s.cluster})
	return true
}

// installed looks at an epoch that a host publishes.
func (l *ledger) installed(s *sighting) {
	if is := (epoch{instance: s.view.instance, number: s.view.seq}); is.before(s.before) {
		l.fail("G2", "n%d goes from epoch %d of instance %d back to %d of %d", s.host, s.before.number, s.before.instance, is.number, is.instance)
	}
	if s.machines != nil {
		k := vms.Epoch{Instance: s.view.instance, Generation: s.view.generation, Seq: s.view.seq}
		if guarantee, how := l.machines.Shown(k, s.groups(), s.machines); how != "" {
			l.fail(guarantee, "n%d: %s", s.host, how)
		}
		if _, what := l.machines.Abandoned(k); l.localDisks && what != "" {
			l.fail("V6", "n%d: %s", s.host, what)
		}
	}
	if !l.publish(&l.epochs, s) {
		return
	}
	for _, g := range s.cluster.Top.Below {
		if d := l.find(numbered{s.view.instance, 0, g.Number, g.Generation, g.Seq}); d == nil || d.digest != g.Digest {
			l.fail("G1", "epoch %d holds generation %d, view %d of group %d, which was not decided", s.view.seq, g.Generation, g.Seq, g.Number)
		}
		for i := range l.epochs {
			o := &l.epochs[i]
			if was := o.cluster.Top.Of(g.Number); o.instance == s.view.instance && was != nil && (o.seq < s.view.seq && was.Newer(g) || o.seq > s.view.seq && g.Newer(was)) {
				l.fail("vectors", "of group %d epoch %d holds %d/%d, and epoch %d %d/%d", g.Number, s.view.seq, g.Generation, g.Seq, o.seq, was.Generation, was.Seq)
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

// fence looks whether anybody that the latest epoch is without still trusts its view, which is an earlier
// one with it, or anybody at all a view of an earlier life of the cluster. Leases only mean something where time passes
// for all alike.
func (w *World) fence() {
	latest := w.ledger.latest
	if latest == nil {
		return
	}
	for _, h := range w.hosts {
		r := h.reg(0)
		if !h.up || !r.Valid(h.clock) || h.shown.number == 0 || h.shown.instance != r.Instance || h.shown.number < r.Epoch {
			continue
		}
		if is := (world.Life{Instance: h.shown.instance, Generation: h.shown.generation}); is.Before(w.ledger.newest) {
			w.ledger.fail("G3", "n%d trusts epoch %d of %+v for another %v while %+v lives", h.id, h.shown.number, is, min(r.LeaseUntil, r.UpperUntil).Since(h.clock), w.ledger.newest)
		}
		if !h.shown.before(epochOf(latest)) {
			continue
		}
		if g := latest.Group(h.group); g == nil || g.Member(r.Slot) == nil || g.Member(r.Slot).Incarnation != r.Incarnation {
			w.ledger.fail("G4", "n%d is not in epoch %d, and trusts epoch %d for another %v", h.id, latest.Epoch(), h.shown.number, min(r.LeaseUntil, r.UpperUntil).Since(h.clock))
		}
	}
}

// Digest is equal for ledgers that took note of the same, in whatever order.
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
			x.Add(numberPlan, unsafe.Pointer(&p[i].numbered))
			x.Word(p[i].hash)
			sum += x.Sum
		}
	}
	for _, b := range l.begun {
		x := memory.Hash{Sum: 7}
		x.Word(uint64(b.group)<<32 | uint64(b.generation)<<16 | uint64(b.host))
		sum += x.Sum
	}
	machines := memory.Hash{Sum: 10}
	machines.Add(machinePlan, unsafe.Pointer(&l.machines))
	sum += machines.Sum
	x := memory.Hash{Sum: sum}
	if l.violation != nil {
		x.Text(l.violation.Error())
	}
	return x.Sum
}

func (n numbered) life() world.Life {
	return world.Life{Instance: n.instance, Generation: n.generation}
}

// outlived reports whether a later life of the cluster has decided an epoch. Votes from before that may still arrive,
// and complete one that nobody can trust. A group below that is cut off may go on beside the one that was formed anew.
func (l *ledger) outlived(n numbered) bool { return n.level == l.top && n.life().Before(l.newest) }

// numbered is what a view is known by.
type numbered struct {
	instance   uint32
	level      uint8
	group      uint16
	generation uint16
	seq        uint64
}

// epoch is what a cluster view is known by.
type epoch struct {
	instance   uint32
	number     uint64
	generation uint16 // of the top
}

// sighting is one thing that a host did and that the guarantees are about. What it says depends
// on that host alone; what it means depends on what others did, and that the ledger knows.
type sighting struct {
	what sight
	host int
	view numbered

	proposal control.Proposal // accepted
	slot     uint16           // of who accepted
	votes    bool             // and whether the roster gives it that slot
	roster   *control.Roster  // that names the slots
	members  control.Bitmap   // of a view believed to be decided
	hash     uint64           // of what was published
	cluster  *view.ClusterView
	before   epoch          // published before
	machines *virtual.Table // who runs which
	ordered  string         // virtual cluster
	fate     vms.Fate

	guarantee string // that the host broke all by itself
	how       string
}

// groups are those of level 0 in an epoch that was published.
func (s *sighting) groups() []*view.Group {
	if s.view.level == 0 {
		return []*view.Group{s.cluster.Top}
	}
	return s.cluster.Top.Below
}

type sight uint8

const (
	accepted  sight = iota // a register accepted a proposal
	believed               // a register takes a view for decided
	grouped                // a daemon published a view of its group
	installed              // a daemon published an epoch
	ordered                // a user has a virtual cluster made or deleted
	heard                  // and knows what that came to
	broke                  // a guarantee is broken without anybody else
)

func broken(h *host, guarantee, format string, args ...any) sighting {
	return sighting{what: broke, host: h.id, guarantee: guarantee, how: fmt.Sprintf(format, args...)}
}

// changed looks at what an ask did to a register.
func (w *World) changed(h *host, p control.Place, was *control.Register) {
	r := h.reg(p)
	if r.Promised < was.Promised || r.Accepted.Less(was.Accepted.Ballot, was.Accepted.Seq) {
		w.see(broken(h, "G9", "register %d of n%d went back: promised %v to %v, accepted %v/%d to %v/%d", p, h.id,
			was.Promised, r.Promised, was.Accepted.Ballot, was.Accepted.Seq, r.Accepted.Ballot, r.Accepted.Seq))
	}
	g, b := r.Committed.Ballot.Generation(), was.Committed.Ballot.Generation()
	if g < b || (g == b || r.Level == w.top) && r.Committed.Seq < was.Committed.Seq {
		w.see(broken(h, "G9", "register %d of n%d forgot a decision", p, h.id))
	}
	if r.Accepted != was.Accepted {
		w.see(w.vote(h, r))
	}
	if r.Committed != was.Committed {
		if w.trace != nil {
			w.tell(h, "  level %d group %d: takes view %d of generation %d for decided, members %x", r.Level, r.Group, r.Committed.Seq, g, r.Committed.Members)
		}
		w.see(sighting{what: believed, host: h.id, view: numberOf(r, r.Committed.Ballot, r.Committed.Seq), members: r.Committed.Members})
	}
}

// vote is what a register just accepted, and whether that counts: who has a slot says the roster, which its own daemon
// may not hold.
func (w *World) vote(h *host, r *control.Register) sighting {
	s := sighting{what: accepted, host: h.id, view: numberOf(r, r.Accepted.Ballot, r.Accepted.Seq), proposal: r.Accepted, slot: r.Slot}
	if s.roster = w.rosters[r.Accepted.Roster]; s.roster != nil {
		seat := s.roster.At(r.Slot)
		s.votes = seat != nil && seat.Incarnation == r.Incarnation
	}
	return s
}

// counted looks at an answer that a tally took: only the incarnation that the roster names
// has a voice.
func (w *World) counted(h *host, f *control.Frame, why control.Reason) {
	switch why {
	case control.ReasonEchoTaken, control.ReasonPromiseTaken, control.ReasonAnswerTaken:
		if is := h.kept[f.Level].members[index(f.From)].Expected; f.Reply.Incarnation != is {
			w.see(broken(h, "votes", "n%d counts incarnation %x in slot %d, where its roster names %x", h.id, f.Reply.Incarnation, f.From, is))
		}
	}
}

func numberOf(r *control.Register, b control.Ballot, seq uint64) numbered {
	return numbered{r.Instance, r.Level, r.Group, b.Generation(), seq}
}

// formed is a view of its group that a host publishes.
func formed(h *host, v *view.View) sighting {
	return sighting{what: grouped, host: h.id, view: numbered{v.Instance, 0, v.Group, v.Generation, v.Epoch}, hash: v.Hash()}
}

// install looks at an epoch that a host publishes.
func (w *World) install(h *host, v *view.ClusterView, t *virtual.Table) {
	w.tell(h, "  shows epoch %d of instance %d, %d members", v.Epoch(), v.Instance, v.Top.Len())
	if w.offers != nil && (t != nil || h.shown != epochOf(v)) { // else only the leader is new
		h.runs = cmp.Or(t, new(virtual.Table))
		h.told(false)
		w.tell(h, "  machines %s", vms.Describe(h.runs))
	}
	w.see(sighting{
		what: installed, host: h.id, view: numbered{v.Instance, v.Top.Level, v.Top.Number, v.Top.Generation, v.Epoch()},
		hash: v.Hash(), cluster: v, before: h.shown, machines: h.runs,
	})
	h.shown = epochOf(v)
}

// order has a host's user give the next order about virtual clusters.
func (w *World) order(h *host) {
	if h.moves.orders > 0 {
		w.move(h)
		return
	}
	o, cluster := h.user.Order(h.id)
	w.tell(h, "  %s %s", o.Kind, cluster)
	w.see(sighting{what: ordered, host: h.id, ordered: cluster})
	w.step(h, control.HostInput{Virtual: &o})
}

// hears tells a host's user what became of the last order.
func (w *World) hears(h *host, o control.VirtualOutcome) {
	if o.ID&ofMoves != 0 {
		return
	}
	cluster, is := h.user.Hears(h.id, o)
	w.tell(h, "  hears of %s: %q", cluster, o.Why)
	w.see(sighting{what: heard, host: h.id, ordered: cluster, fate: is})
}

// oneCopy looks whether a machine runs on two hosts (V1). Leases only mean something where time passes for all alike.
func (w *World) oneCopy() {
	on := map[uint64]int{}
	for _, h := range w.hosts {
		if !h.up || h.runs == nil {
			continue
		}
		for id := range h.running() {
			if other, twice := on[id]; twice {
				w.ledger.fail("V1", "machine %d runs on n%d and on n%d", id, other, h.id)
			}
			on[id] = h.id
		}
	}
}
