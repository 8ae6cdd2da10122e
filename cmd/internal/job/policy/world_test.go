package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	tick = 10 * time.Millisecond
	// latenessMax is the longest delay of a wrapper's step. It is within signalMargin.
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

	epoch   uint64
	members []uint64 // members holds the incarnations in the current view.
	// Until stalledUntil, the cluster grants no lease and decides no view, as after the loss of its quorum.
	stalledUntil time.Duration

	ledgers
	scheduler
	lists map[int][]int // lists holds the nodes of each start, by its number of restarts.
	// saveTime is how long ranks need after SIGTERM. If it is 0, they end immediately or ignore the signal.
	saveTime time.Duration
	saved    []int   // saved lists the hosts whose ranks have used that time.
	reported []Event // reported lists the events of all wrappers.
	harmed   bool    // harmed is true once a wrapper has ended a process or exited.
	pauses   int
	log      []string
	err      error
}

type event struct {
	at time.Duration
	do func()
}

type host struct {
	boot, joins uint64
	down        bool
	deaf        bool // deaf is true if the host answers no probe, although it reaches the ledger.
	cutUntil    time.Duration
	// islandUntil is the end of a partition in which the host reaches only the other hosts of that partition.
	islandUntil time.Duration
	// hasSecondNetwork is true if the host reaches the scheduler even while it is cut off.
	hasSecondNetwork bool
	heardAt          time.Duration // heardAt is the time of the host's last heartbeat reply.
	view             View
	behindUntil      time.Duration // Until then, the host does not get new views, as with a stuck daemon.
	barredUntil      time.Duration // Until then, the host is in quarantine.
	// Until ledgerHangsUntil, the host reaches neither the directory of peers nor the launcher.
	ledgerHangsUntil time.Duration
	unkillableUntil  time.Duration // Until then, the host's processes outlast every signal.
	degraded         []int         // degraded lists the hosts that this host's findings blame.
	isInputLost      bool
	// suspendedUntil is the end of a suspension of the host's wrappers and processes.
	suspendedUntil time.Duration
}

type wrapper struct {
	*Machine
	rate     float64 // rate is the speed of the wrapper's clock.
	host     int
	wake     time.Duration
	in       Input
	inbox    []*Ledger
	gone     bool
	exit     Exit
	alive    bool // alive is true while the wrapper has processes.
	paused   bool
	restarts int
	admitted bool // admitted is true once a guard has started the ranks of the current plan.
	// preparations holds the time of each step with Output.MayPause.
	preparations []time.Duration
}

// newWorld returns a world whose job has the configuration that the options leave.
func newWorld(seed uint64, role Role, options ...func(*world)) *world {
	w := &world{rand: rand.New(rand.NewPCG(seed, uint64(role))), epoch: 1, lists: map[int][]int{}}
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
	for _, option := range options {
		option(w)
	}
	w.ledgers = ledgers{
		registry: NewRegistry(w.Config), plans: map[int]*Plan{}, stopping: map[int]bool{}, stopped: map[int][]int{}, ready: map[int][]int{},
	}
	for i := range n {
		if c := w.Config; role == Peer || i == 0 {
			c.Self = i
			w.after(w.upTo(100*time.Millisecond), func() { w.spawn(c, i) })
		}
	}
	return w
}

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(w.rand.Int64N(int64(d) + 1))
}

func (w *world) after(d time.Duration, do func()) { w.events = append(w.events, event{w.now + d, do}) }

// when runs do as soon as the condition holds.
func (w *world) when(condition func() bool, do func()) {
	if condition() {
		do()
	} else {
		w.after(5*tick, func() { w.when(condition, do) })
	}
}

func (w *world) logf(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%8v ", w.now)+fmt.Sprintf(format, args...))
}

