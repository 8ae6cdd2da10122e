package control_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
	"rollcall/view"
)

// stage is a small world in which stories are played: hosts with clocks that run alike but
// were never set, a network that loses nothing unless it is told to, and daemons that act at
// once. Every frame takes 0.01 of an interval, every message 0.05.
type stage struct {
	t *testing.T
	world.Timeline
	zero       time.Duration // the instant that transcripts call 0
	hosts      []*host
	founders   []string
	inventory  bool                 // the configuration names all hosts
	quarantine int                  // removals after which a node is kept out; 0: never
	prefer     []string             // who should lead
	avoid      []string             // who should not
	grace      time.Duration        // on_stale = "remove" after that; 0: "report"
	kernel     bool                 // keeps the time of beats, whatever daemons do
	room       int                  // processors that each host gives to virtual machines
	diskGrace  time.Duration        // for which VMs wait for the hosts with their disks; 0: hosts share the disks
	views      map[[2]uint64]uint64 // instance and epoch to hash: nobody may differ
	script
}

const (
	interval       = 100 * time.Millisecond
	frameLatency   = interval / 100
	messageLatency = interval / 20
	cluster        = 0x5ca1e
)

// host is one machine.
type host struct {
	s      *stage
	id     int
	name   string
	peer   control.Peer
	record control.InstanceRecord // on its disk
	boots  uint32
	drawn  uint32          // incarnations so far
	clock  world.Clock     // no two agree
	keys   control.Command // what its key file holds; zero: nobody looks at keys

	// The kernel's part.
	up      bool
	kernel  *control.Kernel
	reg     *control.Register // of place 0
	tally   *control.Tally    // of level 0
	routes  [control.Slots]*host
	rosters []*control.Roster
	valid   bool
	before  control.Register // as it was before the kernel did what it does
	asked   control.Frame    // the host's last ask

	// The daemon's part.
	node    *control.Node
	stopped bool
	token   int // of the step that is scheduled
	pacing  int // of the beat that is scheduled
	wakes   control.Wake
	inbox   []*control.Message
	order   control.Order
	readmit string // with OrderReadmit
	sent    control.Time
	view    *view.View

	machines machines

	mute, deaf bool // what it sends, or what is sent to it, is lost
	apart      bool // it reaches only others that are apart
	unread     bool // messages to it are lost

	said told
}

func newStage(t *testing.T, n, founders int) *stage {
	s := &stage{t: t, views: map[[2]uint64]uint64{}}
	for i := range n {
		h := &host{s: s, id: i, name: fmt.Sprintf("n%d", i), kernel: control.NewKernel(1)}
		h.clock = world.Clock{Offset: uint64(time.Duration(i+1) * time.Hour), Rate: world.ExactRate, PausedAt: world.Never}
		h.reg, h.tally = h.kernel.Registers[0], h.kernel.Tallies[0]
		h.peer = control.Peer{Name: h.name, RPC: h.name + ":7746"}
		h.peer.Rails = []control.Endpoint{{UDP: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 7746)}}
		s.hosts = append(s.hosts, h)
		if i < founders {
			s.founders = append(s.founders, h.name)
		}
	}
	s.transcript()
	return s
}

func (s *stage) named(name string) *host {
	for _, h := range s.hosts {
		if h.name == name {
			return h
		}
	}
	s.t.Fatalf("no host %q", name)
	return nil
}

// run lets time pass until end, or until stop says so.
func (s *stage) run(end time.Duration, stop func() bool) bool {
	for busy, at := 0, s.Now; ; {
		e, ok := s.Next(end)
		if !ok {
			break
		}
		if s.Now != at {
			busy, at = 0, s.Now
		}
		if busy++; busy > 10000 {
			s.t.Fatalf("at %s: something turns for ever", s.time(s.Now))
		}
		s.Call(&e)
		if stop != nil && stop() {
			return true
		}
	}
	s.Now = end
	return false
}

func (h *host) Clock() control.Time { return h.clock.At(h.s.Now) }

func (h *host) NewIncarnation(control.Place) uint64 {
	h.drawn++
	return control.IncarnationOf(h.boots, uint32(h.id+1)*100+h.drawn)
}

func (h *host) boot() {
	h.up = true
	h.boots++
	h.kernel.Reset()
	h.reg.Incarnation = h.NewIncarnation(0)
	h.kernel.Apply(&h.keys)
	h.rosters, h.routes, h.valid = nil, [control.Slots]*host{}, false
	h.said, h.machines = told{}, machines{given: h.machines.given}
	h.start()
}

