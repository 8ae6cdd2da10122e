package dataplane

import (
	"cmp"
	"context"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/fence"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/socket"
	"rollcall/dataplane/wire"
)

//revive:disable:exported

// These aliases re-export the types of the subpackages, which document them.
type (
	Plane        = plane.Plane
	Wakes        = plane.Wakes
	Pages        = plane.Pages
	Options      = plane.Options
	Rail         = plane.Rail
	Description  = plane.Description
	OnRail       = plane.OnRail
	Pacing       = plane.Pacing
	Link         = plane.Link
	MissingError = plane.MissingError

	DatagramCarrier = plane.DatagramCarrier
	// DatagramCounter is implemented by both data planes, and counts the failed sends of datagrams.
	DatagramCounter = plane.DatagramCounter

	Keys          = wire.Keys
	KeySignsError = wire.KeySignsError

	Kernel       = kernel.Plane
	Pinned       = kernel.Pinned
	Device       = kernel.Device
	RefusedError = kernel.RefusedError

	Fence  = fence.Fence
	Right  = fence.Right
	Fenced = fence.Counts

	// Deprecated: Use plane.PacedLevel.
	PacedLevel = plane.PacedLevel

	// Deprecated: Use plane.Transport.
	Transport = plane.Transport

	// Deprecated: Use kernel.Feature.
	Feature = kernel.Feature

	// Deprecated: Use socket.Plane.
	Socket = socket.Plane
)

//revive:enable:exported

// These constants are the values of Options.Attach, Options.Pacer and Options.Transport, and the defaults of Options.
const (
	AttachAuto    = plane.AttachAuto
	AttachNative  = plane.AttachNative
	AttachTC      = plane.AttachTC
	AttachGeneric = plane.AttachGeneric
	AttachSocket  = plane.AttachSocket

	PacerAuto   = plane.PacerAuto
	PacerKernel = plane.PacerKernel
	PacerThread = plane.PacerThread

	TransportUDP   = plane.TransportUDP
	TransportEther = plane.TransportEther

	DefaultPort      = plane.DefaultPort
	DefaultEtherType = plane.DefaultEtherType
	DefaultDSCP      = plane.DefaultDSCP
	DefaultViewSize  = plane.DefaultViewSize
	DefaultPinDir    = plane.DefaultPinDir

	// Deprecated: Use plane.DefaultInterval.
	DefaultInterval = plane.DefaultInterval
)

// These constants re-export the frame length, the number of key slots, and the value of Pacing.Refused that means that
// the options selected the thread pacer.
const (
	FrameLen        = wire.FrameLen
	KeySlots        = wire.KeySlots
	ByConfiguration = plane.ByConfiguration
)

// These errors can be tested with errors.Is.
var (
	ErrKeySigns = wire.ErrKeySigns

	// Deprecated: Use kernel.ErrMissing.
	ErrMissing = kernel.ErrMissing
)

// Now returns the time of CLOCK_BOOTTIME, which registers, tallies and frames use. See plane.Now.
func Now() rules.Time { return plane.Now() }

// ReadRegister makes a consistent copy of a register in shared memory. See plane.ReadRegister.
func ReadRegister(to, from *rules.Register) { plane.ReadRegister(to, from) }

// FindLink returns the properties of a network interface. See plane.FindLink.
func FindLink(name string) (Link, error) { return plane.FindLink(name) }

// FirstEndpoint returns the endpoint of the first rail that is not absent, given the result of LocalEndpoints.
func FirstEndpoint(all []rules.Endpoint) rules.Endpoint { return cmp.Or(all...) }

// LocalEndpoints returns the endpoint at which peers reach this node on each rail. See plane.LocalEndpoints.
func LocalEndpoints(opt Options) ([]rules.Endpoint, error) { return plane.LocalEndpoints(opt) }

// WatchLinks returns a channel that signals changes to interfaces and addresses. See plane.WatchLinks.
func WatchLinks(ctx context.Context) (<-chan struct{}, error) { return plane.WatchLinks(ctx) }

// AppendFrame appends the signed wire encoding of f to b. See wire.AppendFrame.
func AppendFrame(b []byte, f *rules.Frame, keys *Keys) []byte { return wire.AppendFrame(b, f, keys) }

