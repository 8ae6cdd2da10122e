package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// clockFrames is the number of frames that circulate in a clock. With two, losing one does not stop the clock.
const clockFrames = 2

// immediateFrame is the number of the frame that causes one extra tick (RC_IMMEDIATE_MARK).
const immediateFrame = clockFrames

// clockFilter is the handle of the filter that runs rc_tick.
const clockFilter = 1

// These are RC_CLOCK_MARK and RC_SEED_MARK in bpf/clock/pace.h.
const (
	clockMark = 0x52434c00
	seedMark  = 0x52434d00
)

// pace has the layout of struct rc_pace in bpf/clock/pace.h, which documents the clock's settings and statistics.
type pace struct {
	IntervalNS uint64
	Clock      uint32
	Tick       uint32
	Headers    [2]uint32
	CPU        uint32
	_          uint32
	Ticks      uint64
	TickAt     rules.Time
	FrameAt    [clockFrames]rules.Time
	LateNS     uint64
	LatestNS   uint64
	Hasty      uint64               // consecutive clock frames that arrived much too early
	Heartbeats [rules.Levels]uint64 `layout:"Beats"`
	Retries    uint64
	Routed     uint64
	Unsent     uint64
	Strange    uint64 // packets dropped because they were not clock frames
}

// clock triggers heartbeats inside the kernel. Frames circulate on a private veth pair. On the device called wait, a
// token bucket releases one frame per interval. On the device called tick, rc_tick sends the heartbeats that are due
// and puts the frame back. The clock runs without a daemon and regardless of CPU load, and stops when this node no
// longer leads. One clock serves all levels, and ticks at the shortest of their intervals.
//
// The devices' MTU is too small for IPv6, which keeps other traffic off them.
type clock struct {
	tick, wait string
	owner      string        // the devices' alias, which marks them as ours
	length     int           // the length of a clock frame, which is a heartbeat with its headers
	program    *ebpf.Program // rc_tick, or rc_control as a placeholder while rc_tick is loading
	pace       *pace
	mapped     []byte
	frame      []byte
	seeded     rules.Time    // when a frame was last injected
	lost       atomic.Uint64 // the number of lost frames that were replaced
}

// clockNames returns the names of a cluster's clock devices, which fit the limit of 15 characters.
func clockNames(cluster string) (tick, wait string) {
	h := fnv.New32a()
	h.Write([]byte(cluster))
	name := fmt.Sprintf("rc-%08x", h.Sum32())
	return name + "-t", name + "-w"
}

func clockOwner(pins string) string { return "clock of rollcall, " + pins }

// newClock creates or adopts the clock of the cluster whose pins are in the given directory. A new clock is set to the
// interval, but does not run yet.
func newClock(o *objects, pins string, transports uint32, etherType uint16, interval time.Duration) (*clock, error) {
	c := &clock{owner: clockOwner(pins), program: cmp.Or(o.programs.Tick, o.programs.Control)}
	c.tick, c.wait = clockNames(filepath.Base(pins))
	above := etherPeer(0, [6]byte{}, [6]byte{}, etherType) // Heartbeats above level 0 have the longest headers.
	switch {
	case transports&transportUDP4 != 0:
		above = etherPeer(0, [6]byte{}, [6]byte{}, unix.ETH_P_IP)
		above.length += ip4Header + udpHeader
	case transports&transportUDP6 != 0:
		above = etherPeer(0, [6]byte{}, [6]byte{}, unix.ETH_P_IPV6)
		above.length += ip6Header + udpHeader
	}
	own := above.length
	if transports&transportEther != 0 {
		own = plane.EtherHeader
	}
	c.length = int(above.length) + wire.FrameLen
	c.frame = append(above.header[:above.length:above.length], make([]byte, wire.FrameLen)...)
	var err error
	if c.mapped, err = mapPages(o.maps.Pace, unsafe.Sizeof(pace{}), unix.PROT_WRITE); err != nil {
		return nil, fmt.Errorf("mmap %s: %w", mapPace, err)
	}
	c.pace = (*pace)(unsafe.Pointer(&c.mapped[0]))
	atomic.StoreUint32(&c.pace.Headers[0], own)
	atomic.StoreUint32(&c.pace.Headers[1], above.length)
	if c.pace.IntervalNS == 0 { // An adopted clock may be ticking, and keeps its interval.
		c.pace.IntervalNS = uint64(tickInterval(interval))
	}
	if err := c.build(); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *clock) close() { unix.Munmap(c.mapped) }

