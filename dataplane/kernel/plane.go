package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// The maps of bpf/maps.h.
const (
	MapGroup    = "rc_group"
	mapTally    = "rc_tally"
	mapMember   = "rc_member"
	mapLock     = "rc_lock"
	mapTimer    = "rc_timer"
	mapEvents   = "rc_events"
	mapStats    = "rc_stats"
	MapKey      = "rc_key"
	mapHost     = "rc_host"
	mapPeer     = "rc_peer"
	mapPace     = "rc_pace"
	mapXDPProgs = "rc_xdp_progs"
	mapTCProgs  = "rc_tc_progs"
	mapXDPLogic = "rc_xdp_logic"
	mapTCLogic  = "rc_tc_logic"
	mapXDPAgent = "rc_xdp_agent" // not pinned: emptied when this process ends
	mapTCAgent  = "rc_tc_agent"
)

// The programs of bpf/.
const (
	progXDPDoor  = "rc_xdp_door"
	progTCDoor   = "rc_tc_door"
	progXDPEnter = "rc_xdp_enter"
	progTCEnter  = "rc_tc_enter"
	progXDPServe = "rc_xdp_serve"
	progTCServe  = "rc_tc_serve"
	progTick     = "rc_tick"
)

// Plane is the plane whose frames the kernel serves by itself.
type Plane struct {
	report    plane.Report
	opt       plane.Options
	rails     []*ownRail
	transport plane.Rails // of the same
	lock      *os.File
	coll      *ebpf.Collection
	carries   *ebpf.CollectionSpec // what this build carries, while the plane is opened
	hooks     []*hook              // that doors may hang at
	registers registers            // that its programs work with
	door      *ebpf.Map            // record of what is attached
	pages     *pages
	events    *ring
	poller    *plane.Poller
	channel   channel
	view      *plane.Page
	stamper   *stamper
	pending   plane.Wakes         // raised by own asks; the next Wait reports them
	trouble   [rules.Levels]error // with sending the last beats
	scratch   [wire.FrameLen]byte
	watcher   *plane.Watcher
	healAt    rules.Time                  // something is wrong with a rail: when to look again; 0: all are well
	rosters   [rules.Levels]*rules.Roster // the last ones named
	clock     *clock                      // nil: the thread keeps the beat
	beaten    [rules.Levels]atomic.Uint64 // beats that the thread sent
	beatOn    plane.Processor             // the last of them
	closed    bool

	forwarders forwarders

	// unwatched are the places whose silence timers are yet to be started. The kernel was seen to refuse one for the
	// moment (6.18, two of six daemons that joined at once); it is asked for again until it is there.
	unwatched [rules.Places]bool

	predecessor *Predecessor // is set only while the plane is being opened with the registers of a socket plane
}

var _ plane.Plane = (*Plane)(nil)

// Now implements Plane.
func (k *Plane) Now() rules.Time { return k.poller.Now() }

// Snapshot implements Plane.
func (k *Plane) Snapshot(p rules.Place, r *rules.Register, t *rules.Tally, of rules.Bitmap) {
	snapshot(r, &k.pages.registers[p])
	if t == nil {
		return
	}
	level := p.Level()
	if of.Empty() { // who asks nobody hears nobody, and has no reason to go through all slots
		snapshot(&t.Asking, &k.pages.tallies[level].Asking)
		return
	}
	snapshot((*tallyPage)(unsafe.Pointer(t)), &k.pages.tallies[level])
	for s := of.First(); s < rules.Slots; s = of.Next(s + 1) {
		snapshot(&t.Members[s], &k.pages.members[level][s])
	}
}

// Show implements Plane.
func (k *Plane) Show(states *[rules.Slots]uint32) {
	for s := range states {
		atomic.StoreUint32(&k.pages.members[0][s].State, states[s])
	}
}

// Stats implements Plane.
func (k *Plane) Stats() (counts [rules.Reasons]uint64) {
	m := k.coll.Maps[mapStats]
	for i := range uint32(rules.Reasons) {
		if err := m.Lookup(&i, &counts[i]); err != nil {
			return counts // the plane is closed
		}
	}
	return counts
}

// Describe implements Plane.
func (k *Plane) Describe() plane.Description {
	d := k.report.Description()
	k.paced(&d.Pacing)
	return d
}

