package explore

import (
	"slices"
	"time"

	"rollcall/control"
	"rollcall/tests/world/vms"
)

// Opening is a state worth exploring from.
type Opening struct {
	Name  string
	build func() *World
	apart bool // somebody's clock stood still on the way there: leases mean nothing
	world *World
}

// World is the opening's state; whoever changes it takes a copy.
func (o *Opening) World() *World {
	if o.world == nil {
		o.world = o.build()
		o.world.prompt = false
	}
	return o.world
}

// Openings are the states of one group from which walks begin, for one goroutine.
func Openings() []*Opening {
	return []*Opening{
		{Name: "two stand", build: func() *World { return standing(2, 1) }},
		{Name: "three stand", build: func() *World { return standing(3, 1) }},
		{Name: "four stand", build: func() *World { return standing(4, 1) }},
		{Name: "five stand", build: func() *World { return standing(5, 3) }},
		{Name: "three, one is being removed", build: func() *World { return removing(3) }},
		{Name: "four, one is being removed", build: func() *World { return removing(4) }},
		{Name: "three, the third comes in", build: joining},
		{Name: "three, a candidate stands", build: candidate},
		{Name: "three, two stand while one is being removed", build: contested},
		{Name: "three, the leader slept while one was replaced", build: replaced},
		{Name: "three, the leader hands over while another stands", build: handover},
		{Name: "three found, the third comes late", build: founding},
		{Name: "four found, as soon as all answer", build: answered},
		{Name: "four, two stand", build: func() *World { return rivals(4) }},
		{Name: "five, two stand", build: func() *World { return rivals(5) }},
		{Name: "four, one comes in while one is removed", build: crossing},
		{Name: "five, the founders lost their memory", build: forgotten},
		{Name: "three run machines", build: func() *World { return providing(3, 1) }},
		{Name: "three founders run machines", build: func() *World { return providing(3, 3) }},
		{Name: "three run machines, one is being removed while an order is carried out", build: overtaken},
		{Name: "three run machines, a copy of an order is late", build: late},
		{Name: "three run machines, a copy of an order comes with the next one", build: together},
	}
}

// OpeningsOfGroups are those of clusters of several groups.
func OpeningsOfGroups() []*Opening {
	return []*Opening{
		{Name: "two groups of one stand", build: func() *World { return groups(2, 1) }},
		{Name: "three groups of one stand", build: func() *World { return groups(3, 1) }},
		{Name: "two groups of two stand", build: func() *World { return groups(2, 2) }},
		{Name: "two groups of three stand", build: func() *World { return groups(2, 3) }},
		{Name: "three groups of two stand", build: func() *World { return groups(3, 2) }},
		{Name: "three groups, the root is lost and another begins", build: func() *World { return succeeding(Crash) }},
		{Name: "three groups, the root slept while another was elected", build: func() *World { return succeeding(Sleep) }, apart: true},
		{Name: "two groups of two, one is given to the other member when its leader comes back", build: decreeing},
		{Name: "two groups of three, the leader of one crashed", build: leaderless},
		{Name: "two groups of three, one member hears nobody of its group", build: orphaned},
		{Name: "three groups of two, one is cut off", build: severed},
		{Name: "four groups, the founder lost its memory", build: alone, apart: true},
		{Name: "three groups of one run machines", build: func() *World { return machinesOf(3, 1) }},
		{Name: "three groups of two run machines", build: func() *World { return machinesOf(3, 2) }},
		{Name: "two groups of three run machines", build: func() *World { return machinesOf(2, 3) }},
		{Name: "three groups of one run machines, one is cut off", build: deserted},
		{Name: "three groups of one run machines, one machine moves", build: moving},
		{Name: "three groups of one run machines, one machine moves again, and a word on the first time is late", build: movedBefore},
	}
}

// Named is the opening of a name.
func Named(name string) *Opening {
	for _, o := range append(Openings(), OpeningsOfGroups()...) {
		if o.Name == name {
			return o
		}
	}
	panic("no opening " + name)
}