// build creates or repairs the clock's devices, filter and queue.
func (c *clock) build() error {
	tick, wait, err := c.devices()
	if err != nil {
		return err
	}
	for _, l := range []netlink.Link{tick, wait} {
		if l.Attrs().Alias == "" { // The device is new, or a daemon died right after creating it.
			if err := netlink.LinkSetAlias(l, c.owner); err != nil {
				return fmt.Errorf("set the alias of %s: %w", l.Attrs().Name, err)
			}
		}
		if mtu := c.length - plane.EtherHeader; l.Attrs().MTU != mtu {
			if err := netlink.LinkSetMTU(l, mtu); err != nil {
				return fmt.Errorf("set the MTU of %s: %w", l.Attrs().Name, err)
			}
		}
		if l.Attrs().RawFlags&unix.IFF_UP == 0 {
			if err := netlink.LinkSetUp(l); err != nil {
				return fmt.Errorf("set %s up: %w", l.Attrs().Name, err)
			}
		}
	}
	if err := ReplaceFilter(tick.Attrs().Index, netlink.HANDLE_MIN_INGRESS, clockFilter, c.program, filterName); err != nil {
		return fmt.Errorf("attach to %s: %w", c.tick, err)
	}
	atomic.StoreUint32(&c.pace.Tick, uint32(tick.Attrs().Index))
	atomic.StoreUint32(&c.pace.Clock, uint32(wait.Attrs().Index))
	return c.installBucket(wait.Attrs().Index)
}

// devices returns both ends of the veth pair, and creates the pair if necessary.
func (c *clock) devices() (tick, wait netlink.Link, err error) {
	mtu := c.length - plane.EtherHeader
	if _, err = netlink.LinkByName(c.tick); errors.As(err, &netlink.LinkNotFoundError{}) {
		pair := netlink.NewVeth(netlink.NewLinkAttrs()) // The kernel logs a warning if the queue length is 0.
		pair.Name, pair.MTU, pair.PeerName, pair.PeerMTU = c.tick, mtu, c.wait, uint32(mtu)
		err = netlink.LinkAdd(pair)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("create the veth pair %s, %s: %w", c.tick, c.wait, err)
	}
	if tick, err = c.findDevice(c.tick); err != nil {
		return nil, nil, err
	}
	wait, err = c.findDevice(c.wait)
	return tick, wait, err
}

// findDevice returns a clock device, or an error if a foreign device has its name.
func (c *clock) findDevice(name string) (netlink.Link, error) {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("look up the clock device %s: %w", name, err)
	}
	if a := l.Attrs().Alias; a != "" && a != c.owner {
		return nil, fmt.Errorf("interface %s does not belong to Rollcall: rename it, or choose pacer %q", name, plane.PacerThread)
	}
	return l, nil
}

// installBucket installs the token bucket that releases one frame per interval. The bucket holds 10% more than one
// frame, so a late tick does not delay the next one, which comes at most a tenth of an interval early.
func (c *clock) installBucket(ifindex int) error {
	rate := c.rate()
	bucket := &netlink.Tbf{
		LinkIndex: ifindex, Handle: netlink.MakeHandle(0x7263, 0), Parent: netlink.HANDLE_ROOT,
		Rate:   rate,
		Limit:  uint32(2 * clockFrames * c.length),
		Buffer: netlink.Xmittime(rate, uint32(c.length+c.spareBytes())),
	}
	err := netlink.QdiscReplace(bucket)
	if err != nil { // A qdisc of another type may be in the way.
		netlink.QdiscDel(bucket)
		err = netlink.QdiscReplace(bucket)
	}
	if err != nil {
		return fmt.Errorf("configure the token bucket of %s for an interval of %v: %w", c.wait, c.interval(), err)
	}
	return nil
}

// rate returns the bucket's rate, which is a whole number of bytes per second.
func (c *clock) rate() uint64 {
	interval := uint64(max(c.interval(), time.Microsecond))
	return max((uint64(c.length)*uint64(time.Second)+interval/2)/interval, 1)
}

// timeFor returns how long the bucket takes to gain so many bytes. For one frame, that is about the interval.
func (c *clock) timeFor(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / time.Duration(c.rate())
}

// spareBytes returns what a full bucket holds besides one frame, and spareTime returns the time that this is worth.
func (c *clock) spareBytes() int { return (c.length + 9) / 10 }

func (c *clock) spareTime() time.Duration { return c.timeFor(c.spareBytes()) }

// tickInterval returns the time between two ticks for a heartbeat interval. Linux caps a token bucket at 4.29 s and
// then drops every frame, so the clock ticks three times in a long interval. The two extra ticks send nothing, because
// a heartbeat may be early by only a quarter of an interval (rules.Tally.Heartbeat).
func tickInterval(interval time.Duration) time.Duration {
	const longestTick = 3500 * time.Millisecond // the bucket holds a tenth more
	if interval > longestTick {
		return interval / 3
	}
	return interval
}