func (h *host) crash() {
	h.kill()
	h.up, h.valid = false, false
	*h.reg = control.Register{}
}

func (h *host) start() {
	c := control.Config{
		Cluster: "story", ClusterID: cluster, Self: h.peer, Interval: interval, Rounds: 5,
		JoinWindow: 250 * time.Millisecond, FoundWait: 10 * time.Second, AgentGrace: h.s.agentGrace(), RemoveStale: h.s.grace != 0, Quarantine: h.s.quarantine,
		Prefer: h.s.prefer, Avoid: h.s.avoid, Founders: h.s.founders, Record: h.record, Rosters: h.rosters,
		VirtualHosts: h.s.offers(), VirtualLocalDisks: h.s.diskGrace > 0, VirtualGrace: h.s.diskGrace,
	}
	if h.s.inventory {
		for _, other := range h.s.hosts {
			c.Allowed = append(c.Allowed, other.name)
		}
		c.Inventory = [][]string{c.Allowed}
	}
	for _, f := range h.s.founders {
		c.Contacts = append(c.Contacts, h.s.named(f).peer.RPC)
	}
	h.node = control.New(c)
	h.pace()
	h.poke()
}

func (s *stage) agentGrace() time.Duration { return cmp.Or(s.grace, 300*interval) }
func (s *stage) nap() time.Duration        { return control.Nap(s.agentGrace()) }

func (h *host) kill() {
	h.node, h.stopped, h.wakes, h.inbox, h.order, h.sent, h.view = nil, false, 0, nil, 0, 0, nil
	h.token++
}

// poke has the daemon act at once, if there is one.
func (h *host) poke() {
	if h.node != nil && !h.stopped {
		h.schedule(0)
	}
}

func (h *host) schedule(d time.Duration) {
	h.token++
	token := h.token
	h.s.After(max(d, 0), func() {
		if token == h.token && h.node != nil && !h.stopped {
			h.step()
		}
	})
}

func (h *host) Wake() {
	if why := h.kernel.Wakes.Take()[0]; why != 0 && h.node != nil {
		h.wakes |= why
		h.poke()
	}
}

// step is the driver's contract of package control, and nothing else.
func (h *host) step() {
	now := h.Clock()
	h.kernel.Stamp(now, control.DaemonHealth(control.HealthVirtual|control.HealthDisks, h.s.nap()))
	r, t := *h.reg, *h.tally
	in := control.Input{Register: &r, Tally: &t, Wake: h.wakes, Sent: h.sent, Order: h.order, Name: h.readmit, Virtual: h.takeOrder()}
	if len(h.inbox) > 0 {
		in.Message, h.inbox = h.inbox[0], h.inbox[1:]
	}
	h.wakes, h.order = 0, control.OrderNone
	out := h.node.Step(now, in)
	h.tellEvents(out.Events)
	all := out.Alone()
	if err := control.Carry(&all, world.Driver{Host: h}); err != nil {
		h.s.t.Fatal(err)
	}
	h.watchLease()
	if len(h.inbox) > 0 || h.wakes != 0 || len(h.machines.orders) > 0 {
		h.poke()
	} else {
		h.schedule(min(h.node.Deadline().Since(now), h.s.nap()))
	}
}

var _ world.Host = (*host)(nil)

func (h *host) Kernel(uint8) *control.Kernel {
	h.before = *h.reg
	return h.kernel
}

func (h *host) Served(_ uint8, commanded bool) {
	if !commanded && *h.reg != h.before {
		h.tellServed(&h.asked, &h.before, control.Outcome{Reason: control.ReasonPromised})
		h.beaten()
	}
}

func (h *host) ObserveRequest(o *control.Outgoing) {
	h.tellAsk(o)
	if h.asked = o.Frame; o.Frame.Kind != control.KindBeat {
		h.sent = o.Frame.Sent
	}
}

func (h *host) Write(r *control.InstanceRecord)       { h.record = *r }
func (h *host) ProbeTCP(string)                       {} // there is no group below to ask
func (h *host) KeepRosters(held control.PlaceRosters) { h.rosters = held.Rosters }

// Route forgets nobody: who is in no roster any more is still told so.
func (h *host) Route(_ uint8, r *control.Roster) {
	for i := range r.Seats {
		h.routes[r.Seats[i].Slot] = h.s.named(r.Seats[i].Name)
	}
}

func (h *host) ObserveOutput(out *control.HostOutput) {
	if out.Group != nil {
		h.tellView(out.Events, out.Group)
		h.publish(out.Group)
	}
	h.tellMachines(out)
}

