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
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/view"
)

// inboxMax is the number of messages and commands that may wait for the loop. Deferrable messages are refused once
// deferrableMax are waiting, so that a crowd of joining nodes leaves room for everything else.
const (
	inboxMax      = 512
	deferrableMax = 256
)

// errBusy reports that the loop's inbox is full.
var errBusy = errors.New("too many pending messages; try again")

// host is the part of control.Host, the protocol's state machine, that the loop uses.
type host interface {
	Step(rules.Time, protocol.HostInput) protocol.HostOutput
	Deadline() rules.Time
	Watch(level uint8) rules.Bitmap
	Status(rules.Time, *[rules.Places]rules.Register) protocol.HostStatus
	Expect(down []string)
	Demote(degraded []string)
	ExpectOutage(nodes []string)
	Overhear(now rules.Time, count uint64)
	Health() uint16
	ElectionProbes() []rules.Outgoing
}

// announced lists the nodes that are expected to be down, and the nodes with an announced network outage.
type announced struct{ down, outages []string }

// effects performs the results of a step that lie outside the data plane. No method blocks, except for writeRecord. The
// first group of methods is called during the step. The others are called after the urgent work is done.
type effects interface {
	// writeRecord returns when the record is on disk. Only the recordWriter calls it.
	writeRecord(*record.InstanceRecord) error
	setRosters(protocol.PlaceRosters)
	setDepartures([]protocol.Departure)
	setFounders(*record.FounderList)
	observe(*protocol.Message) // observe precedes the step that handles a received message.
	send(protocol.Envelope)
	flush() // flush follows the last send of a step.
	probe(addresses []string, answered func(address string))
	beforePublish(*protocol.HostOutput) // beforePublish passes the output of every step to the other parts.
	publish(*view.ClusterView)
	withdraw()

	saveCache()                    // saveCache saves the rosters and departures for the next daemon.
	noteLeavers([]protocol.Leaver) // noteLeavers precedes install if both belong to one step.
	install(*view.ClusterView)
	afterInstall(*protocol.HostOutput)    // afterInstall passes that output to them again.
	event(e *protocol.Event, hash uint64) // hash is that of the installed view, or 0 for other events.
	reportValidity(valid bool)
	reportSendError(sending error) // called with nil when sending works again
	reportDiskError(diskErr error) // reports a failure to write the founder's record, or nil when it ends
	publishSnapshot(*snapshot.Host)
	tick()
}

// loop is the daemon's event loop. It runs in one goroutine, and is the only code that steps the protocol and changes
// the state of the data plane. It must make no call that can wait for a lock of the kernel, a disk or a name service.
//
// Each iteration waits for a wake-up, reads the registers, runs one step and performs its urgent results: commands,
// frames, messages and the shared view. The rest (the log, hooks, the API's snapshot and the disk) is deferred for
// reportDelay, so that it does not compete with programs that wait for the view.
type loop struct {
	host    host
	plane   plane.Plane
	effects effects
	inbox   chan *input
	disk    recordWriter

	// beforeStep checks for address changes and runs other housekeeping. It is skipped if the data plane caused the
	// step, because other nodes may be waiting for the result. It may be nil.
	beforeStep func() error

	probeAnswers probeAnswers

	overhearer *overhearer
	clock      *window.Clock // clock aligns the ticks with those of the other daemons. It may be nil.

	// announced holds new announcements until the loop passes them to the host. Any goroutine may set it.
	announced atomic.Pointer[announced]
	// degraded holds a new list of degraded nodes in the same way.
	degraded atomic.Pointer[[]string]

	registers       [rules.Places]rules.Register
	tallies         [rules.Levels]*rules.Tally // nil for a level above 0 at which this node has never voted
	publishedStates [rules.Slots]uint32        // the member states that the data plane received last
	maxSleep        time.Duration              // the time between ticks, which is also the longest sleep
	nextTick        rules.Time
	nextRecheck     rules.Time      // when to recheck members that are shown as suspect; 0 if there are none
	unsaved         bool            // whether a record is waiting to be written to disk
	sentAt          rules.Time      // when the last frames were sent
	deferredWakes   plane.Wakes     // wake-ups that arrived while the loop waited for the disk
	valid           bool            // whether the lease was valid when it was last reported
	reportDelay     time.Duration   // how long reporting is deferred after a new view
	pending         []pendingOutput // the outputs that have not been reported yet, in order
	reportAt        rules.Time      // when to report them; 0 means immediately
	publishedAt     rules.Time      // when the last view was published to readers
	changed         bool            // whether the published snapshot is out of date
	lastSendErr     error           // the error of the last Send
	reportedSendErr error           // the send error that was last reported
	reportedDiskErr error           // the disk error that was last reported
	resignAt        rules.Time      // when to try again to transfer leadership while the disk fails
	leaving         bool            // whether the node was asked to leave, and has not been asked to join since
	stopping        atomic.Bool     // whether the daemon is shutting down

	counts struct{ wakes, steps, frames, messages, views atomic.Uint64 } // frames excludes heartbeats
}

