package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/dataplane"
	"rollcall/view"
)

// inboxMax is how many messages and orders wait for the loop. Deferrable messages are refused once deferrableMax wait,
// so that a crowd of joining nodes leaves room for everything else.
const (
	inboxMax      = 512
	deferrableMax = 256
)

// errBusy is why a message or order was not taken.
var errBusy = errors.New("too many messages at once; try again")

// host is the control.Host that the loop drives.
type host interface {
	Step(control.Time, control.HostInput) control.HostOutput
	Deadline() control.Time
	Watch(level uint8) control.Bitmap
	Status(control.Time, *[control.Places]control.Register) control.HostStatus
	Expect(down []string)
	ExpectOutage(nodes []string)
	Overhear(now control.Time, count uint64)
	Health() uint16
}

// announced lists the nodes that are expected to be down, and the nodes with an announced network outage.
type announced struct{ down, outages []string }

// effects are what a step of the host brings about outside the plane. All but record return without waiting.
type effects interface {
	record(*control.InstanceRecord) error // returns when it is on disk; never called by the loop itself
	hold(control.PlaceRosters)
	depart([]control.Departure)
	message(control.Envelope)
	knock(addresses []string, answered func(address string))
	provide(*virtual.Table) // who runs which virtual machine in the view that is published next
	publish(*view.ClusterView)

	remember() // what was to be held, and who departed, for the next daemon
	install(*view.ClusterView)
	ordered([]control.VirtualOutcome)
	event(e *control.Event, hash uint64) // of the view installed, 0 with other events
	validity(valid bool)
	troubled(sending error)  // nil: no longer
	unwritten(trouble error) // with the founder's record; nil: no longer
	look(*snapshot.Host)
	tick()
}

// loop drives the host: the only one that touches host and plane, in one goroutine.
type loop struct {
	host    host
	plane   dataplane.Plane
	effects effects
	inbox   chan input
	disk    scribe

	// follow sees to it that the host knows by which addresses others reach it, before each step but those that the
	// plane calls for, which others may wait for; nil: they never change.
	follow func() error

	answers answers

	overhearer *overhearer

	// announced holds new announcements until the loop passes them to the host. Any goroutine may set it.
	announced atomic.Pointer[announced]

	registers [control.Places]control.Register
	tallies   [control.Levels]*control.Tally // of the levels where this host votes
	shown     [control.Slots]uint32
	nap       time.Duration // between two ticks, and the longest that it sleeps
	nextTick  control.Time
	nextLook  control.Time // at members that were shown as suspect; 0: none were
	unsaved   bool
	sentAt    control.Time    // when the last frames had left
	kept      dataplane.Wakes // that came while a record was written, for the next step
	valid     bool
	patience  time.Duration // for how long others have the processors before a new view is told of
	untold    []untold      // what the last steps brought about, in order
	tellAt    control.Time  // when to tell, where a view was published since; 0: at once
	shownAt   control.Time  // when readers had the last view
	changed   bool          // what others see of this node
	asking    error         // why the last asks could not be sent
	sending   error         // the trouble that was told
	unwritten error         // likewise, with the disk
	resignAt  control.Time  // when to ask others again to lead, while there is such trouble
	ending    atomic.Bool   // the daemon was told to stop

	counts struct{ wakes, steps, frames, messages, views atomic.Uint64 } // frames counts asks other than beats
}

// untold is the output of a step that is yet to be told.
type untold struct {
	*control.HostOutput
	shownAt control.Time // when readers had its view
}

// input is what other goroutines want the host to know.
type input struct {
	control.HostInput
	taken chan<- error // with room for one: after the step, why the host refused the order, if it did; nil: nobody waits
	keys  *keysOrder

	processed func() // called after the step has sent its messages; may be nil
}

// keysOrder has the plane take other keys, and says how that went.
type keysOrder struct {
	keys *dataplane.Keys
	done chan<- error // with room for one
}

func newLoop(h host, p dataplane.Plane, by effects) *loop {
	l := &loop{host: h, plane: p, effects: by, inbox: make(chan input, inboxMax), nap: time.Second, patience: readersFirst}
	l.tallies[0] = new(control.Tally)
	l.disk.write, l.disk.wrote = by.record, p.Interrupt
	return l
}

// offer hands an input to the loop from any goroutine, or returns errBusy.
func (l *loop) offer(in input) error {
	if in.Message != nil && rpc.Deferrable(in.Message) && len(l.inbox) >= deferrableMax {
		return errBusy
	}
	select {
	case l.inbox <- in:
		l.plane.Interrupt()
		return nil
	default:
		return errBusy
	}
}

