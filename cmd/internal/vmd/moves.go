package vmd

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/view/publish"
)

// A machine goes to another host as it runs, by a connection of the two rollcall-vmd. The one that has it sends a
// parcel, which says what it is, and then all of it. The other one answers with a receipt each time.
//
// By then the machine stands still on both sides, and is not at the bridge of the new one. The host that has it says so
// to the cluster, and its kernel answers for the machine. Whichever has it by the next table lets it go on.

// mover is a driver that can do that.
type mover interface {
	// Receive starts a machine that comes from another host, and stands still. It is not at the bridge.
	Receive(ctx context.Context, folder string, o *order, from *arrival) (running, error)
	// Plug has such a machine at the bridge.
	Plug(id uint64) error
	// Accelerator is what runs a machine here.
	Accelerator(ctx context.Context, o *order) (qemu.Accelerator, error)
}

// movable is a running machine of such a driver.
type movable interface {
	Type(ctx context.Context) (string, error)
	Send(ctx context.Context, to io.Writer) error
	Receive(ctx context.Context) error
	Gone(ctx context.Context) bool // all of it was sent, and it stands still here
	Continue(ctx context.Context) error
}

// parcel is what a host says of a machine that it sends.
type parcel struct {
	ID          uint64           `json:"id"`
	Ordered     uint64           `json:"ordered"` // as in publish.VirtualMachine
	Type        string           `json:"type"`
	Accelerator qemu.Accelerator `json:"accelerator"`
	Processor   string           `json:"processor"`
}

// receipt is an answer to it.
type receipt struct {
	Why string `json:"why,omitempty"` // it is not taken
}

const parcelMax = 64 << 10 // bytes

// How long hosts wait for each other: for an answer, and until the other one has started the machine's process, before
// which it may have to find out whether a kernel runs there by KVM.
const (
	callTime  = 10 * time.Second
	readyTime = time.Minute
)

// say writes a line.
func say(to io.Writer, what any) error {
	line, err := json.Marshal(what)
	if err == nil {
		_, err = to.Write(append(line, '\n'))
	}
	return err
}

// hear reads one, and nothing beyond it.
func hear(from *bufio.Reader, what any) error {
	line, err := from.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(line, what)
	}
	return err
}

// signed reads an answer.
func signed(from *bufio.Reader) error {
	var r receipt
	if err := hear(from, &r); err != nil {
		return fmt.Errorf("it does not answer: %w", err)
	}
	if r.Why != "" {
		return errors.New(r.Why)
	}
	return nil
}

// identity shows that this host holds the cluster's key, whatever that is by now.
func (h *hands) identity() (*rpc.Identity, error) {
	ring, err := key.Load(h.keyFile)
	if err != nil {
		return nil, err
	}
	return rpc.NewIdentity(ring, h.cluster, h.node)
}

// departure is the way of a machine to another host.
type departure struct {
	ordered uint64
	to      string
	cancel  context.CancelFunc
	done    chan struct{} // closed when it is over
	err     error         // from then on
}

func (d *departure) over() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

// move has a machine that runs go where it should, and has it stay if it is not to go any more.
func (h *hands) move(ctx context.Context, m *machine, o *order, ways map[string]string) error {
	spec := o.machine
	if d := m.leaves; d != nil {
		d.ordered = cmp.Or(d.ordered, spec.Ordered)
		if !spec.Moving || d.ordered != spec.Ordered {
			if err := m.stay(ctx); err != nil {
				return err
			}
		}
	}
	if !spec.Moving {
		return nil
	}
	if m.leaves == nil {
		m.report.Move = nil // what came of the last one
		m.leaves = h.depart(ctx, m.now, o, ways[spec.Next])
	}
	if d := m.leaves; d.over() && m.report.Move == nil {
		m.report.Move = &publish.MachineMove{Ordered: d.ordered, Over: time.Now()}
		if d.err != nil {
			m.report.Move.Why = fmt.Sprintf("%s does not take it: %v", spec.Next, d.err)
			h.log.Warn().Err(d.err).Str("machine", spec.Name).Str("to", spec.Next).Msg("can not be moved")
		}
	}
	return nil
}

// stay has a machine go on here that was to leave.
func (m *machine) stay(ctx context.Context) error {
	d := m.leaves
	d.cancel()
	<-d.done
	if err := bringBack(ctx, m.now); err != nil {
		return err
	}
	m.leaves = nil
	if m.report.Move == nil || m.report.Move.Why == "" { // else that is the reason
		m.report.Move = &publish.MachineMove{
			Ordered: d.ordered, Over: time.Now(), Why: cmp.Or(d.to, "the other host") + " is gone, or has no room any more",
		}
	}
	return nil
}