func (h *host) publish(v *view.View) {
	h.view = v
	key := [2]uint64{uint64(v.Instance), v.Epoch}
	if hash, ok := h.s.views[key]; ok && hash != v.Hash() {
		h.s.t.Fatalf("at %s: %s installs another view %d than others did", h.s.time(h.s.Now), h.name, v.Epoch)
	}
	h.s.views[key] = v.Hash()
}

// pace schedules the next beat. Where a thread of the daemon keeps the time, beats stop with it.
func (h *host) pace() {
	h.pacing++
	pacing, due := h.pacing, h.tally.Due()
	if due == control.MaxTime || !h.keepsTime() {
		return
	}
	h.s.After(max(h.clock.When(due)-h.s.Now, 0), func() {
		if pacing == h.pacing && h.keepsTime() {
			h.Beat(0)
		}
	})
}

func (h *host) keepsTime() bool { return h.s.kernel || h.node != nil && !h.stopped }

func (h *host) Beat(level uint8) {
	world.Beat(h, level, true)
	h.pace()
}

func (h *host) SendFrame(f control.Frame, to control.Bitmap) {
	for slot := to.First(); slot < control.Slots; slot = to.Next(slot + 1) {
		f.To = f.For(slot)
		h.sendTo(slot, f)
	}
}

func (h *host) sendTo(slot uint16, f control.Frame) {
	if other := h.routes[slot]; other != nil {
		h.send(other, f)
	}
}

func (h *host) send(to *host, f control.Frame) {
	if h.mute || to.deaf || h.apart != to.apart {
		return
	}
	h.s.After(frameLatency, func() { to.receive(h, f) })
}

// receive is what the kernel does with a frame, whatever the daemon does.
func (h *host) receive(from *host, f control.Frame) {
	if !h.up {
		return
	}
	if h.keys.Kind != 0 && h.keys.Keys[f.Key] == 0 {
		h.tellOnce("does not take a frame signed with key %d", f.Key)
		return
	}
	ask := f
	_, o := h.Kernel(0).Serve(h.Clock(), &f)
	switch {
	case o.PassOn:
		h.sendTo(f.To, f)
	case o.Reply:
		h.send(from, f)
	}
	h.tellServed(&ask, &h.before, o)
	h.tellCounted(&f, o)
	h.beaten()
	h.Wake()
}

// beaten follows a register that may have taken a beat: it watches for the leader's silence
// and for the end of the lease.
func (h *host) beaten() {
	h.watchLease()
	at := h.reg.BeatAt
	if at == h.before.BeatAt {
		return
	}
	h.s.After(h.reg.SilentAfter(), func() {
		if h.up && h.reg.BeatAt == at {
			h.kernel.TellSilence(h.Clock())
			h.Wake()
		}
	})
}

func (h *host) watchLease() {
	valid := h.reg.Valid(h.Clock())
	if valid != h.valid {
		h.valid = valid
		h.tellLease()
	}
	if until := h.reg.LeaseUntil; valid && h.said.lease != until {
		h.said.lease = until
		h.s.After(h.clock.When(until)-h.s.Now, func() {
			if h.reg.LeaseUntil == until {
				h.watchLease()
			}
		})
	}
}

// Post sends a message as the bytes it is on the wire; a call needs both directions.
func (h *host) SendMessage(l *control.Envelope) {
	h.tellMessage(l)
	body, err := json.Marshal(&l.Message)
	if err != nil {
		h.s.t.Fatal(err)
	}
	for _, to := range h.s.hosts {
		if to.peer.RPC != l.To || h.mute || h.deaf || to.mute || to.deaf || to.unread || h.apart != to.apart {
			continue
		}
		h.s.After(messageLatency, func() { to.read(body) })
	}
}

func (h *host) read(body []byte) {
	if h.node == nil {
		return
	}
	m := new(control.Message)
	if err := json.Unmarshal(body, m); err != nil {
		h.s.t.Fatal(err)
	}
	if err := m.Validate(); err != nil {
		h.s.t.Fatal(err)
	}
	h.inbox = append(h.inbox, m)
	h.poke()
}

// agreed reports whether the hosts all trust one view, of exactly themselves.
func agreed(hosts []*host) bool {
	first := hosts[0].view
	for _, h := range hosts {
		v := h.view
		if v == nil || len(v.Members) != len(hosts) || v.Instance != first.Instance || v.Epoch != first.Epoch ||
			v.Hash() != first.Hash() || !h.reg.Valid(h.Clock()) {
			return false
		}
		in := false
		for _, m := range v.Members {
			in = in || m.Name == h.name && m.Incarnation == h.reg.Incarnation
		}
		if !in {
			return false
		}
	}
	return true
}