// set adjusts the clock to a heartbeat interval.
func (c *clock) set(interval time.Duration) error {
	interval = tickInterval(interval)
	if atomic.SwapUint64(&c.pace.IntervalNS, uint64(interval)) == uint64(interval) {
		return nil
	}
	return c.refill()
}

// interval returns the time between two ticks.
func (c *clock) interval() time.Duration { return time.Duration(atomic.LoadUint64(&c.pace.IntervalNS)) }

// timeout returns the time after which a frame counts as lost, which is twice the time of its round trip.
func (c *clock) timeout() time.Duration { return 2 * clockFrames * c.interval() }

// circulates reports whether frame i has ticked within the timeout.
func (c *clock) circulates(i int, now rules.Time) bool {
	at := rules.Time(atomic.LoadUint64((*uint64)(&c.pace.FrameAt[i])))
	return at != 0 && now.Since(at) < c.timeout()
}

// settled reports whether the last injected frame has had enough time to take effect.
func (c *clock) settled(now rules.Time) bool { return now.Since(c.seeded) >= c.timeout() }

// complete reports whether all frames circulate.
func (c *clock) complete(now rules.Time) bool {
	for i := range clockFrames {
		if !c.circulates(i, now) {
			return false
		}
	}
	return true
}

// run starts the clock or keeps it running. It replaces lost frames, and repairs the devices if that does not help. A
// clock that was stopped ticks on the calling thread's CPU.
func (c *clock) run(now rules.Time) error {
	if !c.settled(now) {
		return nil
	}
	if !c.ticking(now) && c.seeded != 0 {
		if err := c.build(); err != nil {
			return err
		}
	}
	for i := range c.pace.FrameAt {
		if c.circulates(i, now) {
			continue
		}
		if atomic.LoadUint64((*uint64)(&c.pace.FrameAt[i])) != 0 {
			c.lost.Add(1)
		}
		c.seeded = now
		if err := c.seed(i); err != nil {
			return err
		}
	}
	return nil
}

// move makes a running clock tick on the calling thread's CPU. The token bucket's timer is pinned to the CPU that last
// changed its expiry time. So move refills the bucket, and then makes this CPU run the queue, which releases a frame
// and sets the timer for the next one. That one follows after an interval, less the bucket's spare time.
func (c *clock) move(now rules.Time) error {
	if err := c.refill(); err != nil {
		return err
	}
	return c.release(now)
}

// refill installs the bucket again, which fills it but does not run its queue.
func (c *clock) refill() error { return c.installBucket(int(atomic.LoadUint32(&c.pace.Clock))) }

// release runs the queue with a packet that is too large for the bucket, which drops it.
func (c *clock) release(now rules.Time) error {
	c.seeded = now
	return c.inject(0, slices.Concat(c.frame, c.frame))
}

// seed injects clock frame i.
func (c *clock) seed(i int) error { return c.inject(i, c.frame) }

// inject sends a packet as clock frame i. The BPF program sends it, because a packet from a socket would keep the
// socket and its network namespace alive for as long as it circulates. A positive result is a NET_XMIT code from
// linux/netdevice.h and is not an error: the queue may be full of frames that busy CPUs have delayed.
func (c *clock) inject(i int, packet []byte) error {
	ret, err := runOnce(c.program, packet, &skb{mark: uint32(seedMark + i)})
	if errors.Is(err, unix.EINTR) { // The program has run. If it lost the frame, run injects another one.
		return nil
	}
	if code := int32(ret); err == nil && code < 0 {
		err = unix.Errno(-code)
	}
	if err != nil {
		return fmt.Errorf("inject a clock frame on %s: %w", c.wait, err)
	}
	return nil
}

// ticking reports whether the clock has ticked within the last two intervals.
func (c *clock) ticking(now rules.Time) bool {
	at := rules.Time(atomic.LoadUint64((*uint64)(&c.pace.TickAt)))
	return at != 0 && now.Since(at) < clockFrames*c.interval()
}

// removeClock deletes the clock devices of the cluster whose pins are in the given directory, along with their filter
// and queue.
func removeClock(pins string) error {
	tick, _ := clockNames(filepath.Base(pins))
	l, err := netlink.LinkByName(tick)
	if errors.As(err, &netlink.LinkNotFoundError{}) || err == nil && l.Attrs().Alias != clockOwner(pins) {
		return nil
	}
	if err == nil {
		err = netlink.LinkDel(l)
	}
	if err != nil && !errors.Is(err, unix.ENODEV) && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove the clock device %s: %w", tick, err)
	}
	return nil
}