// setKeys replaces the plane's keys, from any goroutine.
func (l *loop) setKeys(ctx context.Context, keys *dataplane.Keys) error {
	done := make(chan error, 1)
	if err := l.offer(input{keys: &keysOrder{keys, done}}); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the daemon is too busy: %w", ctx.Err())
	}
}

// run turns until ctx ends or something fails that a new start may mend. What is pinned
// keeps serving frames either way.
func (l *loop) run(ctx context.Context) error {
	defer l.endWith(ctx)()
	defer l.overhearer.stop(l.plane)
	for ctx.Err() == nil {
		if err := l.turn(); err != nil {
			return err
		}
	}
	if err := l.resign(); err != nil {
		return err
	}
	l.tell()
	return l.saved()
}

// endWith has the loop wait for nothing once ctx ends, until stop is called.
func (l *loop) endWith(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		l.ending.Store(true)
		l.plane.Interrupt()
	})
}

// resign has others lead rather than this host, if they can: the daemon ends, or stands still.
func (l *loop) resign() error { return l.order(control.OrderResign, "") }

// turn waits for something to happen, takes one step and carries it out.
func (l *loop) turn() error {
	wakes, err := l.plane.Wait(l.deadline())
	if err != nil {
		return err
	}
	l.counts.wakes.Add(1)
	var in input
	select {
	case in = <-l.inbox:
	default:
	}
	wakes.Join(&l.kept)
	l.kept = dataplane.Wakes{}
	in.Wakes, in.Sent, in.Answered = wakes, l.sentAt, l.answers.take()
	if l.unsaved, err = l.keepUp(); err != nil {
		return err
	}
	in.Unsaved = l.unsaved
	if o := in.keys; o != nil {
		o.done <- l.plane.SetKeys(o.keys)
	}

	now := l.plane.Now()
	called := wakes.Any() // others may wait for what comes of it
	if !called {
		l.plane.Stamp(l.host.Health())
	}
	l.read()
	if l.follow != nil && !called {
		if err := l.follow(); err != nil {
			return err
		}
	}
	l.overhearer.poll(now, &l.registers[0], l.host)
	if a := l.announced.Swap(nil); a != nil {
		l.host.Expect(a.down)
		l.host.ExpectOutage(a.outages)
	}
	out, err := l.step(now, in.HostInput)
	if in.processed != nil {
		in.processed()
	}
	if err != nil {
		return err
	}
	l.changed = l.changed || out.View != nil || out.Group != nil || len(out.Events) > 0 || in.taken != nil || in.keys != nil
	if out.View != nil && in.taken == nil {
		return nil // the next turn tells
	}
	if called {
		l.plane.Stamp(l.host.Health())
	}
	l.disk.begin()
	if in.taken == nil && now.Before(l.tellAt) {
		return nil
	}
	l.tell()
	l.show(now)
	if in.taken != nil {
		in.taken <- refusal(in.Order, out.Events)
	}
	return nil
}

// step has the host take a step, and carries it out but for what is to be told.
func (l *loop) step(now control.Time, in control.HostInput) (*control.HostOutput, error) {
	in.Registers, in.Tallies = &l.registers, &l.tallies
	out := l.host.Step(now, in)
	l.counts.steps.Add(1)
	err := l.carry(out)
	if l.tellAt == 0 && (out.View != nil || out.Group != nil || len(out.Rosters) > 0) {
		l.tellAt = l.plane.Now().Add(l.patience)
	}
	l.untold = append(l.untold, untold{&out, l.shownAt})
	return &out, err
}

// refusal is why the host did not carry an order out; nil: it does.
func refusal(o control.Order, events []control.Event) error {
	if o != control.OrderRecover && o != control.OrderAbandon {
		return nil
	}
	for i := range events {
		if e := &events[i]; e.Kind == control.EventRefused {
			return errors.New(e.Why)
		}
	}
	return nil
}

// read copies the registers, and the tallies of the levels where this host votes: above its group
// few hosts do, and a tally is large.
func (l *loop) read() {
	for p := range control.Place(control.Places) {
		level := p.Level()
		var t *control.Tally
		if p.Votes() {
			t = l.tallies[level]
		}
		l.plane.Snapshot(p, &l.registers[p], t, l.host.Watch(level))
		if p.Votes() && t == nil && l.registers[p].State != control.RegisterVacant {
			l.tallies[level] = new(control.Tally)
			l.plane.Snapshot(p, &l.registers[p], l.tallies[level], l.host.Watch(level))
		}
	}
}