// stand has all hosts come into a view, in which all vote.
func (w *World) stand() *World {
	n, most := len(w.hosts), len(w.founders)/2+1
	for i := range w.hosts {
		if i == most && w.top == 0 {
			w.settle(func() bool { return w.agreed(most) })
		}
		w.happen(Boot, i)
	}
	w.settle(func() bool { return w.agreed(n) && w.anchored() })
	w.parcels = nil
	return w
}

// anchored reports whether all vote, and know that the view is on the disks of most founders.
func (w *World) anchored() bool {
	return !slices.ContainsFunc(w.hosts, func(h *host) bool {
		r := h.reg(control.SeatAt(w.top))
		return r.State != control.RegisterMember || r.Accepted.Old != r.Accepted.New || slices.Contains(w.founders, h.peer.Name) && !h.record.Settled
	})
}

// agreed reports whether the first n hosts show the latest view, whose members are exactly they.
func (w *World) agreed(n int) bool {
	latest := w.ledger.latest
	return latest != nil && latest.Top.Len() == n && !slices.ContainsFunc(w.hosts[:n], func(h *host) bool { return h.shown != epochOf(latest) })
}

// leads reports whether a host leads its group.
func (w *World) leads(i int) bool {
	h, regs := w.hosts[i], [control.Places]control.Register{}
	for p := range h.places() {
		regs[p] = *h.reg(p)
	}
	return h.daemon != nil && h.daemon.Status(h.clock, &regs).Group.Role == "leader"
}

// takeMessages gives the messages that are on their way, which are lost.
func (w *World) takeMessages() (taken []parcel) {
	w.parcels = slices.DeleteFunc(slices.Clone(w.parcels), func(p parcel) bool {
		if p.message != nil {
			taken = append(taken, p)
		}
		return p.message != nil
	})
	return taken
}

// settle lets time pass as it does where all is well, until the condition holds. Hosts that
// are away take no part, and no time passes for them.
func (w *World) settle(holds func() bool, away ...int) {
	for range 100000 {
		if holds() || w.Violation() != nil { // whoever explores from here will see
			return
		}
		if len(w.parcels) == 0 {
			w.idle(away)
			continue
		}
		i := max(slices.IndexFunc(w.parcels, func(p parcel) bool { return p.message != nil }), 0) // these first
		p := w.parcels[i]
		if w.hosts[p.to].cut || slices.Contains(away, p.to) || p.frame != nil && slices.Contains(away, p.from) {
			w.parcels = slices.Delete(w.parcels, i, i+1)
		} else {
			w.Do(Event{Kind: p.Kind(), At: i}, false)
		}
	}
	panic("the world does not settle")
}

// idle has the daemons look that were woken, or else sets all clocks on to the next deadline or beat.
func (w *World) idle(away []int) {
	woken := false
	least := time.Hour
	for i := range w.hosts {
		h := w.own(i)
		if h.daemon == nil || slices.Contains(away, i) {
			continue
		}
		if h.wakes.Any() {
			w.happen(Look, i)
			woken = true
		}
		least = min(least, h.daemon.Deadline().Since(h.clock))
		if at := h.beats(); at != control.MaxTime {
			least = min(least, at.Since(h.clock))
		}
	}
	if woken {
		return
	}
	for i := range w.hosts {
		if slices.Contains(away, i) {
			continue
		}
		h := w.own(i)
		h.clock = h.clock.Add(max(least, time.Microsecond))
		if h.daemon != nil && !h.clock.Before(h.daemon.Deadline()) {
			w.happen(Look, i)
		}
		if !h.clock.Before(h.beats()) {
			w.beatAll(h)
		}
	}
}

// standing is a group of all hosts, led by the first, at rest.
func standing(n, founders int) *World { return New(n, founders).stand() }

// providing is a group at rest whose hosts have room for two machines each, and run a virtual cluster of two. The last
// host's user may have another made, which takes the room that is left.
func providing(n, founders int) *World {
	w := New(n, founders)
	for _, h := range w.hosts {
		w.offers = append(w.offers, vms.Offer(h.peer.Name, 2))
	}
	w.stand()
	w.own(1).user = vms.User{Orders: 3, Count: 2}
	w.own(n - 1).user = vms.User{Orders: 2, Count: uint8(2*n - 2)}
	w.happen(Order, 1)
	w.settle(func() bool { return w.hosts[1].user.May() && w.agreed(n) })
	w.parcels = nil
	return w
}