// Pages implements Plane.
func (k *Plane) Pages() plane.Pages {
	return plane.Pages{
		View:         k.view.FD,
		ViewPage:     k.view.Bytes,
		Register:     k.coll.Maps[MapGroup].FD(),
		RegisterSize: int(unsafe.Sizeof(rules.Register{})),
	}
}

// Close implements Plane. The door, and all that is pinned, stays.
func (k *Plane) Close() error {
	if k.closed {
		return nil
	}
	k.closed = true
	var errs []error
	errs = append(errs, k.transport.Close())
	if k.poller != nil {
		k.poller.Close()
	}
	if k.events != nil {
		k.events.close()
	}
	if k.pages != nil {
		k.pages.close()
	}
	if k.view != nil {
		errs = append(errs, k.view.Close())
	}
	if k.stamper != nil {
		errs = append(errs, k.stamper.program.Close())
	}
	if k.watcher != nil {
		errs = append(errs, k.watcher.Close())
	}
	if k.clock != nil {
		k.clock.close()
	}
	for _, r := range k.rails {
		r.held.close()
		if r.peers != nil {
			errs = append(errs, r.peers.close())
		}
	}
	if k.door != nil {
		errs = append(errs, k.door.Close())
	}
	if k.coll != nil {
		k.coll.Close()
	}
	if k.lock != nil {
		errs = append(errs, k.lock.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close kernel plane: %w", err)
	}
	return nil
}

// Wait implements Plane.
func (k *Plane) Wait(deadline rules.Time) (plane.Wakes, error) {
	if wakes := k.wakes(); wakes.Any() {
		k.poller.Look()
		return wakes, nil
	}
	now := k.Now()
	k.keepDoors(now) // now that nothing else calls
	deadline = min(deadline, k.mendAt(now))
	for {
		interrupted, err := k.poller.Wait(min(deadline, k.due()))
		if err != nil {
			return plane.Wakes{}, fmt.Errorf("wait for events: %w", err)
		}
		if k.poller.Has(k.watcher.FD) {
			k.watcher.Clear()
			k.heal()
			k.lookAtDoors()
		}
		k.followRoutes()
		k.beatWhatIsDue(k.Now())
		// An event that is still being written is none yet.
		if wakes := k.wakes(); wakes.Any() || interrupted || k.Now() >= deadline {
			return wakes, nil
		}
	}
}

// wakes takes what there is to report.
func (k *Plane) wakes() plane.Wakes {
	wakes, lost := k.events.drain()
	if lost {
		overdue := k.overdue()
		wakes.Join(&overdue)
	}
	wakes.Join(&k.pending)
	k.pending = plane.Wakes{}
	for _, w := range wakes {
		if w&(rules.WakeSilent|rules.WakeRounds) != 0 { // whoever hears nobody may be deaf
			k.doubtDoors()
		}
	}
	return wakes
}

// overdue finds the wakes to report when events were lost, or taken by a daemon that is no
// more. The kernel tells of a silence only once.
func (k *Plane) overdue() (wakes plane.Wakes) {
	for p := range wakes {
		var r rules.Register
		snapshot(&r, &k.pages.registers[p])
		wakes[p] = plane.Overdue(rules.Place(p), &r, k.Now())
	}
	return wakes
}

// Interrupt implements Plane.
func (k *Plane) Interrupt() { k.poller.Interrupt() }

// Apply implements Plane.
func (k *Plane) Apply(c rules.Command) error {
	p := c.Place()
	if c.Kind == rules.CommandVacate {
		c.Incarnation = plane.NewIncarnation()
	}
	if c.Kind == rules.CommandVacate && p == 0 {
		if err := k.transport.LeaveGroup(); err != nil {
			return fmt.Errorf("leave group: %w", err)
		}
	}
	if c.Kind == rules.CommandJoin && p == 0 {
		if err := k.takePart(c.Group); err != nil {
			return err
		}
	}
	if err := k.channel.apply(c); err != nil {
		return err
	}
	switch {
	case c.Kind == rules.CommandJoin:
		k.unwatched[p] = true
		k.watch()
	case c.Kind == rules.CommandBeat:
		if c.Now != 0 {
			k.beatNow(p)
		}
		k.keepPace()
	}
	return nil
}

// takePart lets the transport and the programs take part in a group of level 0.
func (k *Plane) takePart(group uint16) error {
	if err := k.transport.SetGroup(group); err != nil {
		return fmt.Errorf("join group %d: %w", group, err)
	}
	return k.answerFor(group)
}

// watch starts the silence timers that do not run.
func (k *Plane) watch() {
	for p := range k.unwatched {
		k.unwatched[p] = k.unwatched[p] && k.channel.watch(rules.Place(p)) != nil
	}
}

// Send implements Plane.
func (k *Plane) Send(out []rules.Outgoing) error {
	var first error
	for i := range out {
		for _, a := range plane.Parcels(&out[i], k.pages.registers, &k.pages.members[out[i].Place.Level()]) {
			first = cmp.Or(first, k.send(out[i].Place, &a))
		}
	}
	return first
}

func (k *Plane) send(from rules.Place, a *plane.Parcel) error {
	var signed []byte
	var first error
	if a.Own {
		b, wake, err := k.channel.deliver(a.At, &a.Frame, k.opt.Keys)
		k.pending.Delivered(from, a.At, wake)
		signed, first = b, err
	}
	if a.To.Empty() {
		return first
	}
	if signed == nil {
		a.Frame.Sent = cmp.Or(a.Frame.Sent, k.Now())
		signed = wire.AppendFrame(k.scratch[:0], &a.Frame, k.opt.Keys)
	}
	return cmp.Or(first, k.transport.Send(from.Level(), signed, a.To))
}

// Name implements Plane.
func (k *Plane) Name(level uint8, r *rules.Roster) error {
	for slot := range k.pages.members[level] {
		m := &k.pages.members[level][slot]
		var name [64]byte
		var expected uint64
		if s := r.At(uint16(slot)); s != nil {
			copy(name[:len(name)-1], s.Name)
			expected = s.Incarnation
		}
		atomic.StoreUint64(&m.Expected, expected) // others read it meanwhile
		m.Name = name
	}
	k.rosters[level] = r
	k.transport.SetPeers(level, r)
	for _, rail := range k.rails {
		if err := rail.peers.name(level, r); err != nil {
			return err
		}
	}
	return nil
}

// Stamp implements Plane.
func (k *Plane) Stamp(health uint16) {
	// It fails only when the plane is closed.
	runOnce(k.stamper.program, k.stamper.packet[:], nil, &skb{mark: rules.DaemonHealth(health, k.opt.Nap)})
	k.watch()
	if k.healAt != 0 && !k.Now().Before(k.healAt) {
		k.heal()
	}
	for _, r := range k.rails {
		r.peers.follow(k.Now())
	}
	k.keepPace()
}

// key is struct rc_key of bpf/maps.h.
type key struct {
	k0, k1  uint64
	present uint32
	_       uint32
}

// SetKeys implements Plane. No member is told of a key before the programs take it, and each is
// told that it is gone before they no longer do.
func (k *Plane) SetKeys(keys *wire.Keys) error {
	if err := k.checkKeys(keys); err != nil {
		return err
	}
	if err := PutKeys(k.coll.Maps[MapKey], keys, true); err != nil {
		return err
	}
	if err := k.tellKeys(keys); err != nil {
		return err
	}
	k.opt.Keys = keys
	return PutKeys(k.coll.Maps[MapKey], keys, false)
}

// PutKeys gives programs the keys that are present, or takes away those that are not.
func PutKeys(in *ebpf.Map, k *wire.Keys, present bool) error {
	for slot, secret := range k.Slots {
		if k.Has(uint8(slot)) != present {
			continue
		}
		var e key
		if present {
			e.present = 1
			e.k0, e.k1 = wire.KeyWords(secret)
		}
		if err := in.Put(uint32(slot), plane.BytesOf(&e)); err != nil {
			return fmt.Errorf("tell the kernel of key %d: %w", slot, err)
		}
	}
	return nil
}

// checkKeys reports whether the host can go on in all its groups with these keys.
func (k *Plane) checkKeys(keys *wire.Keys) error {
	for p := range k.pages.registers {
		var r rules.Register
		snapshot(&r, &k.pages.registers[p])
		if err := keys.MayReplace(&r); err != nil {
			return err
		}
	}
	return nil
}

// tellKeys tells every register of the keys.
func (k *Plane) tellKeys(keys *wire.Keys) error {
	for p := range rules.Place(rules.Places) {
		if err := k.channel.apply(keys.Command(p)); err != nil {
			return err
		}
	}
	return nil
}