// pendingOutput is the output of a step that has not been reported yet.
type pendingOutput struct {
	*protocol.HostOutput
	publishedAt rules.Time // when its view was published to readers
}

// input is a message, command or key change that another goroutine passes to the loop.
type input struct {
	protocol.HostInput
	// done receives nil or the reason for a refusal after the step. It must be buffered, and may be nil.
	done chan<- error
	keys *keyChange

	processed func() // called after the step has sent its messages; may be nil
}

// keyChange asks the loop to replace the data plane's keys.
type keyChange struct {
	keys *wire.Keys
	done chan<- error // receives the result; must be buffered
}

func newLoop(h host, p plane.Plane, fx effects) *loop {
	l := &loop{host: h, plane: p, effects: fx, inbox: make(chan *input, inboxMax), maxSleep: time.Second, reportDelay: singleGroupReportDelay}
	l.tallies[0] = new(rules.Tally)
	l.disk.write, l.disk.wake = fx.writeRecord, p.Interrupt
	return l
}

// electionProbes returns the probes of the current state machine, which leaveAsPrevious may have replaced.
func (l *loop) electionProbes() []rules.Outgoing { return l.host.ElectionProbes() }

// offer queues an input for the loop, or returns errBusy. Any goroutine may call it.
func (l *loop) offer(in input) error {
	err := l.enqueue(in)
	if err == nil {
		l.plane.Interrupt()
	}
	return err
}

// enqueue is like offer, but does not wake the loop.
func (l *loop) enqueue(in input) error {
	if in.Message != nil && rpc.Deferrable(in.Message) && len(l.inbox) >= deferrableMax {
		return errBusy
	}
	select {
	case l.inbox <- &in:
		return nil
	default:
		return errBusy
	}
}

// demote replaces the list of degraded nodes, which rank last for leadership. Any goroutine may call it.
func (l *loop) demote(names []string) {
	l.degraded.Store(&names)
	l.plane.Interrupt()
}

// setKeys replaces the data plane's keys. Any goroutine may call it.
func (l *loop) setKeys(ctx context.Context, keys *wire.Keys) error {
	done := make(chan error, 1)
	if err := l.offer(input{keys: &keyChange{keys, done}}); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the daemon is too busy: %w", ctx.Err())
	}
}

// run iterates until ctx ends or an error occurs that only a restart can fix. In both cases the pinned BPF programs
// keep answering frames.
func (l *loop) run(ctx context.Context) error {
	defer l.stopWaitingOn(ctx)()
	defer l.overhearer.stop(l.plane)
	for ctx.Err() == nil {
		if err := l.iterate(); err != nil {
			return err
		}
	}
	if err := l.resign(); err != nil {
		return err
	}
	l.report()
	return l.awaitDisk()
}

// stopWaitingOn makes the loop stop waiting when ctx ends. Calling stop cancels that.
func (l *loop) stopWaitingOn(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		l.stopping.Store(true)
		l.plane.Interrupt()
	})
}

// resign transfers leadership to another node if possible. It is used at shutdown and when the disk fails.
func (l *loop) resign() error { return l.runCommand(protocol.CommandResign, "") }

