package plane

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// The attach modes, which are the values of Options.Attach.
const (
	AttachAuto    = "auto"    // native if it does not disturb traffic, otherwise tc, otherwise socket
	AttachNative  = "native"  // XDP in the driver
	AttachTC      = "tc"      // a traffic control (TC) ingress program
	AttachGeneric = "generic" // generic XDP, which runs after the driver
	AttachSocket  = "socket"  // no BPF program: the daemon answers frames
)

// The pacers, which are the values of Options.Pacer. The pacer triggers a leader's heartbeats.
const (
	PacerAuto   = "auto"   // the kernel if possible, otherwise the thread
	PacerKernel = "kernel" // a clock in the kernel, independent of the daemon
	PacerThread = "thread" // the daemon's thread that calls Wait
)

// The transports, which are the values of Options.Transport.
const (
	TransportUDP   = "udp"
	TransportEther = "ether"
)

// The defaults of Options.
const (
	DefaultPort      = 7746
	DefaultEtherType = 0x88b5
	DefaultDSCP      = 48
	DefaultViewSize  = 64 << 10
	DefaultInterval  = 100 * time.Millisecond
	DefaultPinDir    = "/sys/fs/bpf/rollcall"

	DefaultDeviceTimeout = 20 * time.Millisecond
)

// Priority is the socket priority of every frame, like RC_PRIORITY in the BPF programs. It puts frames ahead of bulk
// traffic in this host's transmit queues, and is the highest priority that needs no privilege.
const Priority = 6

// Options configure a data plane. WithDefaults replaces zero fields with the defaults above, except for DSCP, where
// zero is a valid value.
type Options struct {
	Cluster   string // the cluster's name, which is also the name of its pin directory
	ClusterID uint64 // the cluster's ID in frames; the default is wire.ClusterID(Cluster)
	Rails     []Rail // the node's networks, from 1 to rules.RailsMax
	Port      uint16
	EtherType uint16
	DSCP      int    // 0..63
	Transport string // the transport of level 0
	Routed    bool   // true if there are levels above 0, which always use UDP
	Attach    string
	// Claimed is true if the caller knows that no other daemon serves these interfaces. Entry programs without pins
	// then belong to a dead daemon, and are detached.
	Claimed bool
	Keys    *wire.Keys // the initial keys, which Plane.SetKeys replaces
	PinDir  string     // a directory on a BPF file system; the pins are in PinDir/Cluster
	// Registers is the file in which the socket data plane saves its registers until the host reboots. If it is empty,
	// they are not saved.
	Registers string
	// Pacer selects what triggers heartbeats while this node leads. The socket data plane supports only the thread.
	Pacer string
	// CPUs are the CPUs on which the kernel data plane runs its clock and its silence timers. The zero value allows any
	// CPU. Everything else runs on the caller's threads, or on the CPU that receives a frame.
	CPUs unix.CPUSet
	// Interval is the expected heartbeat interval, used to prepare the clock. Operations set the actual interval.
	Interval time.Duration
	// ViewSize is the size in bytes of the memory in which views are published. It must be a multiple of the page size.
	ViewSize int
	MaxSleep time.Duration // MaxSleep is the maximum time between two calls of Stamp by a healthy daemon.
	RunsVMs  bool          // RunsVMs is true if the fences of VMs may depend on the kernel's register.
	// DeviceTimeout is how long Name and Apply wait for the Worker to look up routes or to join a multicast group.
	// After that time they return, and the work finishes in the background.
	DeviceTimeout time.Duration
}

// Rail is this node's interface on one of the networks that connect all nodes. Rails with the same index on different
// nodes must be on the same network. control/rules/rail.go explains their purpose.
type Rail struct {
	// Interface is the name of the interface, or a subnet such as 10.1.0.0/16. A subnet selects the interface that has
	// an address in it, and limits the choice of the address.
	Interface string
	// Address must be an address of the interface. The default is its first global address that is not a service
	// address.
	Address netip.Addr
	// Known is the address that peers already know this node by. It is preferred if Address is not set.
	Known netip.Addr
}

// WithDefaults returns the options with defaults filled in, or an error if an option is invalid.
func (o Options) WithDefaults() (Options, error) {
	setDefault(&o.Port, DefaultPort)
	setDefault(&o.EtherType, DefaultEtherType)
	setDefault(&o.ClusterID, wire.ClusterID(o.Cluster))
	setDefault(&o.Transport, TransportUDP)
	setDefault(&o.Attach, AttachAuto)
	setDefault(&o.Pacer, PacerAuto)
	setDefault(&o.Interval, DefaultInterval)
	setDefault(&o.PinDir, DefaultPinDir)
	setDefault(&o.ViewSize, DefaultViewSize)
	setDefault(&o.DeviceTimeout, DefaultDeviceTimeout)
	o.Rails = slices.Clone(o.Rails) // Callers fill in the addresses later.
	switch {
	case o.Cluster == "":
		return o, errors.New("data plane options: the cluster name is empty")
	case len(o.Rails) == 0 || len(o.Rails) > rules.RailsMax:
		return o, fmt.Errorf("data plane options: %d interfaces: must be 1 to %d", len(o.Rails), rules.RailsMax)
	case slices.ContainsFunc(o.Rails, func(r Rail) bool { return r.Interface == "" }):
		return o, errors.New("data plane options: an interface name is empty")
	case !slices.Contains([]string{AttachAuto, AttachNative, AttachTC, AttachGeneric, AttachSocket}, o.Attach):
		return o, fmt.Errorf("data plane options: attach %q: must be auto, native, tc, generic or socket", o.Attach)
	case !slices.Contains([]string{PacerAuto, PacerKernel, PacerThread}, o.Pacer):
		return o, fmt.Errorf("data plane options: pacer %q: must be auto, kernel or thread", o.Pacer)
	case o.Pacer == PacerKernel && o.Attach == AttachSocket:
		return o, fmt.Errorf("data plane options: pacer %q is not available with attach %q: choose pacer %q", o.Pacer, o.Attach, PacerAuto)
	case o.Interval < 0:
		return o, fmt.Errorf("data plane options: interval %v: must be positive", o.Interval)
	case o.Transport != TransportUDP && o.Transport != TransportEther:
		return o, fmt.Errorf("data plane options: transport %q: must be udp or ether", o.Transport)
	case o.DSCP < 0 || o.DSCP > 63:
		return o, fmt.Errorf("data plane options: dscp %d: must be 0 to 63", o.DSCP)
	case o.EtherType < 0x600:
		return o, fmt.Errorf("data plane options: ethertype %#x: must be 0x600 or more", o.EtherType)
	case o.Keys == nil || !o.Keys.Has(o.Keys.First):
		return o, errors.New("data plane options: no signing key: create one with `rollcall keygen` and set key_file")
	case o.ViewSize < 0 || o.ViewSize%os.Getpagesize() != 0:
		return o, fmt.Errorf("data plane options: view size %d: must be a multiple of %d", o.ViewSize, os.Getpagesize())
	}
	return o, nil
}

// UsesUDP reports whether any level sends frames over UDP.
func (o *Options) UsesUDP() bool { return o.Transport == TransportUDP || o.Routed }

func setDefault[T comparable](field *T, value T) {
	if zero := *new(T); *field == zero {
		*field = value
	}
}