// overtaken has the leader propose the view without a host that runs a machine, while a table is on its way that gives
// the room of all hosts away.
func overtaken() *World {
	w := providing(3, 1)
	w.happen(Order, 2)
	w.settle(func() bool { return w.hosts[0].held[0][0].Version() != w.hosts[0].reg(0).Accepted.Roster })
	late := w.takeMessages()
	w.happen(Crash, 1)
	w.settle(func() bool {
		w.takeMessages()
		return w.hosts[0].reg(0).Accepted.Seq > w.hosts[0].reg(0).Committed.Seq
	})
	w.parcels = append(w.parcels, late...)
	return w
}

// late has the first lead again, to whom a copy of an order is still on its way. Another one that led meanwhile has
// carried it out, and then an order to the contrary.
func late() *World {
	w := providing(3, 3)
	w.own(2).user = vms.User{Orders: 3, Count: 2}
	w.happen(Order, 2)
	copies := w.takeMessages()
	w.settle(func() bool { return w.hosts[2].user.May() }, 0)
	w.happen(Order, 2)
	w.settle(func() bool { return w.hosts[2].user.May() && w.agreed(3) && w.anchored() })
	w.prompt = true
	w.happen(Sleep, 0)
	w.own(1).clock = w.hosts[1].clock.Add(7 * interval / 2) // long enough to promise, and not to stand itself
	w.settle(func() bool { return w.leads(0) }, 2)
	w.prompt = false
	w.settle(func() bool { return !w.leads(2) && w.agreed(3) })
	w.parcels = copies
	return w
}

// together has the leader propose a view while two orders are on their way to it: a copy of one that was confirmed, and
// one to the contrary.
func together() *World {
	w := providing(3, 3)
	w.own(2).user = vms.User{Orders: 3, Count: 2}
	made := w.hosts[2].shown.number + 1
	w.happen(Order, 2)
	w.settle(func() bool { // the first answer is lost
		w.parcels = slices.DeleteFunc(w.parcels, func(p parcel) bool { return p.says(control.MessageOrdered) })
		return slices.ContainsFunc(w.parcels, func(p parcel) bool { return p.says(control.MessageVirtual) && p.message.Epoch == made })
	})
	copies := w.takeMessages()
	w.settle(func() bool { return w.hosts[2].user.May() && w.agreed(3) })
	w.happen(Crash, 1)
	w.settle(func() bool { return w.hosts[0].reg(0).Accepted.Seq > w.hosts[0].reg(0).Committed.Seq })
	w.takeMessages()
	w.happen(Order, 2)
	w.parcels = append(w.parcels, copies...)
	return w
}

// removing has the leader propose the view without the last host, which is off.
func removing(n int) *World {
	w := standing(n, 1)
	w.happen(Crash, n-1)
	w.settle(func() bool { return w.hosts[0].reg(0).Accepted.Seq > w.hosts[0].reg(0).Committed.Seq })
	return w
}

// joining has the leader of two propose the view with a third in it.
func joining() *World {
	w := New(3, 1)
	w.happen(Boot, 0)
	w.happen(Boot, 1)
	w.settle(func() bool { return w.agreed(2) })
	w.happen(Boot, 2)
	w.settle(func() bool { return w.hosts[0].reg(0).Accepted.New.Has(2) })
	return w
}

// candidate has the second stand, who takes the leader for dead.
func candidate() *World {
	w := standing(3, 1)
	w.prompt = true
	w.happen(Sleep, 1)
	w.hosts[2].clock = w.hosts[2].clock.Add(w.nap)
	return w
}

// contested has the leader propose the view without the third, while the others, who take it for
// dead, both stand.
func contested() *World {
	w := standing(3, 1)
	w.happen(Leave, 2)
	w.settle(func() bool { return !slices.ContainsFunc(w.parcels, func(p parcel) bool { return p.message != nil }) })
	w.prompt = true
	w.happen(Tick, 0)
	w.happen(Sleep, 1)
	w.happen(Sleep, 2)
	w.takeMessages()
	return w
}