func (w *world) spawn(c Config, host int) {
	if w.hosts[host].down {
		return
	}
	x := &wrapper{rate: 0.996 + 0.008*w.rand.Float64(), host: host}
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

func (w *world) cutAll(d time.Duration) {
	w.stall(d)
	for i := range w.hosts {
		w.cut(i, d)
	}
}

func (w *world) quarantine(i int, d time.Duration) {
	w.logf("quarantine n%d for %v", i, d)
	w.hosts[i].barredUntil = w.now + d
}

func (w *world) suspend(d time.Duration) {
	w.logf("suspend the job for %v", d)
	for _, h := range w.hosts {
		h.suspendedUntil = max(h.suspendedUntil, w.now+d)
	}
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

// split cuts the first n hosts off from the cluster, but not from each other.
func (w *world) split(n int, d time.Duration) {
	w.logf("split %d hosts off for %v", n, d)
	for _, h := range w.hosts[:n] {
		h.islandUntil = w.now + d
	}
}

func (w *world) hasLink(i int) bool { return !w.hosts[i].down && w.now >= w.hosts[i].cutUntil }

func (w *world) isConnected(i int) bool { return w.hasLink(i) && w.now >= w.hosts[i].islandUntil }

func (w *world) reaches(i, j int) bool {
	return i == j || w.hasLink(i) && w.hasLink(j) && w.isConnected(i) == w.isConnected(j)
}

func (w *world) isSuspended(i int) bool { return w.now < w.hosts[i].suspendedUntil }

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
			for steps := 0; !x.gone && x.wake <= w.now && !w.isSuspended(x.host) && w.err == nil; steps++ {
				if w.step(x); steps == 100 {
					w.err = fmt.Errorf("the wrapper on n%d spins", x.host)
				}
			}
		}
		w.runScheduler()
		w.checkOneCopy()
	}
}

// checkOneCopy fails if a process can run after a later start has begun, even if that start has ended again.
func (w *world) checkOneCopy() {
	for _, x := range w.wrappers {
		if x.alive && !x.paused && !w.isSuspended(x.host) && x.restarts < len(w.lists)-1 {
			w.err = fmt.Errorf("two copies: n%d runs number %d after number %d has started", x.host, x.restarts, len(w.lists)-1)
		}
	}
}