// iterate waits for a wake-up or a deadline, runs one step and performs its results.
func (l *loop) iterate() error {
	wakes, err := l.plane.Wait(l.deadline())
	if err != nil {
		return err
	}
	l.counts.wakes.Add(1)
	var in input
	select {
	case next := <-l.inbox:
		in = *next
	default:
	}
	wakes.Join(&l.deferredWakes)
	l.deferredWakes = plane.Wakes{}
	in.Wakes, in.Sent, in.Answered = wakes, l.sentAt, l.probeAnswers.take()
	if l.unsaved, err = l.checkDisk(); err != nil {
		return err
	}
	in.Unsaved = l.unsaved
	if change := in.keys; change != nil {
		change.done <- l.plane.SetKeys(change.keys)
	}

	now := l.plane.Now()
	urgent := wakes.Any() // Other nodes may be waiting for the result of this step.
	if !urgent {
		l.plane.Stamp(l.host.Health())
	}
	l.readRegisters()
	if l.beforeStep != nil && !urgent {
		if err := l.beforeStep(); err != nil {
			return err
		}
	}
	l.overhearer.poll(now, &l.registers[0], l.host)
	if a := l.announced.Swap(nil); a != nil {
		l.host.Expect(a.down)
		l.host.ExpectOutage(a.outages)
	}
	if names := l.degraded.Swap(nil); names != nil {
		l.host.Demote(*names)
	}
	out, err := l.step(now, in.HostInput)
	if in.processed != nil {
		in.processed()
	}
	if err != nil {
		return err
	}
	l.changed = l.changed || out.View != nil || out.Group != nil || len(out.Events) > 0 || in.done != nil || in.keys != nil
	if urgent { // Every step must stamp, because a leader's kernel resigns if a wake-up seems to be ignored.
		l.plane.Stamp(l.host.Health())
	}
	if out.View != nil && in.done == nil {
		return nil // The next iteration reports the view.
	}
	l.disk.start()
	if in.done == nil && now.Before(l.reportAt) {
		return nil
	}
	l.report()
	l.updateSnapshot(now)
	if in.done != nil {
		in.done <- refusal(in.Command, out.Events)
	}
	return nil
}

// step runs one step of the protocol and performs its urgent results. It queues the rest for report.
func (l *loop) step(now rules.Time, in protocol.HostInput) (*protocol.HostOutput, error) {
	in.Registers, in.Tallies = &l.registers, &l.tallies
	if in.Message != nil {
		l.effects.observe(in.Message)
	}
	if in.Command == protocol.CommandLeave || in.Command == protocol.CommandJoin {
		l.leaving = in.Command == protocol.CommandLeave
	}
	out := l.host.Step(now, in)
	l.counts.steps.Add(1)
	err := l.perform(out)
	if l.reportAt == 0 && (out.View != nil || out.Group != nil || len(out.Rosters) > 0) {
		l.reportAt = l.plane.Now().Add(l.reportDelay)
	}
	l.pending = append(l.pending, pendingOutput{&out, l.publishedAt})
	return &out, err
}

// refusal returns the reason why the protocol refused CommandRecover or CommandAbandon. It returns nil if the protocol
// accepted the command, and for all other commands.
func refusal(o protocol.Command, events []protocol.Event) error {
	if o != protocol.CommandRecover && o != protocol.CommandAbandon {
		return nil
	}
	for i := range events {
		if e := &events[i]; e.Kind == protocol.EventRefused {
			return errors.New(e.Why)
		}
	}
	return nil
}

// readRegisters copies the registers from the data plane, and the tallies of the levels at which this node votes. A
// tally is large and few nodes vote above level 0, so those tallies are allocated on demand.
func (l *loop) readRegisters() {
	for p := range rules.Place(rules.Places) {
		level := p.Level()
		var t *rules.Tally
		if p.Votes() {
			t = l.tallies[level]
		}
		l.plane.Snapshot(p, &l.registers[p], t, l.host.Watch(level))
		if p.Votes() && t == nil && l.registers[p].State != rules.RegisterVacant {
			l.tallies[level] = new(rules.Tally)
			l.plane.Snapshot(p, &l.registers[p], l.tallies[level], l.host.Watch(level))
		}
	}
}

// deadline returns the time of the next iteration if no wake-up comes first. The loop wakes to report that a lease has
// begun, or has expired after the leader fell silent. It does not wake while the kernel keeps extending the lease.
func (l *loop) deadline() rules.Time {
	if len(l.inbox) > 0 || l.deferredWakes.Any() || l.probeAnswers.any() {
		return 0
	}
	at := min(l.host.Deadline(), max(l.nextTick, l.reportAt))
	if l.nextRecheck != 0 {
		at = min(at, max(l.nextRecheck, l.reportAt))
	}
	if l.disk.needsStart() {
		at = min(at, l.publishedAt.Add(singleGroupReportDelay))
	}
	if l.unsaved { // Poll, because a hung disk causes no wake-up.
		at = min(at, l.plane.Now().Add(diskTimeout/8))
	}
	if l.reportAt != 0 { // That iteration also checks the lease.
		return min(at, l.reportAt)
	}
	r := &l.registers[0]
	if r.State != rules.RegisterMember || r.HeartbeatAt == 0 {
		return at
	}
	now := l.plane.Now()
	switch silent := now.Since(r.HeartbeatAt) > 2*r.Interval(); {
	case l.valid && silent:
		at = min(at, r.LeaseUntil, r.UpperUntil)
	case !l.valid && !silent:
		at = min(at, now.Add(r.Interval()))
	}
	return at
}