// replaced has the founder lead alone, and let another in again as another incarnation, while a third, who heard
// nothing of it, takes itself for the leader of all three.
func replaced() *World {
	w := standing(3, 1)
	sleeper, back := 1, 2
	w.settle(func() bool { return w.leads(1) || w.leads(2) }, 0)
	if w.leads(2) {
		sleeper, back = 2, 1
	}
	w.settle(func() bool { return w.leads(sleeper) && w.agreed(3) })
	founder, other := w.hosts[0], w.hosts[back]
	only := func(members control.Bitmap) func() bool {
		return func() bool {
			return founder.reg(0).Committed.Members == members && founder.shown.number == founder.reg(0).Committed.Seq
		}
	}
	w.settle(only(control.Of(founder.reg(0).Slot, other.reg(0).Slot)), sleeper)
	w.happen(Leave, back)
	w.settle(only(control.Of(founder.reg(0).Slot)), sleeper)
	w.settle(func() bool { return other.reg(0).State == control.RegisterVacant }, sleeper)
	w.happen(Back, back)
	w.settle(func() bool { return other.reg(0).State == control.RegisterJoining }, sleeper)
	return w
}

// handover has the leader leave and ask the second to stand, while the third, who takes it for dead,
// stands by itself.
func handover() *World {
	w := standing(3, 1)
	w.prompt = true
	w.happen(Sleep, 2)
	w.happen(Leave, 0)
	w.happen(Tick, 0)
	w.settle(func() bool {
		return slices.ContainsFunc(w.parcels, func(p parcel) bool { return p.frame != nil && p.frame.Kind == control.KindHandOver })
	}, 1, 2)
	return w
}

// founding has two of three founders propose the first instance, when the third boots.
func founding() *World {
	w := New(3, 3)
	w.happen(Boot, 0)
	w.happen(Boot, 1)
	w.settle(w.proposed)
	w.happen(Boot, 2)
	return w
}

// answered has three founders propose the first instance since they and the fourth host answer each other.
func answered() *World {
	w := New(4, 3)
	for i := range w.hosts {
		w.happen(Boot, i)
	}
	w.settle(w.proposed)
	return w
}

// rivals has the second and the third stand, who take the leader for dead, and promise others
// who would follow either.
func rivals(n int) *World {
	w := standing(n, 1)
	w.prompt = true
	w.happen(Sleep, 1)
	w.happen(Sleep, 2)
	for _, h := range w.hosts[3:] {
		h.clock = h.clock.Add(w.nap)
	}
	return w
}

// crossing has the leader of three propose the view without the third while a fourth asks to be
// let in.
func crossing() *World {
	w := New(4, 1)
	for i := range 3 {
		w.happen(Boot, i)
		w.settle(func() bool { return w.agreed(i + 1) })
	}
	w.happen(Boot, 3)
	w.settle(func() bool { return w.hosts[3].reg(0).State == control.RegisterJoining })
	w.happen(Leave, 2)
	w.settle(func() bool {
		a := &w.hosts[0].reg(0).Accepted
		return a.Seq > w.hosts[0].reg(0).Committed.Seq && !a.New.Has(2)
	})
	return w
}

// forgotten has three founders boot without registers, of five members, and hear nothing of the others until one
// proposes another instance.
func forgotten() *World {
	w := standing(5, 3)
	for i := range 3 {
		w.happen(Crash, i)
	}
	for i := range 3 {
		w.happen(Boot, i)
	}
	w.settle(w.proposed, 3, 4)
	return w
}

// proposed reports whether a founder's proposal is on its way.
func (w *World) proposed() bool {
	return slices.ContainsFunc(w.parcels, func(p parcel) bool { return p.says(control.MessagePropose) })
}

// groups is a cluster of all hosts at rest, with a founder in each group.
func groups(n, perGroup int) *World { return NewGroups(n, perGroup, n).stand() }

