// Package socket implements the data plane that answers frames in the daemon, using the rules in package control/rules.
// It needs no privileges and no BPF, but it answers only while the daemon gets CPU time.
//
// Registers survive a restart of the daemon in a mapped file (registerfile.go), and no reply is sent before the state
// that it reveals is saved. A write that is interrupted leaves the previous state intact. The file records its layout
// and its boot ID. No frames are answered while the daemon is down. Tallies are not saved, so a restarted leader runs
// for election again.
//
// This package is not supported for other programs, so it can change in any release.
package socket

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// Plane is the socket data plane. The goroutine that calls Wait answers the frames. If Options.Registers is empty,
// every Open starts a new incarnation.
type Plane struct {
	report       plane.Report
	opt          plane.Options
	registers    [rules.Places]rules.Register
	tallies      [rules.Levels]rules.Tally
	relays       [rules.Levels]rules.Relays
	kernel       *rules.Kernel                // applies the rules to the three fields above
	file         *registerFile                // nil if the registers are not being saved
	staged       atomic.Pointer[registerFile] // a file that the worker has created, until Stamp takes it
	keys         *wire.Keys
	out          plane.Senders
	worker       *plane.Worker // makes all requests about devices and files once the data plane is open
	receiving    sync.Mutex    // guards receivers, which the worker replaces
	receivers    []receiver
	bindings     []plane.Binding // indexed by rail; belongs to the worker
	watcher      *plane.Watcher
	poller       *plane.Poller
	sendErrs     [rules.Levels]error // the send error of each level's last heartbeat
	heartbeatCPU plane.Processor     // the CPU that sent the last heartbeat
	stats        [rules.Reasons]atomic.Uint64
	shared       *plane.Page // a copy of the level 0 register, for clients
	view         *plane.Page
	receiveBuf   [receiveBufferLen]byte
	frame        []byte            // a buffer for encoding frames
	drops        map[int]dropWatch // keyed by the descriptor of a receiver

	datagrams      plane.DatagramGate
	hasNewDatagram bool // whether a new datagram has arrived since Wait last returned
}

var _ plane.Plane = (*Plane)(nil)

