package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"rollcall/control"
)

// Class says what kind of trouble a run has, and so what may be demanded of it.
type Class uint8

// The classes of run.
const (
	Chaos  Class = iota // anything: safety always, progress afterwards
	Starve              // only daemons suffer: nobody is ever removed
	Calm                // single crashes in a faultless network: one round, one cut
	Stalls              // only the network stalls: a removal needs a quorum that could not reach the node
)

var classNames = [...]string{"chaos", "starve", "calm", "stalls"}

// String gives the class as traces show it.
func (c Class) String() string { return classNames[c] }

// Weather is the trouble that is in the air all the time.
type Weather struct {
	Loss        float64 // of a frame
	Twice       float64 // a frame arrives twice
	Late        float64 // a frame is held up, uniform up to LateMax
	LateMax     time.Duration
	MessageLoss float64
	Preempt     float64 // a daemon is interrupted between two parts of an output …
	PreemptMax  time.Duration
}

// Options are everything that a run is made of beside its seed. Draw gives those of a
// random run; scripted scenarios write their own.
type Options struct {
	Seed  uint64
	Class Class

	Hosts      int
	Groups     []uint16 `json:",omitempty"` // numbers of those that share the hosts evenly; none: there is one
	Sizes      []int    `json:",omitempty"` // hosts in each group, if they are not shared evenly
	Top        uint8    `json:",omitempty"` // the highest level: 0 where there is one group
	Prefer     []string `json:",omitempty"` // who should lead
	Avoid      []string `json:",omitempty"` // who should not
	Founders   int      // of several groups, the first of each
	Contacts   int      // how many hosts, founders first, everybody is told of
	Interval   time.Duration
	Rounds     int
	JoinWindow time.Duration
	FoundWait  time.Duration
	AskMost    time.Duration `json:",omitempty"` // as nodes of a larger cluster have it
	Relays     bool          `json:",omitempty"` // whether several groups follow the rules of a large cluster
	AgentGrace time.Duration
	Quarantine int  `json:",omitempty"` // as in control.Config
	OnStale    bool // remove whose daemon is silent for longer
	Kernel     bool // the kernel keeps the time of beats, not a thread of the daemon
	Multicast  bool // beats to several members of a group of nodes reach all its hosts
	Rails      int  // networks that every host is on

	Drift   uint64        // clocks are at most this many millionths wrong
	Latency time.Duration // of every frame
	Jitter  time.Duration // on top, uniform
	Talk    time.Duration // of a message, uniform up to
	Nap     time.Duration // between a daemon's wake-up and its step, uniform up to
	Tick    time.Duration // by which a beat may be late, uniform up to
	Disk    time.Duration // until a founder's record is on disk, while its daemon goes on

	Weather

	Faults     [faults]float64 `json:",omitzero"` // weights, of which a plan is drawn where there is none
	FaultEvery time.Duration   // mean
	Plan       []Mishap        // of the safety phase; nil: drawn from the seed
	Unaided    bool            // nobody is asked again: what that would hide is seen
	Settle     bool            // trouble begins only when the group stands
	Safety     int             // intervals of the safety phase
	Virtual    bool            // the hosts run virtual machines, about which orders are given
	LocalDisks bool            `json:",omitzero"` // the hosts do not share the disks of their VMs
	Grace      time.Duration   `json:",omitzero"` // for which VMs with local disks wait for their hosts
	Pauses     bool            // the hosts are virtual machines, and paused now and then

	Only string // the guarantee that is checked, and no other; empty: all

	hooks
}

// hooks are where tests break a rule, or look on.
type hooks struct {
	tamper  func(h *host, f *control.Frame)                               // before an ask comes to a register
	counted func(h *host, p control.Place)                                // after an echo came to a tally
	lie     func(h *host, in *control.HostInput, out *control.HostOutput) // after a daemon decided
	decided func(level uint8, p control.Proposal)                         // after a quorum did
}

// identify says which group a host is in, its name, and its rank: among founders, the first of each group come before
// the second.
func (o *Options) identify(id int) (rank int, group uint16, name string) {
	n := len(o.Groups)
	if n == 0 {
		return id, 0, fmt.Sprintf("n%02d", id)
	}
	at := id * n / o.Hosts
	i := id - (at*o.Hosts+n-1)/n
	if o.Sizes != nil {
		for at, i = 0, id; i >= o.Sizes[at]; at++ {
			i -= o.Sizes[at]
		}
	}
	return i*n + at, o.Groups[at], nameIn(o.Groups[at], i)
}

func nameIn(group uint16, i int) string { return fmt.Sprintf("g%dn%d", group, i) }