// ParseFrame verifies and decodes a frame. See wire.ParseFrame.
func ParseFrame(b []byte, keys *Keys) (rules.Frame, rules.Reason) { return wire.ParseFrame(b, keys) }

// NewKeys derives frame keys from the secrets of a key file, given oldest first. See wire.NewKeys.
func NewKeys(secrets ...[]byte) (*Keys, error) { return wire.NewKeys(secrets...) }

// KeyID returns the public identifier of a secret. See wire.KeyID.
func KeyID(secret []byte) uint32 { return wire.KeyID(secret) }

// KeyNumber returns the key slot that belongs to a key ID. See wire.KeyNumber.
func KeyNumber(id uint32) uint8 { return wire.KeyNumber(id) }

// ClusterID returns the number that identifies a cluster in frames. See wire.ClusterID.
func ClusterID(name string) uint64 { return wire.ClusterID(name) }

// OpenKernel opens the kernel data plane, without falling back to the socket data plane. See kernel.Open.
func OpenKernel(opt Options) (*Kernel, error) { return kernel.Open(opt) }

// TryKernel checks that the kernel accepts the BPF programs, and returns how long loading took. See kernel.Try.
func TryKernel() (time.Duration, error) { return kernel.Try() }

// TryKernelFor is like TryKernel, but loads only the programs that an attach mode needs.
func TryKernelFor(attach string) (time.Duration, error) { return kernel.TryFor(attach) }

// HasBPFTimers reports whether the kernel has BPF timers. See kernel.HasTimers.
func HasBPFTimers() bool { return kernel.HasTimers() }

// TryPage checks that the kernel can create the shared memory that both data planes need.
func TryPage() error {
	p, err := plane.NewPage("rollcall-trial", 1)
	if err != nil {
		return err
	}
	return p.Close()
}

// Clusters lists the clusters that have pins under pinDir. See kernel.Clusters.
func Clusters(pinDir string) ([]string, error) { return kernel.Clusters(pinDir) }

// Inspect reads a cluster's pinned state, whether or not a daemon is running. See kernel.Inspect.
func Inspect(pinDir, cluster string) (*Pinned, error) { return kernel.Inspect(pinDir, cluster) }

// Detach removes everything that a cluster's daemon left in the kernel. See kernel.Detach.
func Detach(pinDir, cluster string) error { return kernel.Detach(pinDir, cluster) }

// DetachAll calls Detach for every cluster that is pinned under pinDir. See kernel.DetachAll.
func DetachAll(pinDir string) ([]string, error) { return kernel.DetachAll(pinDir) }

// InspectDevice returns the properties of an interface that affect attaching. See kernel.InspectDevice.
func InspectDevice(name string) (*Device, error) { return kernel.InspectDevice(name) }

// OnBPFFS reports whether a path is on a mounted BPF file system. See kernel.OnBPFFS.
func OnBPFFS(path string) (bool, error) { return kernel.OnBPFFS(path) }

// Features probes the kernel features that the kernel data plane needs. See kernel.Features.
//
// Deprecated: Use kernel.Features.
func Features() []Feature { return kernel.Features() }

// Capable reports whether this process has a capability, or one that implies it. See kernel.Capable.
func Capable(capability int) bool { return kernel.Capable(capability) }

// OpenSocket opens the socket data plane. See socket.Open.
//
// Deprecated: Use socket.Open.
func OpenSocket(opt Options) (*Socket, error) { return socket.Open(opt) }

// Forget removes the register file of a socket data plane. See socket.Forget.
func Forget(path string) (bool, error) { return socket.Forget(path) }

// CountFenced returns the counters of the fence on a VM's device. See fence.Count.
func CountFenced(device string) (Fenced, error) { return fence.Count(device) }

// Freeze marks the VM on a device as paused, so that the host answers for it for at most vouch. See fence.Freeze.
func Freeze(device string, vouch time.Duration) error { return fence.Freeze(device, vouch) }

// Thaw marks the VM on a device as resumed. See fence.Thaw.
func Thaw(device string) error { return fence.Thaw(device) }

// NativeMTUMax is the greatest MTU, in bytes, at which drivers commonly accept native XDP.
const NativeMTUMax = kernel.NativeMTUMax