// perform executes the output of a step. After an error the remaining actions are skipped, so a register may differ
// from what the protocol assumes. Only a restart makes them consistent again.
func (l *loop) perform(out protocol.HostOutput) error { return control.Carry(&out, l) }

var _ control.Driver = (*loop)(nil)

// Write implements control.Driver. It queues the founder's record for the disk.
func (l *loop) Write(r *record.InstanceRecord) { l.disk.put(r) }

// Written implements control.Driver. It waits until all records are on disk.
func (l *loop) Written() error { return l.awaitDisk() }

// Hold implements control.Driver. It passes the rosters of one membership to the data plane and the effects.
func (l *loop) Hold(held protocol.PlaceRosters) error {
	if level := held.Place.Level(); held.Place.Votes() {
		if err := l.plane.Name(level, held.Rosters[0]); err != nil {
			return fmt.Errorf("load the roster of level %d into the data plane: %w", level, err)
		}
	}
	l.effects.setRosters(held)
	return nil
}

// Operate implements control.Driver.
func (l *loop) Operate(c rules.Operation) error {
	if err := l.plane.Apply(c); err != nil {
		return fmt.Errorf("apply command %d to register %d: %w", c.Kind, c.Place(), err)
	}
	return nil
}

// Send implements control.Driver. A frame that cannot be sent is treated like one that the network lost.
func (l *loop) Send(frames []rules.Outgoing) error {
	l.lastSendErr = l.plane.Send(frames)
	l.sentAt = l.plane.Now()
	l.counts.frames.Add(uint64(len(frames)))
	return nil
}

// Message implements control.Driver.
func (l *loop) Message(m protocol.Envelope) error {
	l.effects.send(m)
	l.counts.messages.Add(1)
	return nil
}

// SendTCPProbes implements control.Driver. It sends a TCP probe to each address.
func (l *loop) SendTCPProbes(addresses []string) error {
	l.effects.probe(addresses, l.probeAnswered)
	return nil
}

// Publish implements control.Driver. It only flushes the messages and publishes the view; report does the rest later.
func (l *loop) Publish(out *protocol.HostOutput) error {
	l.effects.flush()
	l.noteSendError(cmp.Or(l.lastSendErr, l.plane.Trouble()))
	if out.Departures != nil {
		l.effects.setDepartures(out.Departures)
	}
	if out.Founders != nil {
		l.effects.setFounders(out.Founders)
	}
	if out.Withdrawn {
		l.effects.withdraw()
	}
	l.effects.beforePublish(out)
	if out.View != nil {
		l.effects.publish(out.View)
		l.publishedAt = l.plane.Now()
		l.counts.views.Add(1)
	}
	return nil
}

// checkDisk reports whether a record is still waiting to be written. Steps that do not depend on it continue. If the
// write fails or takes too long, the node transfers leadership, because a leader must record the members that it
// admits.
func (l *loop) checkDisk() (unsaved bool, err error) {
	unsaved, diskErr := l.disk.status()
	l.noteDiskError(diskErr)
	if now := l.plane.Now(); diskErr != nil && !now.Before(l.resignAt) {
		l.resignAt = now.Add(diskResignEvery)
		err = l.resign()
	}
	return unsaved, err
}

// awaitDisk waits until all records are on disk, however long that takes. It gives up only if the write fails while the
// daemon is shutting down. The data plane keeps running meanwhile.
func (l *loop) awaitDisk() error {
	l.disk.start()
	for {
		unsaved, diskErr := l.disk.status()
		l.noteDiskError(diskErr)
		if !unsaved || diskErr != nil && l.stopping.Load() {
			return diskErr
		}
		wakes, err := l.plane.Wait(l.plane.Now().Add(l.maxSleep))
		if err != nil {
			return err
		}
		l.deferredWakes.Join(&wakes)
		l.tick(l.plane.Now())
		l.changed = true // No snapshot was published during the wait.
	}
}

// noteDiskError reports when disk errors begin and when they end.
func (l *loop) noteDiskError(diskErr error) {
	if (diskErr == nil) != (l.reportedDiskErr == nil) {
		l.effects.reportDiskError(diskErr)
	}
	l.reportedDiskErr = diskErr
}