// runRound removes and admits nodes, and extends leases.
func (w *world) runRound() {
	for i, h := range w.hosts {
		answers := w.isConnected(i) && w.now >= h.barredUntil
		switch isMember := w.members[i] != 0; {
		case w.now < w.stalledUntil:
			h.heardAt = w.now
		case isMember && answers && w.members[i]>>32 == h.boot:
			h.heardAt = w.now
			w.deliverView(i)
		case isMember && w.now-h.heardAt > time.Duration(w.Rounds)*w.Interval:
			w.decide(i, 0)
		case !isMember && answers:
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
		w.wakeHost(i)
	}
	h.view = View{Instance: 1, Epoch: w.epoch, Incarnations: w.members, LeaseEnd: w.now + 7*w.Interval/2}
}

func (w *world) wakeHost(i int) {
	for _, x := range w.wrappers {
		if x.host == i {
			w.wakeSoon(x)
		}
	}
}

func (w *world) wakeSoon(x *wrapper) { x.wake = min(x.wake, w.now+w.upTo(latenessMax-tick)) }

// hostOf returns the host that has the given index in a wrapper's list of nodes.
func (x *wrapper) hostOf(node int) int {
	if x.Role == Guard {
		return []int{x.host, 0}[node]
	}
	return node
}

func (w *world) step(x *wrapper) {
	in := x.in
	if x.in.Report, x.in.Allocation, x.in.IsPrompted = nil, nil, false; len(x.inbox) > 0 {
		in.Ledger, x.inbox = x.inbox[0], x.inbox[1:]
	}
	in.Now, in.View = x.local(w.now), w.hosts[x.host].view
	in.Degraded, in.IsInputLost = w.hosts[x.host].degraded, w.hosts[x.host].isInputLost
	in.View.LeaseEnd = x.local(in.View.LeaseEnd)
	if all := in.View.Incarnations; x.Role == Guard && all != nil {
		in.View.Incarnations = []uint64{all[x.host], all[0]}
	}
	out := x.Step(in)
	if x.wake = w.now; out.Wake > in.Now && len(x.inbox) == 0 {
		x.wake += time.Duration(float64(out.Wake-in.Now)/x.rate) + 1 + w.upTo(latenessMax-tick)
	}
	for _, message := range out.Messages {
		w.logf("n%d, role %d: %s", x.host, x.Role, message)
	}
	w.reported = append(w.reported, out.Events...)
	w.signal(x, out)
	w.act(x, in.Now, out)
}

func (w *world) signal(x *wrapper, out Output) {
	w.harmed = w.harmed || out.Terminate || out.Kill || out.Exit != Continue
	if out.Pause && !x.paused && x.alive {
		w.pauses++
	}
	if out.MayPause {
		x.preparations = append(x.preparations, w.now)
	}
	x.paused = (x.paused || out.Pause) && !out.Resume && !out.Terminate
	switch {
	case w.now < w.hosts[x.host].unkillableUntil:
	case out.Terminate && x.alive && w.saveTime > 0 && x.Role != Launcher:
		w.save(x)
	case out.Kill, out.Terminate && (!x.alive || w.saveTime > 0 || w.rand.IntN(3) == 0):
		w.endProcesses(x)
	}
}

// save lets ranks that have got SIGTERM end after saveTime, unless they are killed or paused.
func (w *world) save(x *wrapper) {
	restarts := x.restarts
	w.after(w.saveTime, func() {
		if x.alive && !x.paused && x.restarts == restarts {
			w.saved = append(w.saved, x.host)
			w.endProcesses(x)
		}
	})
}

func (w *world) endProcesses(x *wrapper) {
	x.alive, x.paused, x.in.Process = false, false, Process{Exited: x.Role != Guard, Failed: true, Empty: true}
	w.wakeSoon(x)
}

func (w *world) act(x *wrapper, now time.Duration, out Output) {
	if out.Exit != Continue {
		w.logf("n%d, role %d: exit %d", x.host, x.Role, out.Exit)
		x.exit = out.Exit
		if w.exit(x); out.Exit == ExitLost && x.Scheduled {
			w.requeue(x)
		}
		return
	}
	if out.ReadAllocation {
		w.readAllocation(x, now)
	}
	if out.Inquire != nil {
		w.inquire(x, now, out.Inquire)
	}
	if out.Sync != nil {
		w.after(w.upTo(3*tick), func() { w.sync(x, now, *out.Sync) })
	}
	if out.Start != nil {
		w.start(x, out.Start)
	}
	if x.Role == Guard && out.Admit && !x.admitted && !w.isRequeued && slices.Contains(w.lists[x.restarts], x.host) {
		x.alive, x.admitted = true, true
	}
}

func (w *world) inquire(x *wrapper, askedAt time.Duration, questions []Question) {
	report, delay := &Report{AskedAt: askedAt, Findings: map[int]Finding{}}, w.upTo(tick)
	for _, q := range questions {
		if report.Findings[q.Node] = Reachable; q.Node == x.Self || w.hosts[x.hostOf(q.Node)].deaf || !w.reaches(x.host, x.hostOf(q.Node)) {
			report.Findings[q.Node], delay = Silent, w.ProbeTimeout()
		}
	}
	w.after(delay, func() {
		x.in.Report = report
		w.wakeSoon(x)
	})
}

// start checks that each restart has one list, and starts a command. A launcher's command starts the missing guards.
func (w *world) start(x *wrapper, p *Plan) {
	x.restarts, x.in.Process, x.admitted, x.paused = p.Restarts, Process{}, false, false
	if x.Role == Guard || x.Role == Launcher && w.isRequeued { // The scheduler starts no step for the old run.
		return
	}
	x.alive = true
	w.logf("n%d, role %d: start %d on %v", x.host, x.Role, x.restarts, p.Nodes)
	if list := w.lists[p.Restarts]; list != nil && !slices.Equal(list, p.Nodes) {
		w.err = fmt.Errorf("two lists for restart %d: %v and %v", p.Restarts, list, p.Nodes)
	}
	if w.lists[p.Restarts] = p.Nodes; x.Role == Peer {
		return
	}
	for _, i := range p.Nodes {
		c := Config{Timing: w.Timing, Role: Guard, Nodes: []Node{w.Nodes[i], w.Nodes[0]}, Candidates: 2, MaxNodes: 2, Outer: 1, First: p.Restarts}
		c.Scheduled, c.LeavesEndToScheduler = w.Scheduled, w.LeavesEndToScheduler
		c.IsFinal = w.IsFinal
		w.after(w.upTo(10*tick), func() {
			w.when(func() bool { return w.reaches(0, i) }, func() {
				if !slices.ContainsFunc(w.wrappers, func(g *wrapper) bool { return g.Role == Guard && g.host == i && !g.gone }) {
					w.spawn(c, i)
				}
			})
		})
	}
}

// failCommands lets the runtime fail on its own. Only a launcher's ranks stay alive.
func (w *world) failCommands() {
	w.logf("the runtime fails")
	for _, x := range w.wrappers {
		if x.alive && !x.paused && x.Role != Guard {
			w.endProcesses(x)
		}
	}
}

// running returns the hosts on which ranks exist and are not paused.
func (w *world) running() (hosts []int) {
	for _, x := range w.wrappers {
		if x.alive && !x.paused && x.Role != Launcher {
			hosts = append(hosts, x.host)
		}
	}
	slices.Sort(hosts)
	return hosts
}