// stranded is the way of a machine that was sent by a rollcall-vmd before this, which may have said so: it stands still
// until a table says whose it is.
func stranded() *departure {
	d := &departure{cancel: func() {}, done: make(chan struct{}), err: errors.New("rollcall-vmd was restarted meanwhile")}
	close(d.done)
	return d
}

// depart sends a machine on its way.
func (h *hands) depart(ctx context.Context, now running, o *order, way string) *departure {
	ctx, cancel := context.WithCancel(ctx)
	d := &departure{ordered: o.machine.Ordered, to: o.machine.Next, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer h.wake()
		defer close(d.done)
		guest, can := now.(movable)
		if !can {
			d.err = errors.New("libvirt runs it")
			return
		}
		h.log.Info().Str("machine", o.machine.Name).Str("to", o.machine.Next).Msg("moves")
		if d.err = h.send(ctx, guest, o, way); d.err != nil { // nobody was told that it is there
			d.err = errors.Join(d.err, bringBack(context.WithoutCancel(ctx), now))
		}
	}()
	return d
}

// send writes a machine to another host, and returns when that has all of it.
func (h *hands) send(ctx context.Context, guest movable, o *order, way string) error {
	by, err := h.driver.(mover).Accelerator(ctx, o)
	if err != nil {
		return err
	}
	p := parcel{ID: o.machine.ID, Ordered: o.machine.Ordered, Accelerator: by, Processor: by.Processor()}
	if p.Type, err = guest.Type(ctx); err != nil {
		return err
	}
	self, err := h.identity()
	if err != nil {
		return err
	}
	calling, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	conn, err := self.Dial(calling, way)
	if err != nil {
		return fmt.Errorf("its rollcall-vmd can not be called: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answers := bufio.NewReaderSize(conn, parcelMax)
	_ = conn.SetReadDeadline(time.Now().Add(readyTime))
	if err := errors.Join(say(conn, p), signed(answers)); err != nil {
		return err
	}
	if err := guest.Send(ctx, conn); err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Now().Add(callTime))
	return errors.Join(conn.CloseWrite(), signed(answers))
}

// bringBack has a machine go on here that stands still since all of it was sent.
func bringBack(ctx context.Context, now running) error {
	guest, can := now.(movable)
	if !can || !guest.Gone(ctx) {
		return nil
	}
	if err := guest.Continue(ctx); err != nil {
		return fmt.Errorf("have a machine go on that was to move: %w", err)
	}
	return nil
}

// arrival is a machine on its way here.
type arrival struct {
	parcel
	name string
	from *os.File // where its process reads all of it
	now  running  // nil: it is being started
	here bool     // all of it
}

// fits reports why a machine can not go on here.
func (a *arrival) fits(by qemu.Accelerator) error {
	if by != a.Accelerator {
		return fmt.Errorf("machines are run by %s there, and this one by %s", by, a.Accelerator)
	}
	if there := by.Processor(); there != a.Processor {
		return errors.New("the processor there is another one")
	}
	return nil
}

// receive takes machines from other hosts, until ctx ends.
func (h *hands) receive(ctx context.Context) {
	l, err := net.Listen("tcp", h.listens)
	if err != nil {
		h.log.Warn().Err(err).Msg("no machine can move here")
		return
	}
	context.AfterFunc(ctx, func() { l.Close() })
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				h.log.Warn().Err(err).Msg("no machine can move here any more")
			}
			return
		}
		go h.attend(ctx, c)
	}
}

