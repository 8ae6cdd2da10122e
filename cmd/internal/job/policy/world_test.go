package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	tick = 10 * time.Millisecond
	// latenessMax is the longest delay of a wrapper's step. It is within killMargin.
	latenessMax = 30 * time.Millisecond
)

// world simulates a cluster and the wrappers of one job. Its launcher cannot end any rank, so only the rules of the
// wrappers keep two copies apart.
type world struct {
	Config
	rand     *rand.Rand
	now      time.Duration
	hosts    []*host
	wrappers []*wrapper
	events   []event

	epoch        uint64
	members      []uint64      // members holds the incarnations in the current view.
	stalledUntil time.Duration // Until then, the cluster grants no lease and decides no view.

	plans    map[int]*Plan // plans, stopped and unfenced are the ledger.
	stopped  map[int][]int
	unfenced []int

	lists  map[int][]int // lists holds the nodes of each start, by its number of restarts.
	harmed bool          // harmed is true once a wrapper has sent a signal or exited.
	log    []string
	err    error
}

type event struct {
	at time.Duration
	do func()
}

type host struct {
	boot, joins uint64
	down        bool
	cutUntil    time.Duration
	heardAt     time.Duration // heardAt is the time of the host's last heartbeat reply.
	view        View
	behindUntil time.Duration // Until then, the host does not get new views.
}

type wrapper struct {
	*Machine
	rate     float64 // rate is the speed of the wrapper's clock.
	base     int     // base is the number of restarts before a follower's plan.
	host     int
	wake     time.Duration
	in       Input
	gone     bool
	alive    bool // alive is true while the wrapper has processes.
	restarts int
}

func newWorld(seed uint64, role Role) *world {
	w := &world{rand: rand.New(rand.NewPCG(seed, uint64(role))), epoch: 1, plans: map[int]*Plan{}, stopped: map[int][]int{}, lists: map[int][]int{}}
	n := 4 + w.rand.IntN(3)
	grace := []time.Duration{0, 500 * time.Millisecond, 2 * time.Second}[w.rand.IntN(3)]
	w.Config = Config{
		Timing: Timing{Grace: grace, Interval: 2 * tick, Rounds: 5},
		Role:   role, Candidates: n, Restarts: 5, MinNodes: 1, MaxNodes: n - w.rand.IntN(2),
	}
	for i := range n {
		w.Nodes = append(w.Nodes, Node{Name: fmt.Sprint("n", i), Watched: true})
		w.hosts, w.members = append(w.hosts, &host{boot: 1}), append(w.members, 1<<32)
	}
	for i := range n {
		if c := w.Config; role == Peer || i == 0 {
			c.Self = i
			w.after(w.upTo(100*time.Millisecond), func() { w.spawn(c, i, 0) })
		}
	}
	return w
}

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(w.rand.Int64N(int64(d) + 1))
}

func (w *world) after(d time.Duration, do func()) { w.events = append(w.events, event{w.now + d, do}) }

func (w *world) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%8v ", w.now)+fmt.Sprintf(format, args...))
}

func (w *world) spawn(c Config, host, base int) {
	if w.hosts[host].down {
		return
	}
	x := &wrapper{rate: 0.996 + 0.008*w.rand.Float64(), base: base, host: host}
	x.Machine = New(c, x.local(w.now))
	w.wrappers = append(w.wrappers, x)
}

func (x *wrapper) local(t time.Duration) time.Duration { return time.Duration(float64(t) * x.rate) }

func (w *world) cut(i int, d time.Duration) {
	w.logf("cut n%d for %v", i, d)
	w.hosts[i].cutUntil = max(w.hosts[i].cutUntil, w.now+d)
}

func (w *world) stall(d time.Duration) {
	w.logf("stall for %v", d)
	w.stalledUntil = max(w.stalledUntil, w.now+d)
}

func (w *world) crash(i int) {
	w.logf("crash n%d", i)
	w.hosts[i].down = true
	for _, x := range w.wrappers {
		if x.host == i {
			x.gone, x.alive = true, false
		}
	}
}

