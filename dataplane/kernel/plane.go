package kernel

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"unsafe"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// The names of the maps in bpf/.
const (
	MapGroup    = "rc_group"
	mapTally    = "rc_tally"
	mapMember   = "rc_member"
	mapLock     = "rc_lock"
	mapTimer    = "rc_timer"
	mapEvents   = "rc_events"
	mapStats    = "rc_stats"
	MapKey      = "rc_key"
	mapPeer     = "rc_peer"
	mapPace     = "rc_pace"
	mapResult   = "rc_result"
	mapXDPProgs = "rc_xdp_progs"
	mapTCProgs  = "rc_tc_progs"
	mapXDPLogic = "rc_xdp_logic"
	mapTCLogic  = "rc_tc_logic"
)

// The names of the programs in bpf/rollcall.bpf.c, which describes their roles.
const (
	progXDPEntry    = "rc_xdp_door"
	progTCEntry     = "rc_tc_door"
	progXDPDispatch = "rc_xdp_enter"
	progTCDispatch  = "rc_tc_enter"
	progXDPServe    = "rc_xdp_serve"
	progTCServe     = "rc_tc_serve"
	progControl     = "rc_control"
	progWatch       = "rc_watch"
	progTick        = "rc_tick"
)

// Plane is the kernel data plane, in which BPF programs answer frames.
type Plane struct {
	report    plane.Report
	opt       plane.Options
	rails     []*railState
	transport plane.Senders // the sockets of the rails, which receive no frames
	worker    *plane.Worker // makes all requests about devices once the data plane is open (upkeep.go)
	lock      *os.File
	objects
	openSpec         *ebpf.CollectionSpec // the embedded programs, cached only during Open
	hooks            []*hook              // the hooks whose programs are loaded
	registers        registers            // the map rc_group and its layout
	record           *ebpf.Map            // the attach record (record.go)
	pages            *pages
	events           *ring
	poller           *plane.Poller
	ops              opRunner
	tickLoad         *tickLoad // the background load of rc_tick; nil if there is none or its program is in use
	view             *plane.Page
	stamper          *stamper
	pending          plane.Wakes         // wakes from this node's own requests, for the next Wait
	sendErrs         [rules.Levels]error // the send error of each level's last heartbeat
	scratch          [wire.FrameLen]byte
	watcher          *plane.Watcher
	recheckAt        rules.Time                  // when to check a faulty rail again, or 0
	clock            *clock                      // nil if the thread sends the heartbeats
	threadHeartbeats [rules.Levels]atomic.Uint64 // the number of heartbeats that the thread sent
	heartbeatCPU     plane.Processor             // the CPU on which the thread sent the last one
	clockMoves       int                         // the number of consecutive attempts to move the clock to Options.CPUs
	isAligning       bool                        // true while a shift of the clock is scheduled (align.go)
	closed           bool

	clockRemoved bool // true once removeUnusedClock has succeeded

	forwarders forwarders
	datagrams  datagramInput

	// timerPending marks the places whose silence timers have not started yet. The kernel may temporarily refuse to
	// start a timer (seen on Linux 6.18), so Stamp retries until it succeeds.
	timerPending [rules.Places]bool
	// silenceReported holds the arrival time of the heartbeat after which watchSilence last reported each place's leader.
	silenceReported [rules.Places]rules.Time

	predecessor *Predecessor // set only while opening with the registers of a socket data plane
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
	if of.Empty() { // Skip the per-slot history, which a follower does not need.
		snapshot(&t.Asking, &k.pages.tallies[level].Asking)
		return
	}
	snapshot((*tallyPage)(unsafe.Pointer(t)), &k.pages.tallies[level])
	for s := range of.All() {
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
	m := k.maps.Stats
	for i := range uint32(rules.Reasons) {
		if err := m.Lookup(&i, &counts[i]); err != nil {
			return counts // The data plane is closed.
		}
	}
	return counts
}

// Describe implements Plane.
func (k *Plane) Describe() plane.Description {
	k.worker.Warn()
	d := k.report.Description()
	k.describePacing(&d.Pacing)
	return d
}

// Pages implements Plane.
func (k *Plane) Pages() plane.Pages {
	return plane.Pages{
		View:         k.view.FD,
		ViewPage:     k.view.Bytes,
		Register:     k.maps.Group.FD(),
		RegisterSize: int(unsafe.Sizeof(rules.Register{})),
	}
}

// Close implements Plane. The entry programs stay attached, and the pins remain.
func (k *Plane) Close() error {
	if k.closed {
		return nil
	}
	k.closed = true
	_ = k.awaitTick() // The load uses the maps, and its program must be closed with the others.
	if k.worker != nil {
		k.worker.Close()
	}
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
	k.ops.close()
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
		r.handle.close()
		if r.peers != nil {
			errs = append(errs, r.peers.close())
		}
	}
	if k.record != nil {
		errs = append(errs, k.record.Close())
	}
	if k.coll != nil {
		k.coll.Close()
	}
	if k.lock != nil {
		errs = append(errs, k.lock.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close the kernel data plane: %w", err)
	}
	return nil
}

// Wait implements Plane.
func (k *Plane) Wait(deadline rules.Time) (plane.Wakes, error) {
	if err := k.pollTick(); err != nil {
		return plane.Wakes{}, err
	}
	checkAt := k.watchSilence()
	if wakes := k.takeWakes(); wakes.Any() {
		k.poller.Look()
		return wakes, nil
	}
	if k.timerPending != [rules.Places]bool{} { // Stamp tries again.
		deadline = min(deadline, k.Now().Add(plane.LookAgain))
	}
	for {
		interrupted, err := k.poller.Wait(min(deadline, k.due(), checkAt, k.datagramsDue()))
		if err != nil {
			return plane.Wakes{}, fmt.Errorf("wait for events: %w", err)
		}
		k.followNotifications()
		k.sendDueHeartbeats(k.Now())
		checkAt = k.watchSilence()
		interrupted = k.serveDatagrams() || interrupted
		// The ring may be readable while its event is still being written, in which case the loop continues.
		if wakes := k.takeWakes(); wakes.Any() || interrupted || k.Now() >= deadline {
			return wakes, nil
		}
	}
}

// takeWakes returns and clears the wake reasons that have accumulated.
func (k *Plane) takeWakes() plane.Wakes {
	wakes, lost := k.events.drain()
	if lost {
		overdue := k.overdue()
		wakes.Join(&overdue)
	}
	wakes.Join(&k.pending)
	k.pending = plane.Wakes{}
	for _, w := range wakes {
		if w&(rules.WakeSilent|rules.WakeRounds) != 0 { // Silence may mean that the entry program was detached.
			k.startUpkeep("attachments", k.checkAttachmentsNow)
		}
	}
	return wakes
}

// overdue returns the wakes to report after events were lost or were consumed by an earlier daemon. This is necessary
// because the kernel reports each silence only once.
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
func (k *Plane) Apply(c rules.Operation) error {
	p := c.Place()
	if c.Kind == rules.OperationHeartbeat || c.Preparing != 0 {
		if err := k.awaitTick(); err != nil {
			return err
		}
	}
	if c.Kind == rules.OperationVacate {
		c.Incarnation = plane.NewIncarnation()
	}
	if c.Kind == rules.OperationVacate && p == 0 {
		if err := k.LeaveMulticast(); err != nil {
			return fmt.Errorf("leave group: %w", err)
		}
	}
	if c.Kind == rules.OperationJoin && p == 0 {
		if err := k.JoinMulticast(c.Group); err != nil {
			return err
		}
	}
	if err := k.ops.apply(c); err != nil {
		return err
	}
	switch {
	case c.Kind == rules.OperationJoin:
		k.timerPending[p] = true
		k.startPendingTimers()
	case c.Kind == rules.OperationHeartbeat:
		if c.Now != 0 {
			k.heartbeatNow(p)
		}
		k.startClockUpkeep()
	}
	return nil
}

// joinGroup makes the transport and the programs use the multicast address of a level 0 group.
func (k *Plane) joinGroup(group uint16) error {
	if err := k.transport.SetGroup(group); err != nil {
		return fmt.Errorf("join group %d: %w", group, err)
	}
	return k.acceptMulticast(group)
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
		if err := k.awaitTick(); err != nil {
			return err
		}
		b, wake, err := k.ops.deliver(a.At, &a.Frame, k.opt.Keys)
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
		atomic.StoreUint64(&m.Expected, expected) // The programs read this concurrently.
		m.Name = name
	}
	k.transport.SetPeers(level, r)
	return k.worker.Run("roster of level "+strconv.Itoa(int(level)), func() error {
		for _, rail := range k.rails {
			if err := rail.peers.setRoster(level, r); err != nil {
				return err
			}
		}
		return nil
	})
}