// noteSendError reports when send errors begin and when they end.
func (l *loop) noteSendError(err error) {
	if (err == nil) != (l.reportedSendErr == nil) {
		l.effects.reportSendError(err)
	}
	l.reportedSendErr = err
}

// probeAnswers collects the addresses that answered a TCP probe, until the next step takes them.
type probeAnswers struct {
	mu        sync.Mutex
	addresses []string
}

// probeAnswered records an answer to a TCP probe and wakes the loop. Any goroutine may call it.
func (l *loop) probeAnswered(address string) {
	l.probeAnswers.mu.Lock()
	l.probeAnswers.addresses = append(l.probeAnswers.addresses, address)
	l.probeAnswers.mu.Unlock()
	l.plane.Interrupt()
}

func (a *probeAnswers) any() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.addresses) > 0
}

func (a *probeAnswers) take() (all []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all, a.addresses = a.addresses, nil
	return all
}

// After it has published a view, the daemon leaves the CPU to the programs that wait for the view, and to any other
// daemons on the same CPUs. Only after this delay does it update the disk, the log and the API. The delay is longer
// with several groups, because some daemons then need a message before they can install the epoch.
const (
	singleGroupReportDelay = 5 * time.Millisecond
	multiGroupReportDelay  = 50 * time.Millisecond
)

// suspectRecheck is the time after which the loop rechecks a member that is shown as suspect. The kernel does not wake
// the daemon when that member answers again.
const suspectRecheck = time.Second

// report performs the deferred results of the last steps: saving state, recording views and logging events.
func (l *loop) report() {
	all := l.pending
	l.pending, l.reportAt = nil, 0
	l.disk.start()
	changesCache := func(o pendingOutput) bool { return len(o.Rosters) > 0 || o.Departures != nil || o.Founders != nil }
	if slices.ContainsFunc(all, changesCache) {
		l.effects.saveCache()
	}
	for _, output := range all {
		l.reportOutput(&output)
	}
}

func (l *loop) reportOutput(out *pendingOutput) {
	if len(out.Left) > 0 {
		l.effects.noteLeavers(out.Left)
	}
	if out.View != nil {
		l.effects.install(out.View)
	}
	l.effects.afterInstall(out.HostOutput)
	for i := range out.Events {
		e := &out.Events[i]
		if out.View != nil && e.Kind == protocol.EventInstalled && e.Level == out.View.Top.Level {
			e.Install = out.publishedAt
		}
		l.effects.event(e, hashOf(out.HostOutput, e))
	}
}

// hashOf returns the hash of the view that an event reports as installed, or 0 for other events.
func hashOf(out *protocol.HostOutput, e *protocol.Event) uint64 {
	switch {
	case e.Kind != protocol.EventInstalled:
	case out.View != nil && e.Level == out.View.Top.Level:
		return out.View.Hash()
	case out.Group != nil && e.Level == 0:
		return out.Group.Hash()
	}
	return 0
}

// updateSnapshot publishes the node's state for the API and the data plane. It does so if something has changed, and
// otherwise once per tick.
func (l *loop) updateSnapshot(now rules.Time) {
	if valid := l.registers[0].Valid(now); valid != l.valid {
		l.valid, l.changed = valid, true
		l.effects.reportValidity(valid)
	}
	due := !now.Before(l.nextTick)
	if !due && !l.changed && (l.nextRecheck == 0 || now.Before(l.nextRecheck)) {
		return
	}
	l.changed, l.nextRecheck = false, 0
	tally := l.tallies[0]
	s := &snapshot.Host{At: now, Status: l.host.Status(now, &l.registers), Register: l.registers[0], Asking: tally.Asking}
	if slices.Contains(s.Status.Group.States[:], view.Suspect) {
		l.nextRecheck = now.Add(suspectRecheck)
	}
	watch := l.host.Watch(0)
	for slot := range watch.All() {
		s.Members = append(s.Members, snapshot.MemberFromTally(slot, tally))
	}
	l.effects.publishSnapshot(s)
	if states := s.States(); states != l.publishedStates {
		l.publishedStates = states
		l.plane.Show(&states)
	}
	l.tick(now)
}

// tick runs the periodic work, once per maxSleep, or sooner if that moves it into a window.
func (l *loop) tick(now rules.Time) {
	if !now.Before(l.nextTick) {
		now = l.plane.Now()
		l.clock.Follow(&l.registers[0], now)
		l.nextTick = now.Add(l.clock.Align(l.maxSleep))
		l.effects.tick()
	}
}