// Open opens a socket data plane. The UDP transport needs no privileges. The Ethernet transport needs CAP_NET_RAW and
// CAP_NET_ADMIN.
func Open(opt plane.Options) (*Plane, error) {
	opt, err := opt.WithDefaults()
	if err != nil {
		return nil, err
	}
	s := &Plane{opt: opt, keys: opt.Keys, drops: map[int]dropWatch{}}
	s.kernel = rules.KernelOf(&s.registers, &s.tallies, &s.relays)
	s.report.About = plane.Description{
		Plane: "socket", Attach: plane.AttachSocket, Transport: opt.Transport,
		Pacing: plane.Pacing{Pacer: plane.PacerThread, Refused: "the socket data plane has no kernel clock"},
	}
	err = s.open(&s.opt)
	if err == nil {
		err = s.adopt()
	}
	if err == nil {
		err = s.applyKeys()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// InsteadOfKernel records that this data plane replaces the kernel data plane. detached is the cluster whose pins were
// removed, if any. refused is the error from opening the kernel data plane, if any, and causes a warning about the
// weaker guarantees.
func (s *Plane) InsteadOfKernel(detached string, refused error) {
	s.report.About.GaveUp = detached
	if refused != nil {
		s.report.About.Refused = append(s.report.About.Refused, refused.Error())
		s.report.Warn("plane", fmt.Errorf(
			"the daemon answers heartbeats instead of the kernel, so this node may be removed while its CPUs are busy: %w; set attach to %q if this is intended",
			refused, plane.AttachSocket))
	}
}

func (s *Plane) open(opt *plane.Options) (err error) {
	if s.worker, err = plane.NewWorker(&s.report, opt.DeviceTimeout); err != nil {
		return err
	}
	if s.poller, err = plane.NewPoller(); err != nil {
		return err
	}
	if s.watcher, err = plane.NewWatcher(plane.BindingChanges); err != nil {
		return err
	}
	if err := s.poller.WatchArrivals(s.watcher.FD); err != nil {
		return err
	}
	if s.bindings, err = plane.BindRails(opt); err != nil {
		return err
	}
	for rail, b := range s.bindings {
		opt.Rails[rail].Address = b.Address
		t, err := s.sockets(b.Link, opt, rail).OpenRail(opt, &b)
		if err != nil {
			return err
		}
		s.out.Add(t)
		s.report.About.Rails = append(s.report.About.Rails, plane.DescribeRail(opt, rail, b.Link))
		plane.WarnOfStacking(rail, &b.Link, s.report.Warn)
	}
	s.report.NoteLegs(len(s.bindings), func(rail int) *plane.Binding { return &s.bindings[rail] })
	if s.shared, err = plane.NewPage("rollcall-register", os.Getpagesize()); err != nil {
		return err
	}
	s.view, err = plane.NewPage("rollcall-view", opt.ViewSize)
	return err
}

// sockets returns functions that open a rail's transport together with its receivers.
func (s *Plane) sockets(link plane.Link, opt *plane.Options, rail int) *plane.Sockets {
	return &plane.Sockets{
		Ether: func() (*plane.Ether, error) { return s.openEther(link, opt, rail) },
		UDP:   func() (*plane.UDP, error) { return s.openUDP(opt, rail) },
	}
}

func (s *Plane) openUDP(opt *plane.Options, rail int) (*plane.UDP, error) {
	u, err := plane.OpenUDP(opt, rail)
	if err != nil {
		return nil, err
	}
	if err := s.listen(&udpReceiver{u, rail}); err != nil {
		u.Close()
		return nil, err
	}
	return u, nil
}

func (s *Plane) openEther(link plane.Link, opt *plane.Options, rail int) (*plane.Ether, error) {
	e, err := plane.OpenEther(link, opt, rail)
	if err != nil {
		return nil, err
	}
	in, err := openEtherReceiver(e, opt.EtherType, rail)
	if err == nil {
		if err = s.listen(in); err != nil {
			in.close()
		}
	}
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// Now implements Plane.
func (s *Plane) Now() rules.Time { return plane.Now() }

// Interrupt implements Plane.
func (s *Plane) Interrupt() { s.poller.Interrupt() }

// Snapshot implements Plane.
func (s *Plane) Snapshot(p rules.Place, r *rules.Register, t *rules.Tally, of rules.Bitmap) {
	*r = s.registers[p]
	if t == nil {
		return
	}
	from := &s.tallies[p.Level()]
	t.Asking, t.Heard = from.Asking, from.Heard
	for m := range of.All() {
		t.Members[m] = from.Members[m]
	}
}

// Apply implements Plane.
func (s *Plane) Apply(c rules.Operation) error {
	p := c.Place()
	r := &s.registers[p]
	if c.Kind == rules.OperationJoin && p == 0 && r.State == rules.RegisterVacant {
		if err := s.JoinMulticast(c.Group); err != nil {
			return fmt.Errorf("join group %d: %w", c.Group, err)
		}
	}
	if c.Kind == rules.OperationVacate {
		if p == 0 {
			if err := s.LeaveMulticast(); err != nil {
				return fmt.Errorf("vacate: %w", err)
			}
		}
		c.Incarnation = plane.NewIncarnation()
	}
	s.kernel.Apply(&c)
	s.save(p)
	s.sendDueHeartbeats(0)
	s.publish()
	return nil
}

// SetKeys implements Plane.
func (s *Plane) SetKeys(keys *wire.Keys) error {
	for p := range s.registers {
		if err := keys.MayReplace(&s.registers[p]); err != nil {
			return err
		}
	}
	s.keys = keys
	return s.applyKeys()
}

func (s *Plane) applyKeys() error {
	for p := range s.registers {
		if err := s.Apply(s.keys.Operation(rules.Place(p))); err != nil {
			return err
		}
	}
	return nil
}

// Name implements Plane.
func (s *Plane) Name(level uint8, r *rules.Roster) error {
	s.kernel.Name(level, r)
	s.out.SetPeers(level, r)
	return nil
}

// Send implements Plane.
func (s *Plane) Send(out []rules.Outgoing) error {
	var first error
	for i := range out {
		first = cmp.Or(first, s.send(&out[i]))
	}
	s.publish()
	return first
}

func (s *Plane) send(out *rules.Outgoing) error {
	ask, level := *out, out.Place.Level()
	ask.Frame.Sent = cmp.Or(ask.Frame.Sent, plane.Now())
	ask.To = s.kernel.Ask(ask.Frame.Sent, &ask)
	s.save(rules.LeaderAt(level))
	s.save(rules.SeatAt(level))
	var first error
	for _, a := range plane.Parcels(&ask, &s.registers, &s.tallies[level].Members) {
		s.frame = wire.AppendFrame(s.frame[:0], &a.Frame, s.keys)
		first = cmp.Or(first, s.out.Send(level, s.frame, a.To))
	}
	return first
}

// Stamp implements Plane.
func (s *Plane) Stamp(health uint16) {
	now := plane.Now()
	s.kernel.Stamp(now, rules.DaemonHealth(health, s.opt.MaxSleep))
	s.publish()
	s.resumeSaving()
}

// Show implements Plane.
func (s *Plane) Show(states *[rules.Slots]uint32) {
	for slot, state := range states {
		s.tallies[0].Members[slot].State = state
	}
}

// Stats implements Plane.
func (s *Plane) Stats() (counts [rules.Reasons]uint64) {
	for i := range counts {
		counts[i] = s.stats[i].Load()
	}
	return counts
}

// Describe implements Plane.
func (s *Plane) Describe() plane.Description {
	s.worker.Warn()
	d := s.report.Description()
	d.Pacing.CPU = s.heartbeatCPU.Last()
	return d
}

// Pages implements Plane.
func (s *Plane) Pages() plane.Pages {
	return plane.Pages{View: s.view.FD, ViewPage: s.view.Bytes, Register: s.shared.FD, RegisterSize: len(s.shared.Bytes)}
}

// publish copies the level 0 register to the page that clients map.
func (s *Plane) publish() {
	plane.PublishRegister((*rules.Register)(unsafe.Pointer(&s.shared.Bytes[0])), &s.registers[0])
}

// Close implements Plane. An Ethernet interface stays subscribed to the group's multicast address.
func (s *Plane) Close() error {
	if s.worker != nil {
		s.worker.Close()
	}
	var errs []error
	for _, e := range s.receivers {
		errs = append(errs, e.close())
	}
	if s.watcher != nil {
		errs = append(errs, s.watcher.Close())
	}
	errs = append(errs, s.out.Close())
	if s.poller != nil {
		s.poller.Close()
	}
	if f := cmp.Or(s.file, s.staged.Load()); f != nil {
		errs = append(errs, f.close())
	}
	for _, p := range []*plane.Page{s.shared, s.view} {
		if p != nil {
			errs = append(errs, p.Close())
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close the socket data plane: %w", err)
	}
	return nil
}

// sendDueHeartbeats sends the heartbeats that are due or were requested.
func (s *Plane) sendDueHeartbeats(now rules.Time) {
	for level := range s.tallies {
		if now >= s.tallies[level].Due() {
			s.heartbeat(uint8(level))
		}
	}
}

// heartbeat sends a level's heartbeat and its retries, if one is due or was requested.
func (s *Plane) heartbeat(level uint8) {
	heartbeat, sent := s.kernel.Heartbeat(plane.Now(), level)
	if !sent {
		return
	}
	s.heartbeatCPU.Note()
	s.publish()
	s.sendErrs[level] = errors.Join(s.send(&heartbeat), plane.Retry(&s.out, &s.tallies[level].Asking, heartbeat.Frame, s.keys))
}

// Trouble implements Plane.
func (s *Plane) Trouble() error { return cmp.Or(s.sendErrs[:]...) }

// refreshRails adapts to changed devices and addresses. It is a task of the worker.
func (s *Plane) refreshRails() {
	s.watcher.Clear()
	bindingOf := func(rail int) *plane.Binding { return &s.bindings[rail] }
	again := plane.Follow(s.opt.Rails, bindingOf, s.rebind, s.report.Warn)
	s.report.NoteLosses(bindingOf)
	s.report.NoteLegs(len(s.bindings), bindingOf)
	s.worker.StartAt(cmp.Or(again, rules.MaxTime), "links", s.refreshRails)
}

func (s *Plane) rebind(rail int, next plane.Binding) error {
	own, current := &s.opt.Rails[rail], &s.bindings[rail]
	previous := *current
	own.Address = next.Address
	if err := s.out.Reopen(rail, s.sockets(next.Link, &s.opt, rail), &previous, &next); err != nil {
		own.Address = previous.Address
		return err
	}
	*current = next
	s.report.Change(func(d *plane.Description) { d.Rails[rail] = plane.DescribeRail(&s.opt, rail, next.Link) })
	s.Interrupt() // The daemon must compare the addresses with those that its peers know.
	if group, joined := s.out.Group(); joined {
		return s.out.SetGroup(group)
	}
	return nil
}

// listen adds a receiver, replacing the rail's previous receiver of the same transport.
func (s *Plane) listen(e receiver) error {
	if err := errors.Join(enlargeReceiveBuffer(e.descriptor()), s.poller.Watch(e.descriptor())); err != nil {
		return err
	}
	if old := s.swapReceiver(e); old != nil {
		old.close()
	}
	return nil
}

// swapReceiver stores a receiver, and returns the one that it replaces, or nil.
func (s *Plane) swapReceiver(e receiver) receiver {
	s.receiving.Lock()
	defer s.receiving.Unlock()
	_, ether := e.(*etherReceiver)
	for i, old := range s.receivers {
		if _, same := old.(*etherReceiver); old.railNumber() == e.railNumber() && same == ether {
			s.receivers[i] = e
			return old
		}
	}
	s.receivers = append(s.receivers, e)
	return nil
}

// maxBatch is the number of frames that are served before Wait checks its deadline: four rounds of a full group. A
// flood must not make the daemon miss its deadlines.
const maxBatch = 4 * rules.Slots

// Wait implements Plane. It is the only method that answers received frames.
func (s *Plane) Wait(deadline rules.Time) (plane.Wakes, error) {
	for {
		until := min(deadline, s.kernel.SilentAt(), s.kernel.Due())
		if s.kernel.Wakes.Any() {
			until = 0
		}
		interrupted, err := s.poller.Wait(until)
		if err != nil {
			return plane.Wakes{}, fmt.Errorf("wait for frames: %w", err)
		}
		if err := s.drainReady(); err != nil {
			return plane.Wakes{}, err
		}
		if s.poller.Has(s.watcher.FD) {
			s.worker.Start("links", s.refreshRails)
		}
		now := plane.Now()
		s.sendDueHeartbeats(now)
		s.kernel.TellSilence(now)
		if s.kernel.Wakes.Any() || interrupted || s.hasNewDatagram || now >= deadline {
			s.hasNewDatagram = false
			return s.kernel.Wakes.Take(), nil
		}
	}
}

// drainReady serves the receivers that ended the last wait.
func (s *Plane) drainReady() error {
	s.receiving.Lock()
	defer s.receiving.Unlock()
	for _, e := range s.receivers {
		if s.poller.Has(e.descriptor()) {
			if err := s.drain(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// drain serves up to maxBatch frames from a receiver.
func (s *Plane) drain(in receiver) error {
	defer s.publish()
	for range maxBatch {
		frame, from, why, err := in.receive(&s.receiveBuf)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return nil
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ENETDOWN):
			continue // ENETDOWN is reported once, and frames resume when the link is back.
		case err != nil:
			return fmt.Errorf("receive frames: %w", err)
		case why != rules.ReasonNone:
			s.stats[why].Add(1)
			continue
		case s.serveDatagram(in, frame, from):
			continue
		}
		p, o, reply := Serve(plane.Now(), in.railNumber(), s.kernel, s.keys, frame, s.frame[:0])
		s.frame = reply
		s.save(p) // Save a vote or promise before revealing it.
		switch {
		case o.Reply && wire.IsPingOrReply(reply):
			s.answerPing(in, frame, reply, from)
		case o.Reply:
			in.answer(reply, from) // A failed send is treated like packet loss.
		case o.PassOn:
			if errors.Is(s.out.SendOn(in.railNumber(), p.Level(), reply, rules.Of(wire.Addressee(reply))), plane.ErrNoAddress) {
				o.Reason = rules.ReasonNoWay
			}
		}
		s.stats[o.Reason].Add(1)
	}
	return nil
}

// Serve processes an encoded frame that arrived on a rail, exactly as the BPF program would. It returns the place of
// the register that is the frame's destination or relay. If the outcome calls for sending, Serve appends the outgoing
// frame to buf: either the reply, signed with the request's key, or the unchanged frame to relay.
func Serve(now rules.Time, rail int, by *rules.Kernel, keys *wire.Keys, frame, buf []byte) (rules.Place, rules.Outcome, []byte) {
	frame, padding := wire.CutPadding(frame)
	f, why := wire.ParseFrame(frame, keys)
	if why != rules.ReasonNone {
		return 0, rules.Outcome{Reason: why}, buf
	}
	f.Rail = uint8(rail)
	p, o := by.Serve(now, &f)
	switch {
	case o.Reply:
		buf = append(wire.AppendFrame(buf, &f, keys), padding...)
	case o.PassOn:
		buf = append(buf, frame...)
	}
	return p, o, buf
}