// defaults are those of a small group in a faultless network.
func defaults(seed uint64) Options {
	i := 10 * time.Millisecond
	return Options{
		Seed: seed, Hosts: 5, Founders: 3, Contacts: 3, Rails: 1,
		Interval: i, Rounds: 5, JoinWindow: 2 * i, FoundWait: 2 * time.Second, AgentGrace: 30 * time.Second,
		Latency: i / 100, Jitter: i / 100, Talk: i / 5, Nap: i / 100, Tick: i / 100,
		Settle: true, Safety: 400,
	}
}

// several are the options of so many groups of so many hosts each in a faultless network.
func several(groups, perGroup int) Options {
	o := defaults(1)
	o.Hosts, o.Top = groups*perGroup, 1
	o.Founders = min(groups, 3)
	o.Contacts = o.Founders
	for g := range groups {
		o.Groups = append(o.Groups, uint16(g))
	}
	o.JoinWindow = 250 * time.Millisecond
	o.timed(100*time.Millisecond, 5*time.Millisecond)
	return o
}

// timed sets how long a round is, with what else is short beside it, and how long a message takes at most, or a record
// to the disk.
func (o *Options) timed(interval, call time.Duration) {
	o.Interval, o.Latency, o.Jitter, o.Nap, o.Tick = interval, interval/100, 0, interval/1000, 0
	o.Talk, o.Disk = call, call
}

// Draw gives the options of the random run that belongs to the seed. Each kind of trouble is
// on in about half of the runs only: what all together would hide, some subset shows.
func Draw(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x6f7074696f6e73))
	coin := func() bool { return r.IntN(2) == 0 }
	upto := func(most float64) float64 {
		if coin() {
			return 0
		}
		return r.Float64() * most
	}
	o := defaults(seed)
	o.Interval = []time.Duration{time.Millisecond, 10 * time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond}[r.IntN(4)]
	i := o.Interval
	o.Hosts = 2 + r.IntN(8)
	if r.IntN(10) == 0 {
		o.Hosts = 10 + r.IntN(15)
	}
	o.Founders = 1 + r.IntN(min(o.Hosts, 5))
	o.Contacts = o.Founders + r.IntN(o.Hosts-o.Founders+1)
	if r.IntN(4) == 0 {
		o.Rounds = 4 + r.IntN(6)
	}
	o.Multicast, o.Kernel = coin(), coin()
	o.JoinWindow = time.Duration(1+r.IntN(10)) * i
	o.FoundWait = time.Second + time.Duration(r.IntN(int(9*time.Second)))
	o.Drift = uint64(upto(100_000))
	o.Latency, o.Jitter = time.Duration(1+r.IntN(int(i/50))), time.Duration(1+r.IntN(int(i/20)))
	o.Talk, o.Nap = time.Duration(1+r.IntN(int(i))), time.Duration(1+r.IntN(int(i/20)))
	o.Tick = time.Duration(1 + r.IntN(int(i/8)))
	if r.IntN(3) == 0 { // short enough to pass while a daemon stands still
		o.AgentGrace = time.Second + time.Duration(20+r.IntN(100))*i
	}
	o.Safety = 200 + r.IntN(800)
	o.Settle = r.IntN(4) != 0

	switch n := r.IntN(10); {
	case n < 6:
		o.Class = Chaos
		o.Loss, o.Twice, o.Late, o.MessageLoss = upto(0.4), upto(0.1), upto(0.3), upto(0.3)
		o.LateMax = time.Duration(r.IntN(int(5 * i)))
		o.Preempt, o.PreemptMax = upto(0.2), time.Duration(1+r.IntN(int(15*i)))
		for f := range faultBlackout {
			o.Faults[f] = upto(1)
		}
		o.Faults[faultHeal] = 0.1 + r.Float64()
		o.Faults[faultBoot] = 0.1 + r.Float64()
		o.FaultEvery = time.Duration(1+r.IntN(30)) * i
		if r.IntN(4) == 0 {
			o.OnStale, o.AgentGrace = true, time.Second+time.Duration(20+r.IntN(100))*i
		}
	case n < 8:
		o.Class = Starve
		o.Settle = true
		o.Preempt, o.PreemptMax = upto(0.2), time.Duration(1+r.IntN(int(15*i)))
		for _, f := range []Fault{faultStall, faultStop, faultCont, faultKill, faultStart} {
			o.Faults[f] = 0.1 + r.Float64()
		}
		o.FaultEvery = time.Duration(1+r.IntN(20)) * i
	default:
		o.Class = Calm
		o.Settle = true
		o.Hosts = max(o.Hosts, 4)
		o.Contacts = o.Hosts
		o.Nap, o.Tick = max(o.Nap/4, 1), max(o.Tick/4, 1)
		o.FaultEvery = time.Duration(20*o.Rounds) * i
	}
	if o.Class == Chaos && seed%3 != 0 {
		o.Faults[faultBlackout] = float64(seed%7) / 14
	}
	o.Unaided = seed%2 == 1
	o.Virtual = seed%5 == 1 && o.Class != Calm
	o.Pauses = seed%5 == 2 && o.Class != Calm
	if r.IntN(8) == 0 {
		o.Rails = 2
	}
	if r.IntN(3) == 0 {
		// A proposal to found waits for FoundWait/2, in which records are written one after the other.
		o.Disk = min(time.Duration(1+r.IntN(int(30*i))), o.FoundWait/16)
	}
	return o
}

