// Package flood sends invalid frames to a lab node as fast as one CPU can, to check that the node rejects them.
package flood

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/lab/cluster"
)

// Kinds returns the kinds of flood:
//
//   - garbage: random bytes
//   - forged: the cluster's frames, signed with a different key
//   - foreign: frames of a different cluster that has the same key
//   - replayed: heartbeats and replies that recently crossed the bridge
func Kinds() []string { return []string{"garbage", "forged", "foreign", "replayed"} }

const (
	// captureTime, plus ten rounds, is how long to capture frames to forge or replay.
	captureTime = 200 * time.Millisecond
	packetsMax  = 512 // packetsMax limits the number of distinct packets.
	burst       = 64  // burst is the number of packets to send between checks of the clock.
)

// Send floods node to from the namespace of node from for the given time.
func Send(ctx context.Context, c *cluster.Cluster, kind, from, to string, during time.Duration) (*Result, error) {
	target, err := c.Node(to)
	if err != nil {
		return nil, err
	}
	packets, err := packets(ctx, c, kind)
	if err != nil {
		return nil, err
	}
	fd, err := dial(c, from, target)
	if err != nil {
		return nil, fmt.Errorf("flood %s: %w", to, err)
	}
	defer unix.Close(fd)
	read := func() (counters, error) { return readCounters(ctx, c, from, target) }
	before, err := read()
	if err != nil {
		return nil, err
	}
	r := &Result{Kind: kind, Packets: len(packets)}
	r.Sent, r.Took = write(ctx, fd, packets, during)
	if err := r.collect(before, read); err != nil {
		return nil, err
	}
	return r, nil
}

// write sends the packets in rotation for the given time.
func write(ctx context.Context, fd int, packets [][]byte, during time.Duration) (sent uint64, took time.Duration) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for began := time.Now(); ctx.Err() == nil && took < during; took = time.Since(began) {
		for range burst {
			// A write that reports an ICMP error for an earlier packet sends nothing.
			if _, err := unix.Write(fd, packets[sent%uint64(len(packets))]); err == nil {
				sent++
			}
		}
	}
	return sent, took
}

func readCounters(ctx context.Context, c *cluster.Cluster, from string, target *cluster.Node) (counters, error) {
	stats, err := target.Client().Stats(ctx)
	if err != nil {
		return counters{}, err
	}
	dropped, err := c.Network().Dropped(from, target.Name)
	return counters{frames: stats.Frames, dropped: dropped}, err
}

// packets builds the packets for a kind of flood.
func packets(ctx context.Context, c *cluster.Cluster, kind string) (all [][]byte, err error) {
	switch kind {
	case "garbage":
		for range packetsMax {
			b := make([]byte, 1+rand.IntN(2*wire.FrameLen))
			if rand.IntN(2) == 0 {
				b = make([]byte, wire.FrameLen)
			}
			for i := range b {
				b[i] = byte(rand.Uint32())
			}
			all = append(all, b)
		}
		return all, nil
	case "forged", "foreign", "replayed":
	default:
		return nil, fmt.Errorf("unknown kind of flood %q: use one of %s", kind, strings.Join(Kinds(), ", "))
	}
	keys, err := c.Keys()
	if err != nil {
		return nil, err
	}
	if kind == "forged" {
		keys = &wire.Keys{}
		for number := range keys.Slots {
			crand.Read(keys.Slots[number][:])
		}
	}
	seen, err := c.Sample(ctx, packetsMax, captureTime+10*c.Options().Interval)
	if err != nil {
		return nil, err
	}
	for i := range seen {
		f := seen[i].Frame
		if kind == "replayed" && f.Kind != rules.KindHeartbeat && f.Kind != rules.KindReply {
			continue // Nodes answer probes and prepares regardless of their age.
		}
		if kind == "foreign" {
			f.Cluster++
		}
		all = append(all, wire.AppendFrame(nil, &f, keys))
	}
	if len(all) == 0 {
		return nil, errors.New("no protocol frames were captured for the flood; check that the cluster is running")
	}
	return all, nil
}

// dial opens a UDP socket in the namespace of one node and connects it to another node.
func dial(c *cluster.Cluster, from string, to *cluster.Node) (fd int, err error) {
	err = c.Network().Inside(from, func() error {
		ip := net.IP(to.IPv4.AsSlice())
		if c.Options().IPv6 {
			ip = to.IPv6.AsSlice()
		}
		conn, err := net.Dial("udp", net.JoinHostPort(ip.String(), strconv.Itoa(plane.DefaultPort)))
		if err != nil {
			return err
		}
		defer conn.Close()
		raw, err := conn.(*net.UDPConn).SyscallConn()
		if err != nil {
			return err
		}
		return errors.Join(raw.Control(func(u uintptr) {
			if fd, err = unix.Dup(int(u)); err == nil {
				err = unix.SetNonblock(fd, false)
			}
		}), err)
	})
	return fd, err
}