// deadline is when to turn again if nothing happens before. A lease that begins, and one that
// ends after the leader's beats fell silent, are told when that happens, while nobody
// wakes for those that the kernel extends.
func (l *loop) deadline() control.Time {
	if len(l.inbox) > 0 || l.kept.Any() || l.answers.any() {
		return 0
	}
	at := min(l.host.Deadline(), max(l.nextTick, l.tellAt))
	if l.nextLook != 0 {
		at = min(at, max(l.nextLook, l.tellAt))
	}
	if l.disk.waits() {
		at = min(at, l.shownAt.Add(readersFirst))
	}
	if l.unsaved { // a disk that is stuck wakes nobody
		at = min(at, l.plane.Now().Add(diskPatience/8))
	}
	if l.tellAt != 0 { // a lease is looked at then, too
		return min(at, l.tellAt)
	}
	r := &l.registers[0]
	if r.State != control.RegisterMember || r.BeatAt == 0 {
		return at
	}
	now := l.plane.Now()
	switch silent := now.Since(r.BeatAt) > 2*r.Interval(); {
	case l.valid && silent:
		at = min(at, r.LeaseUntil, r.UpperUntil)
	case !l.valid && !silent:
		at = min(at, now.Add(r.Interval()))
	}
	return at
}

// carry carries out what a step decided. An error leaves the rest undone: then a register is not what the host takes it
// to be, and only a new start brings the two together.
func (l *loop) carry(out control.HostOutput) error { return control.Carry(&out, l) }

var _ control.Driver = (*loop)(nil)

// Write implements control.Driver.
func (l *loop) Write(r *control.InstanceRecord) { l.disk.put(r) }

// Written implements control.Driver.
func (l *loop) Written() error { return l.saved() }

// Hold implements control.Driver.
func (l *loop) Hold(held control.PlaceRosters) error {
	if level := held.Place.Level(); held.Place.Votes() {
		if err := l.plane.Name(level, held.Rosters[0]); err != nil {
			return fmt.Errorf("name the slots of the group at level %d: %w", level, err)
		}
	}
	l.effects.hold(held)
	return nil
}

// Command implements control.Driver.
func (l *loop) Command(c control.Command) error {
	if err := l.plane.Apply(c); err != nil {
		return fmt.Errorf("command %d to register %d: %w", c.Kind, c.Place(), err)
	}
	return nil
}

// Send implements control.Driver. A frame that cannot leave is as one that was lost on its way.
func (l *loop) Send(frames []control.Outgoing) error {
	l.asking = l.plane.Send(frames)
	l.sentAt = l.plane.Now()
	l.counts.frames.Add(uint64(len(frames)))
	return nil
}

// Message implements control.Driver.
func (l *loop) Message(m control.Envelope) error {
	l.effects.message(m)
	l.counts.messages.Add(1)
	return nil
}

// Knock implements control.Driver.
func (l *loop) Knock(addresses []string) error {
	l.effects.knock(addresses, l.answered)
	return nil
}

// Publish implements control.Driver. What others need not wait for is told later.
func (l *loop) Publish(out *control.HostOutput) error {
	l.sent(cmp.Or(l.asking, l.plane.Trouble()))
	if out.Departures != nil {
		l.effects.depart(out.Departures)
	}
	if out.Virtual != nil { // first: who sees a view takes the table for that one's
		l.effects.provide(out.Virtual)
	}
	if out.View != nil {
		l.effects.publish(out.View)
		l.shownAt = l.plane.Now()
		l.counts.views.Add(1)
	}
	return nil
}

// keepUp reports whether a record is not on disk yet. What needs no disk goes on. Where it fails, or takes long, others
// are asked to lead, since who leads writes down whom it lets in.
func (l *loop) keepUp() (unsaved bool, err error) {
	unsaved, trouble := l.disk.behind()
	l.written(trouble)
	if now := l.plane.Now(); trouble != nil && !now.Before(l.resignAt) {
		l.resignAt = now.Add(diskResign)
		err = l.resign()
	}
	return unsaved, err
}