func (w *world) reboot(i int, downtime time.Duration) {
	w.crash(i)
	w.after(200*time.Millisecond+downtime, func() { w.hosts[i].down, w.hosts[i].boot = false, w.hosts[i].boot+1 })
}

func (w *world) isConnected(i int) bool { return !w.hosts[i].down && w.now >= w.hosts[i].cutUntil }

func (w *world) runFor(d time.Duration) {
	for end := w.now + d; w.now < end && w.err == nil; w.now += tick {
		for i := 0; i < len(w.events); i++ {
			if e := w.events[i]; e.at <= w.now {
				w.events = slices.Delete(w.events, i, i+1)
				i--
				e.do()
			}
		}
		w.runRound()
		for _, x := range w.wrappers {
			for !x.gone && x.wake <= w.now {
				w.step(x)
			}
		}
	}
}

// runRound removes and admits nodes, and extends leases.
func (w *world) runRound() {
	for i, h := range w.hosts {
		switch isMember := w.members[i] != 0; {
		case w.now < w.stalledUntil:
			h.heardAt = w.now
		case isMember && w.isConnected(i) && w.members[i]>>32 == h.boot:
			h.heardAt = w.now
			w.deliverView(i)
		case isMember && w.now-h.heardAt > time.Duration(w.Rounds)*w.Interval:
			w.decide(i, 0)
		case !isMember && w.isConnected(i):
			h.joins, h.heardAt = h.joins+1, w.now
			w.decide(i, h.boot<<32|h.joins)
		}
	}
}

func (w *world) decide(i int, incarnation uint64) {
	w.members = slices.Clone(w.members)
	w.members[i], w.epoch = incarnation, w.epoch+1
	w.logf("epoch %d: n%d is %x", w.epoch, i, incarnation)
}

// deliverView extends a host's lease. A host that is behind keeps its old lease, and skips the views in between.
func (w *world) deliverView(i int) {
	h := w.hosts[i]
	if h.view.Epoch != w.epoch {
		if w.now < h.behindUntil {
			return
		}
		w.wakeAll(i)
	}
	h.view = View{Instance: 1, Epoch: w.epoch, Incarnations: w.members, LeaseEnd: w.now + 7*w.Interval/2}
}

func (w *world) wakeAll(host int) {
	for _, x := range w.wrappers {
		if x.host == host {
			w.wakeSoon(x)
		}
	}
}

func (w *world) wakeSoon(x *wrapper) { x.wake = min(x.wake, w.now+w.upTo(latenessMax-tick)) }

func (w *world) step(x *wrapper) {
	in := x.in
	x.in.Report, x.in.Ledger = nil, nil
	in.Now, in.View = x.local(w.now), w.hosts[x.host].view
	in.View.LeaseEnd = x.local(in.View.LeaseEnd)
	if x.Role == Follower && in.View.Incarnations != nil {
		all := in.View.Incarnations
		in.View.Incarnations = nil
		for _, i := range w.lists[x.base] {
			in.View.Incarnations = append(in.View.Incarnations, all[i])
		}
	}
	out := x.Step(in)
	if x.wake = w.now; out.Wake > in.Now {
		x.wake += time.Duration(float64(out.Wake-in.Now)/x.rate) + 1 + w.upTo(latenessMax-tick)
	}
	for _, message := range out.Messages {
		w.logf("n%d, role %d: %s", x.host, x.Role, message)
	}
	w.act(x, in.Now, out)
}

func (w *world) act(x *wrapper, now time.Duration, out Output) {
	w.harmed = w.harmed || out.Terminate || out.Exit != Continue
	if out.Kill || out.Terminate && w.rand.IntN(3) == 0 {
		x.alive, x.in.Process = false, Process{Exited: true, Failed: true, Empty: true}
		w.wakeSoon(x)
	}
	if out.Exit != Continue {
		w.logf("n%d, role %d: exit %d", x.host, x.Role, out.Exit)
		x.gone = true
		return
	}
	if out.Inquire != nil {
		w.after(w.upTo(3*tick), func() { w.answer(x, now, out.Inquire) })
	}
	if out.Sync != nil {
		w.after(w.upTo(5*tick), func() { w.sync(x, now, out.Sync) })
	}
	if out.Start != nil {
		w.start(x, out.Start)
	}
}