// machinesOf is a cluster at rest whose hosts have room for two machines each, and run a virtual cluster. The first
// host's user may have another made, which takes the room that is left.
func machinesOf(groups, perGroup int) *World {
	w := NewGroups(groups, perGroup, groups)
	n := len(w.hosts)
	for _, h := range w.hosts {
		w.offers = append(w.offers, vms.Offer(h.peer.Name, 2))
	}
	w.stand()
	w.own(0).user = vms.User{Orders: 2, Count: uint8(n)}
	w.own(n - 1).user = vms.User{Orders: 3, Count: uint8(n)}
	w.happen(Order, n-1)
	w.settle(func() bool { return w.hosts[n-1].user.May() && w.agreed(n) })
	w.parcels = nil
	return w
}

// deserted has a host that runs machines cut off, and the root about to decide the epoch without it.
func deserted() *World {
	w := machinesOf(3, 1)
	w.happen(cut, 2)
	w.settle(func() bool {
		a := &w.hosts[0].reg(control.SeatAt(1)).Accepted
		return a.Seq > w.ledger.latest.Epoch() && !a.New.Has(2)
	})
	return w
}

// succeeding has another seat lead, which tells nobody yet, instead of a root that crashed or slept.
func succeeding(what Kind) *World {
	w := groups(3, 1)
	if what == Crash {
		w.happen(Crash, 0)
	}
	w.settle(func() bool {
		return w.hosts[1].kept[1].asking.Beating != 0 || w.hosts[2].kept[1].asking.Beating != 0
	}, 0)
	return w
}

// decreeing has the root decide, while the leader of the second group is cut off, that its other member
// forms that anew; nobody was told, and the leader is reached again.
func decreeing() *World {
	w := groups(2, 2)
	w.happen(cut, 2)
	w.settle(func() bool {
		return slices.ContainsFunc(w.ledger.appointed, func(a appointment) bool { return a.group == 1 && a.generation == 2 })
	})
	w.happen(heal, 2)
	return w
}

// leaderless has the leader of the second group crash, and the others take it for silent.
func leaderless() *World {
	w := groups(2, 3)
	lead := w.leader(1)
	w.happen(Crash, lead)
	w.settle(func() bool {
		return slices.ContainsFunc(w.in(1), func(h *host) bool { return h.kept[0].asking.Preparing != 0 })
	})
	return w
}

// orphaned has a member of the second group ask the root for help, who heard nobody for long and is
// heard by the root alone.
func orphaned() *World {
	w := groups(2, 3)
	orphan := w.in(1)[2]
	if w.leader(1) == orphan.id {
		orphan = w.in(1)[1]
	}
	w.happen(cut, orphan.id)
	from := w.hosts[0].clock
	w.settle(func() bool {
		return w.hosts[0].clock.Since(from) > w.nap && w.ledger.latest.Top.Len() == len(w.hosts)-1
	})
	w.happen(heal, orphan.id)
	return w
}

// severed has a group cut off until the epoch is without it.
func severed() *World {
	w := groups(3, 2)
	w.happen(cut, 4)
	w.happen(cut, 5)
	w.settle(func() bool { return w.ledger.latest.Top.Of(2) == nil })
	w.happen(heal, 4)
	w.happen(heal, 5)
	return w
}

// alone has the founder boot without registers and hear nothing for long of three others, who are about to decide
// an epoch without it.
func alone() *World {
	w := NewGroups(4, 1, 1).stand()
	w.happen(Crash, 0)
	seat := control.SeatAt(1)
	w.settle(func() bool {
		return slices.ContainsFunc(w.hosts, func(h *host) bool {
			return h.reg(seat).Accepted.Seq != 0 && !h.reg(seat).Accepted.New.Has(control.FirstSeat)
		})
	}, 0)
	w.happen(Boot, 0)
	from := w.hosts[0].clock
	w.settle(func() bool { return w.hosts[0].clock.Since(from) > w.nap }, 1, 2, 3)
	return w
}

// leader is the host that leads a group of level 0.
func (w *World) leader(group uint16) int {
	for _, h := range w.in(group) {
		if h.kept[0].asking.Beating != 0 {
			return h.id
		}
	}
	panic("nobody leads")
}
