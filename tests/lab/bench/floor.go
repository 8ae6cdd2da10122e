package bench

import (
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// exchanges is the number of samples in a measurement of the floor.
const exchanges = 100

// errUnanswered means that a frame of an exchange was lost.
var errUnanswered = errors.New("a probe was not answered")

// floor measures a lower bound for one round of any protocol on this host. A real-time thread in the leader's namespace
// sends a signed probe to every other member and reads all replies. Probes have the same size and path as heartbeats,
// but change no state.
//
// The thread sleeps for idle before each exchange. After one heartbeat interval it finds cold caches and sleeping CPUs,
// as a leader does. An idle time of zero measures the best case.
func floor(c *cluster.Cluster, d *publish.Document, idle time.Duration) (sample, error) {
	keys, err := c.Keys()
	if err != nil {
		return nil, err
	}
	type target struct {
		group, slot uint16
		to          unix.Sockaddr
	}
	var own uint16
	var targets []target
	for _, m := range d.Members {
		n, err := c.Node(m.Name)
		switch {
		case err != nil:
			return nil, err
		case m.Name == d.Leader:
			own = m.Slot
		case m.Incarnation != "":
			targets = append(targets, target{m.Group, m.Slot, udpAddress(c, n)})
		}
	}
	fd := -1
	err = c.Network().Inside(d.Leader, func() (err error) {
		fd, err = probeSocket(c.Options().IPv6)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("measure the floor: %w", err)
	}
	defer unix.Close(fd)

	var result sample
	round := func(number uint64) (time.Duration, error) {
		f := control.Frame{
			Kind: control.KindProbe, Cluster: dataplane.ClusterID(d.Cluster), Instance: d.Instance, From: own, Key: keys.First, Round: number,
		}
		buffer := make([]byte, 0, dataplane.FrameLen)
		began := dataplane.Now()
		for _, t := range targets {
			f.Group, f.To, f.Sent = t.group, t.slot, dataplane.Now()
			buffer = dataplane.AppendFrame(buffer[:0], &f, keys)
			if err := unix.Sendto(fd, buffer, 0, t.to); err != nil {
				return 0, fmt.Errorf("send probe: %w", err)
			}
		}
		answer := make([]byte, dataplane.FrameLen+1)
		for answered := 0; answered < len(targets); {
			n, _, err := unix.Recvfrom(fd, answer, 0)
			if err == unix.EINTR {
				continue
			}
			if err == unix.EAGAIN {
				return 0, fmt.Errorf("%w: got %d of %d replies", errUnanswered, answered, len(targets))
			}
			if err != nil {
				return 0, fmt.Errorf("read reply: %w", err)
			}
			if a, why := dataplane.ParseFrame(answer[:n], keys); why == control.ReasonNone && a.Round == number {
				answered++
			}
		}
		return dataplane.Now().Since(began), nil
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()                  // Never unlock, so that the thread and its priority end with the goroutine.
		_ = testbridge.FIFO(50).ApplyToThread() // Without permission to use SCHED_FIFO, the floor is only higher.
		lost := 0
		for number := uint64(1); len(result) < exchanges; number++ {
			sleep := unix.NsecToTimespec(int64(idle))
			_ = unix.ClockNanosleep(unix.CLOCK_BOOTTIME, 0, &sleep, nil) // An interrupted sleep does no harm.
			took, err := round(number)
			if errors.Is(err, errUnanswered) && lost < exchanges/10 {
				lost++
				continue
			}
			if err != nil {
				done <- fmt.Errorf("measure the floor: %w", err)
				return
			}
			result = append(result, took)
		}
		done <- nil
	}()
	return result, <-done
}

// probeSocket opens a UDP socket on an ephemeral port. The leader's BPF program only consumes frames for the protocol's
// port, so replies reach this socket. The caller must be in the leader's namespace.
func probeSocket(ipv6 bool) (int, error) {
	family := unix.AF_INET
	if ipv6 {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open socket: %w", err)
	}
	// The buffer must hold all replies, because they arrive before the first one is read.
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20); err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("enlarge receive buffer: %w", err)
	}
	within := unix.NsecToTimeval((200 * time.Millisecond).Nanoseconds())
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &within); err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("set socket timeout: %w", err)
	}
	return fd, nil
}

func udpAddress(c *cluster.Cluster, n *cluster.Node) unix.Sockaddr {
	if c.Options().IPv6 {
		return &unix.SockaddrInet6{Port: dataplane.DefaultPort, Addr: n.IPv6.As16()}
	}
	return &unix.SockaddrInet4{Port: dataplane.DefaultPort, Addr: netip.Addr(n.IPv4).As4()}
}