func (w *world) answer(x *wrapper, askedAt time.Duration, questions []Question) {
	x.in.Report = &Report{AskedAt: askedAt, Findings: map[int]Finding{}}
	for _, q := range questions {
		i := q.Node
		if x.in.Report.Findings[i] = Removed; i == x.Self {
			x.in.Report.Findings[i] = Unexplained
		}
	}
	w.wakeSoon(x)
}

// sync applies a request to the ledger. The file system hangs while the host is cut off, and its reply can be late.
func (w *world) sync(x *wrapper, readAt time.Duration, s *Sync) {
	if x.gone {
		return
	}
	if !w.isConnected(x.host) {
		w.after(5*tick, func() { w.sync(x, readAt, s) })
		return
	}
	if s.Stopped && !slices.Contains(w.stopped[s.Restarts], x.host) {
		w.stopped[s.Restarts] = append(w.stopped[s.Restarts], x.host)
	}
	if s.Proposal != nil && w.plans[s.Proposal.Restarts] == nil {
		w.plans[s.Proposal.Restarts] = s.Proposal
	}
	snapshot := &Ledger{ReadAt: readAt, Unfenced: w.unfenced, Plan: w.plans[len(w.plans)], Stopped: slices.Clone(w.stopped[len(w.plans)])}
	var deliver func()
	deliver = func() {
		if !w.isConnected(x.host) {
			w.after(5*tick, deliver)
			return
		}
		x.in.Ledger = snapshot
		w.wakeSoon(x)
	}
	w.after(w.upTo(20*tick), deliver)
}

// start checks the two safety properties, and starts a command. A launcher's command starts the followers.
func (w *world) start(x *wrapper, p *Plan) {
	x.alive, x.restarts, x.in.Process = true, x.base+p.Restarts, Process{}
	w.logf("n%d, role %d: start %d on %v", x.host, x.Role, x.restarts, p.Nodes)
	for _, other := range w.wrappers {
		if other.alive && other.restarts != x.restarts {
			w.err = fmt.Errorf("two copies: n%d starts number %d while n%d runs number %d", x.host, x.restarts, other.host, other.restarts)
		}
	}
	if x.Role == Follower {
		return
	}
	if list := w.lists[p.Restarts]; list != nil && !slices.Equal(list, p.Nodes) {
		w.err = fmt.Errorf("two lists for restart %d: %v and %v", p.Restarts, list, p.Nodes)
	}
	if w.lists[p.Restarts] = p.Nodes; x.Role == Peer {
		return
	}
	c := Config{Timing: w.Timing, Role: Follower, Candidates: len(p.Nodes), MaxNodes: len(p.Nodes)}
	for _, i := range p.Nodes {
		c.Nodes = append(c.Nodes, w.Nodes[i])
	}
	launched := w.hosts[x.host].view.Incarnations
	for k, i := range p.Nodes {
		c := c
		c.Self = k
		w.after(w.upTo(10*tick), func() {
			// The guarantee does not cover a follower that starts only after an outage has ended.
			if !slices.ContainsFunc(p.Nodes, func(j int) bool { return w.isConnected(j) && w.members[j] != launched[j] }) {
				w.spawn(c, i, p.Restarts)
			}
		})
	}
}

// failCommands lets the runtime fail on its own. Only a launcher's ranks stay alive.
func (w *world) failCommands() {
	w.logf("the runtime fails")
	for _, x := range w.wrappers {
		if x.alive && x.Role != Follower {
			x.alive, x.in.Process = false, Process{Exited: true, Failed: true, Empty: true}
			w.wakeSoon(x)
		}
	}
}

// running returns the hosts that run ranks.
func (w *world) running() (hosts []int) {
	for _, x := range w.wrappers {
		if x.alive && x.Role != Launcher {
			hosts = append(hosts, x.host)
		}
	}
	slices.Sort(hosts)
	return hosts
}