// saved returns when the records are on disk, however long that takes, or when the daemon is to end and they cannot be
// written. The plane goes on with its part meanwhile, and only the host has to wait.
func (l *loop) saved() error {
	l.disk.begin()
	for {
		unsaved, trouble := l.disk.behind()
		l.written(trouble)
		if !unsaved || trouble != nil && l.ending.Load() {
			return trouble
		}
		wakes, err := l.plane.Wait(l.plane.Now().Add(l.nap))
		if err != nil {
			return err
		}
		l.kept.Join(&wakes)
		l.tick(l.plane.Now())
		l.changed = true // others have seen nothing of this node meanwhile
	}
}

// written tells of trouble with the disk when it begins and when it ends.
func (l *loop) written(trouble error) {
	if (trouble == nil) != (l.unwritten == nil) {
		l.effects.unwritten(trouble)
	}
	l.unwritten = trouble
}

// sent tells of trouble with sending when it begins and when it ends.
func (l *loop) sent(err error) {
	if (err == nil) != (l.sending == nil) {
		l.effects.troubled(err)
	}
	l.sending = err
}

// answers are the addresses whose hosts answered a knock, until the next step.
type answers struct {
	mu sync.Mutex
	of []string
}

// answered has the loop know of an answer, from any goroutine.
func (l *loop) answered(address string) {
	l.answers.mu.Lock()
	l.answers.of = append(l.answers.of, address)
	l.answers.mu.Unlock()
	l.plane.Interrupt()
}

func (a *answers) any() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.of) > 0
}

func (a *answers) take() (all []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all, a.of = a.of, nil
	return all
}

// For how long a daemon that has published a view leaves the processors to the programs that wait for it, and to other
// daemons that share them, before it goes on to the disk, and to the log and the API. Where there are several groups
// most daemons have an epoch before the last ones do, which wait for messages.
const (
	readersFirst = 5 * time.Millisecond
	groupsFirst  = 50 * time.Millisecond
)

// suspicion is how long a member is shown as suspect before this daemon looks again. Whether others answered is no
// reason for the kernel to wake it.
const suspicion = time.Second

// tell does what of the last steps nobody else waits for.
func (l *loop) tell() {
	all := l.untold
	l.untold, l.tellAt = nil, 0
	l.disk.begin()
	if slices.ContainsFunc(all, func(of untold) bool { return len(of.Rosters) > 0 || of.Departures != nil }) {
		l.effects.remember()
	}
	for _, of := range all {
		l.tellOf(&of)
	}
}

func (l *loop) tellOf(out *untold) {
	if out.View != nil {
		l.effects.install(out.View)
	}
	if len(out.Outcomes) > 0 {
		l.effects.ordered(out.Outcomes)
	}
	for i := range out.Events {
		e := &out.Events[i]
		if out.View != nil && e.Kind == control.EventInstalled && e.Level == out.View.Top.Level {
			e.Install = out.shownAt
		}
		l.effects.event(e, hashOf(out.HostOutput, e))
	}
}

// hashOf is that of the view which an event tells was installed.
func hashOf(out *control.HostOutput, e *control.Event) uint64 {
	switch {
	case e.Kind != control.EventInstalled:
	case out.View != nil && e.Level == out.View.Top.Level:
		return out.View.Hash()
	case out.Group != nil && e.Level == 0:
		return out.Group.Hash()
	}
	return 0
}

// show keeps up to date what others see of this node: at once when something happened,
// else with every tick.
func (l *loop) show(now control.Time) {
	if valid := l.registers[0].Valid(now); valid != l.valid {
		l.valid, l.changed = valid, true
		l.effects.validity(valid)
	}
	due := !now.Before(l.nextTick)
	if !due && !l.changed && (l.nextLook == 0 || now.Before(l.nextLook)) {
		return
	}
	l.changed, l.nextLook = false, 0
	tally := l.tallies[0]
	s := &snapshot.Host{At: now, Status: l.host.Status(now, &l.registers), Register: l.registers[0], Asking: tally.Asking}
	if slices.Contains(s.Status.Group.States[:], view.Suspect) {
		l.nextLook = now.Add(suspicion)
	}
	watch := l.host.Watch(0)
	for slot := watch.First(); slot < control.Slots; slot = watch.Next(slot + 1) {
		s.Members = append(s.Members, snapshot.MemberFromTally(slot, tally))
	}
	l.effects.look(s)
	if states := s.States(); states != l.shown {
		l.shown = states
		l.plane.Show(&states)
	}
	l.tick(now)
}

// tick shows once in a nap that the loop turns.
func (l *loop) tick(now control.Time) {
	if !now.Before(l.nextTick) {
		l.nextTick = now.Add(l.nap)
		l.effects.tick()
	}
}