// attend takes what somebody sends who connected.
func (h *hands) attend(ctx context.Context, c net.Conn) {
	defer c.Close()
	calling, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	self, err := h.identity()
	var conn *tls.Conn
	if err == nil {
		conn, err = self.Accept(calling, c)
	}
	if err != nil {
		h.log.Warn().Err(err).Msg("somebody was refused who may have had a machine")
		return
	}
	defer context.AfterFunc(ctx, func() { c.Close() })()
	a, from := new(arrival), bufio.NewReaderSize(conn, parcelMax)
	_ = conn.SetReadDeadline(time.Now().Add(callTime))
	if err := hear(from, &a.parcel); err != nil {
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	if err = h.take(ctx, a, conn, from); err != nil {
		h.log.Warn().Err(err).Uint64("id", a.ID).Msg("a machine does not come")
		_ = say(conn, receipt{err.Error()})
		return
	}
	_ = say(conn, receipt{})
}

// take starts a machine's process, and returns when all of the machine is in it. It is kept until settle needs it.
func (h *hands) take(ctx context.Context, a *arrival, conn net.Conn, from io.Reader) error {
	o, err := h.expects(ctx, &a.parcel)
	if err != nil {
		return err
	}
	ours, theirs, err := qemu.Pair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	a.name, a.from = o.machine.Name, theirs
	if err := h.welcome(ctx, a, o); err != nil {
		return err
	}
	theirs.Close()
	if err = say(conn, receipt{}); err == nil {
		go func() {
			_, _ = io.Copy(ours, from)
			ours.Close()
		}()
		err = a.now.(movable).Receive(ctx)
	}
	h.arriving.Lock()
	defer h.arriving.Unlock()
	if h.arrivals[a.ID] != a {
		return errors.New("it is not to come any more")
	}
	if err != nil {
		return errors.Join(err, h.dismiss(a))
	}
	a.here = true
	return nil
}

// expects waits until this host knows that it is to have a machine: it may hear of that a moment later than the other.
func (h *hands) expects(ctx context.Context, p *parcel) (*order, error) {
	for deadline := time.Now().Add(callTime); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if d := h.coming.Load(); d != nil {
			if o := comingOf(d, p.ID, p.Ordered); o != nil {
				return o, nil
			}
		}
	}
	return nil, errors.New("it is not to have it, as far as it knows")
}

// comingOf finds a machine that is to come by that order.
func comingOf(d *publish.HostedDocument, id, ordered uint64) *order {
	for i := range d.Coming {
		c := &d.Coming[i]
		for j := range c.Machines {
			if m := &c.Machines[j]; m.ID == id && m.Ordered == ordered && m.Moving && d.Valid {
				return &order{c, m, d.Stay}
			}
		}
	}
	return nil
}

// welcome starts the process of a machine that comes, in the place of one that did not come to its end.
func (h *hands) welcome(ctx context.Context, a *arrival, o *order) error {
	driver, can := h.driver.(mover)
	if !can {
		return errors.New("it takes no machines that run")
	}
	if err := h.expect(a); err != nil {
		return err
	}
	folder := folderOf(h.dir, o.machine.Name, o.machine.ID)
	err := makeFolder(folder)
	now := running(nil)
	if err == nil {
		now, err = driver.Receive(ctx, folder, o, a)
	}
	h.arriving.Lock()
	defer h.arriving.Unlock()
	a.now = now
	if err != nil {
		delete(h.arrivals, a.ID)
	}
	return err
}

// expect takes note of a machine that comes, and ends one that came before.
func (h *hands) expect(a *arrival) error {
	h.arriving.Lock()
	defer h.arriving.Unlock()
	if before := h.arrivals[a.ID]; before != nil {
		if err := h.dismiss(before); err != nil {
			return err
		}
	}
	h.arrivals[a.ID] = a
	return nil
}

// dismiss leaves nothing of a machine that came, or was to. The caller has the lock.
func (h *hands) dismiss(a *arrival) error {
	if a.now == nil {
		return fmt.Errorf("%s is being started there already", a.name)
	}
	if err := a.now.Kill(); err != nil {
		return err
	}
	delete(h.arrivals, a.ID)
	return discardFolder(folderOf(h.dir, a.name, a.ID))
}

// arrived gives a machine to this host that was handed over to it. One whose former host failed before it said so may
// have gone on there, and written to its disk: it is started anew.
func (h *hands) arrived(ctx context.Context, m *machine, o *order) error {
	h.arriving.Lock()
	defer h.arriving.Unlock()
	a := h.arrivals[o.machine.ID]
	if a == nil {
		return nil
	}
	if !a.here || a.Ordered != o.machine.Ordered || o.machine.Disk != "" {
		return h.dismiss(a)
	}
	delete(h.arrivals, a.ID)
	m.now = a.now
	m.report.State, m.report.Since, m.report.Starts, m.report.Why = publish.MachineRuns, time.Now(), 1, ""
	h.watch(ctx, m)
	err := errors.Join(m.takeUp(o), h.driver.Guard(o), h.driver.(mover).Plug(a.ID))
	if err == nil {
		err = a.now.(movable).Continue(ctx)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s came, and does not go on: %w", o.machine.Name, err), m.end())
	}
	h.log.Info().Str("machine", o.machine.Name).Msg("came from another host, and goes on")
	return nil
}

// forget ends what is not to come any more.
func (h *hands) forget(wanted *publish.HostedDocument) error {
	h.arriving.Lock()
	defer h.arriving.Unlock()
	var err error
	for id, a := range h.arrivals {
		if a.now != nil && comingOf(wanted, id, a.Ordered) == nil {
			err = errors.Join(err, h.dismiss(a))
		}
	}
	return err
}