// DrawGroups gives the options of the random run of a cluster of several groups that belongs to the seed. A fifth of
// these clusters has three levels.
func DrawGroups(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x67726f757073))
	coin := func() bool { return r.IntN(2) == 0 }
	upto := func(most float64) float64 {
		if coin() {
			return 0
		}
		return r.Float64() * most
	}
	o := several(2+r.IntN(3), 2+r.IntN(3))
	o.Seed = seed
	o.Founders = 1 + r.IntN(len(o.Groups))
	o.Contacts = o.Founders
	i := []time.Duration{10 * time.Millisecond, 100 * time.Millisecond}[r.IntN(2)]
	o.timed(i, time.Duration(1+r.IntN(int(i/2))))
	o.Jitter, o.Tick = time.Duration(r.IntN(int(i/10))), time.Duration(r.IntN(int(i/10)))
	o.Loss, o.Twice, o.Late, o.MessageLoss = upto(0.2), upto(0.1), upto(0.1), upto(0.2)
	o.LateMax = time.Duration(r.IntN(int(5 * i)))
	o.Preempt, o.PreemptMax = upto(0.1), time.Duration(1+r.IntN(int(5*i)))
	o.Drift = uint64(upto(80_000))
	o.Kernel, o.Unaided, o.Multicast = coin(), seed%2 == 1, seed%7 < 2
	if r.IntN(8) == 0 {
		o.Rails = 2
	}
	for f := range faultNetwork { // DrawStalls adds that one
		o.Faults[f] = upto(1)
	}
	o.Faults[faultHeal], o.Faults[faultBoot], o.Faults[faultBlackout] = 0.3+r.Float64(), 0.3+r.Float64(), r.Float64()
	o.FaultEvery, o.Safety = time.Duration(5+r.IntN(40))*i, 200+r.IntN(800)
	if seed%5 == 0 {
		o.Top, o.Groups = 2, []uint16{0, 248, 1, 249}[:len(o.Groups)]
		o.Faults[faultBlackout], o.Faults[faultLeave] = 0, 0
	}
	o.vary(r)
	o.Virtual = o.Top == 1 && seed%3 != 0
	return o
}

// vary draws who should lead.
func (o *Options) vary(r *rand.Rand) {
	if r.IntN(3) == 0 {
		return
	}
	for id := range o.Hosts {
		_, _, name := o.identify(id)
		switch r.IntN(5) {
		case 0:
			o.Prefer = append(o.Prefer, name)
		case 1:
			o.Avoid = append(o.Avoid, name)
		}
	}
}

// String lists the options, so that a reader of a trace knows what the run is made of.
func (o Options) String() string {
	several := ""
	if len(o.Groups) > 0 {
		several = fmt.Sprintf(" in groups %d of sizes %d below level %d, led by %v, not by %v", o.Groups, o.Sizes, o.Top, o.Prefer, o.Avoid)
	}
	s := fmt.Sprintf("seed %d %s: %d hosts%s, %d founders, %d contacts, %v x %d, join window %v, found wait %v, drift %d ppm, multicast %v, rails %d, kernel %v, settle %v, unaided %v, virtual machines %v, pauses %v, daemons removed %v after %v",
		o.Seed, o.Class, o.Hosts, several, o.Founders, o.Contacts, o.Interval, o.Rounds, o.JoinWindow, o.FoundWait, o.Drift, o.Multicast, o.Rails, o.Kernel, o.Settle, o.Unaided, o.Virtual, o.Pauses, o.OnStale, o.AgentGrace)
	s += fmt.Sprintf("; latency %v+%v, messages %v, nap %v, tick %v, disk %v, loss %.2f, twice %.2f, late %.2f up to %v, messages lost %.2f, preempted %.2f up to %v",
		o.Latency, o.Jitter, o.Talk, o.Nap, o.Tick, o.Disk, o.Loss, o.Twice, o.Late, o.LateMax, o.MessageLoss, o.Preempt, o.PreemptMax)
	if o.Plan != nil {
		return s + fmt.Sprintf("; planned: %v", o.Plan)
	}
	s += fmt.Sprintf("; a fault every %v:", o.FaultEvery)
	for f, weight := range o.Faults {
		if weight > 0 {
			s += fmt.Sprintf(" %s %.2f", Fault(f), weight)
		}
	}
	return s
}
