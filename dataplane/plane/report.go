package plane

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// Description is the status of a data plane, as shown by `rollcall status`.
type Description struct {
	Plane     string   `json:"plane"`     // kernel | socket
	Attach    string   `json:"attach"`    // the first rail's mode: native, tc, generic or socket
	Transport string   `json:"transport"` // udp | ether
	Rails     []OnRail `json:"rails"`
	Adopted   bool     `json:"adopted"` // true if an earlier daemon's state was reused
	// GaveUp is the cluster whose pins were removed because they did not match the options.
	GaveUp  string   `json:"gave_up,omitempty"`
	PinDir  string   `json:"pin_dir,omitempty"`
	Refused []string `json:"refused,omitempty"` // better modes that were tried, and why each failed
	Pacing  Pacing   `json:"pacing"`
	// Warnings lists the problems that weaken a guarantee on this node, each with its remedy. Warning is the first of
	// them.
	Warnings []string `json:"warnings,omitempty"`
	Warning  string   `json:"warning,omitempty"`
	// Legs lists the legs of all rails. Copies of a description share the slice, so it must not be modified.
	Legs []Leg `json:"-"`
}

// OnRail describes how a data plane serves one rail.
type OnRail struct {
	Interface string `json:"interface"`
	Address   string `json:"address"` // the IP address and port, or the MAC address over Ethernet
	Attach    string `json:"attach"`

	At rules.Endpoint `json:"-"` // the endpoint at which peers currently reach this node
	// Absent is true while the rail has had no device or no address. Only Interface is set then.
	Absent bool `json:"absent,omitempty"`
	// LostAt is when the rail's device or address disappeared, or 0 if both exist or the rail is absent. The data plane
	// continues to use a lost address, because the address may return.
	LostAt rules.Time `json:"-"`
	Layer  LinkLayer  `json:"-"` // the properties of the device's type
}

// DescribeRail describes a rail on a device before any entry program is attached.
func DescribeRail(opt *Options, rail int, link Link) OnRail {
	if link.Index == 0 {
		return OnRail{Interface: link.Name, Absent: true}
	}
	about := OnRail{Interface: link.Name, Address: net.HardwareAddr(link.MAC[:]).String(), Attach: AttachSocket, Layer: link.Layer()}
	about.At.MAC = link.MAC
	if address := opt.Rails[rail].Address.Unmap(); address.IsValid() {
		about.At.UDP = netip.AddrPortFrom(address, opt.Port)
	}
	if opt.Transport == TransportUDP {
		about.Address = about.At.UDP.String()
	}
	return about
}

// Pacing describes what triggers a leader's heartbeats, and how accurate the kernel's clock is.
type Pacing struct {
	Pacer    string        `json:"Pacer"`    // kernel | thread
	Refused  string        `json:"Refused"`  // why the kernel's clock is not used
	Ticking  bool          `json:"Ticking"`  // true while the clock runs, which it does only on a leader
	CPU      int           `json:"CPU"`      // the CPU of the last tick or of the thread's last heartbeat, or -1
	Ticks    uint64        `json:"Ticks"`    // the total number of ticks
	Interval time.Duration `json:"Interval"` // the time between ticks
	Late     time.Duration `json:"Late"`     // how much the last gap between ticks exceeded Interval
	Latest   time.Duration `json:"Latest"`   // the maximum of Late since the clock started
	Lost     uint64        `json:"Lost"`     // the number of lost clock frames that this daemon replaced
	Levels   []PacedLevel  `json:"Levels"`   // the levels that this node leads
}

// PacedLevel counts the heartbeats sent at one level, over all periods in which this node led it.
type PacedLevel struct {
	Level    uint8         `json:"Level"`
	Interval time.Duration `json:"Interval"`
	Kernel   uint64        `json:"Kernel"` // sent by the kernel's clock since the register was created
	Thread   uint64        `json:"Thread"` // sent by the thread since the daemon started
}

// ByConfiguration is the value of Pacing.Refused if the options select PacerThread.
const ByConfiguration = "by configuration"

// Report holds a data plane's Description. Other goroutines may read it while the data plane's goroutine updates it.
type Report struct {
	mu       sync.Mutex
	About    Description
	warnings map[string]string // the current warnings, by cause
}

// Change updates the description under the lock.
func (r *Report) Change(how func(d *Description)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	how(&r.About)
}

// NoteLosses updates OnRail.LostAt from the bindings of all rails.
func (r *Report) NoteLosses(bindingOf func(rail int) *Binding) {
	r.Change(func(d *Description) {
		for rail := range d.Rails {
			d.Rails[rail].LostAt = bindingOf(rail).lostAt
		}
	})
}

// NoteLegs updates Description.Legs from the bindings of all rails. It keeps the previous legs if it cannot read the
// host's addresses.
func (r *Report) NoteLegs(rails int, bindingOf func(rail int) *Binding) {
	var all []Leg
	for rail := range rails {
		b := bindingOf(rail)
		legs, err := Legs(b.subnet, b.Link, b.Address)
		if err != nil {
			return
		}
		all = append(all, legs...)
	}
	r.Change(func(d *Description) { d.Legs = all })
}

// Warn sets the warning for a cause, or clears it if err is nil.
func (r *Report) Warn(cause string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.warnings, cause)
		return
	}
	if r.warnings == nil {
		r.warnings = map[string]string{}
	}
	r.warnings[cause] = err.Error()
}

// Description returns a copy of the current description, including the warnings.
func (r *Report) Description() Description {
	r.mu.Lock()
	defer r.mu.Unlock()
	about := r.About
	about.Refused, about.Rails = slices.Clone(about.Refused), slices.Clone(about.Rails)
	for _, cause := range slices.Sorted(maps.Keys(r.warnings)) {
		about.Warnings = append(about.Warnings, r.warnings[cause])
	}
	if len(about.Warnings) > 0 {
		about.Warning = about.Warnings[0]
	}
	return about
}

// Processor records the CPU on which an action last ran. It is safe for concurrent use.
type Processor struct{ seen atomic.Int32 } // the CPU number plus 1

// Note records the calling thread's CPU.
func (p *Processor) Note() {
	var cpu uint32
	if _, _, failed := unix.RawSyscall(unix.SYS_GETCPU, uintptr(unsafe.Pointer(&cpu)), 0, 0); failed == 0 {
		p.seen.Store(int32(cpu) + 1)
	}
}

// Last returns the recorded CPU, or -1 if Note was never called.
func (p *Processor) Last() int { return int(p.seen.Load()) - 1 }