// Stamp implements Plane.
func (k *Plane) Stamp(health uint16) {
	// The program runs unless the data plane is closed.
	runOnce(k.stamper.program, k.stamper.packet[:], &skb{mark: rules.DaemonHealth(health, k.opt.MaxSleep)})
	k.startPendingTimers()
	k.startUpkeep("upkeep", k.upkeep)
}

// key has the layout of struct rc_key in bpf/state/maps.h.
type key struct {
	k0, k1  uint64
	present uint32
	_       uint32
}

// SetKeys implements Plane. It installs a new key before advertising it, and stops advertising an old key before
// removing it.
func (k *Plane) SetKeys(keys *wire.Keys) error {
	if err := k.checkKeys(keys); err != nil {
		return err
	}
	if err := PutKeys(k.maps.Key, keys, true); err != nil {
		return err
	}
	if err := k.advertiseKeys(keys); err != nil {
		return err
	}
	k.opt.Keys = keys
	return PutKeys(k.maps.Key, keys, false)
}

// PutKeys updates a key map. If present is true, it writes the keys that k has. Otherwise it clears the slots that k
// leaves empty.
//
// A program may read an entry while it is written, and so combine the old flag with the new bytes or the reverse. An
// empty slot therefore holds random bytes. With zeros, a frame that is signed with a key of zeros could be accepted.
func PutKeys(in *ebpf.Map, k *wire.Keys, present bool) error {
	for slot, secret := range k.Slots {
		if k.Has(uint8(slot)) != present {
			continue
		}
		var e key
		if present {
			e.present = 1
		} else {
			rand.Read(secret[:])
		}
		e.k0, e.k1 = wire.KeyWords(secret)
		if err := in.Put(uint32(slot), plane.BytesOf(&e)); err != nil {
			return fmt.Errorf("write key %d to the BPF map: %w", slot, err)
		}
	}
	return nil
}

// checkKeys returns an error unless keys includes the signing key of every group that this host is in.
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

// advertiseKeys records the key IDs in every register, whose replies advertise them.
func (k *Plane) advertiseKeys(keys *wire.Keys) error {
	for p := range rules.Place(rules.Places) {
		if err := k.ops.apply(keys.Operation(p)); err != nil {
			return err
		}
	}
	return nil
}
