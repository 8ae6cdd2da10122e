package kernel

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// lead makes the host the leader of a group of the given size, and returns its tally.
func (k *testKernel) lead(members uint16) *tallyPage {
	k.joinGroup()
	var all rules.Bitmap
	for s := range members {
		all.Set(s)
	}
	c := heartbeatOperation(&rules.Roster{}, all)
	k.operation(0, &c)
	k.register(0).DaemonAt = plane.Now()
	return k.tally(0)
}

// answerAllRounds marks all rounds so far as answered by all members, and requests the next one.
func answerAllRounds(t *tallyPage) {
	t.Requested = 1
	for s := range t.Heard {
		t.Heard[s].Round, t.Heard[s].Answered, t.Heard[s].InTime = t.Round, ^uint64(0), ^uint64(0)
	}
}

// report reports the median and the 99th percentile.
func report(b *testing.B, took []time.Duration, each string) {
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2]), "p50-ns/"+each)
	b.ReportMetric(float64(took[len(took)*99/100]), "p99-ns/"+each)
}

// BenchmarkKernelHeartbeat measures building one heartbeat in the kernel for a healthy group: the sweep over all slots,
// the frame, the leader's own vote and the tag.
func BenchmarkKernelHeartbeat(b *testing.B) {
	k := openTestKernelWithClock(b, false)
	for _, members := range []uint16{16, 256} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			k.TB = b
			t := k.lead(members)
			in := make([]byte, opHeaderLen+2*wire.FrameLen)
			*(*testOp)(unsafe.Pointer(&in[0])) = testOp{op: opHeartbeat}
			var took []time.Duration
			for b.Loop() {
				answerAllRounds(t)
				_, d, err := k.programs.Tick.Benchmark(in, 1, nil)
				must.Do(b, err)
				took = append(took, d)
			}
			report(b, took, "beat")
			if t.Round < uint64(len(took)) {
				b.Fatalf("only %d of %d heartbeats were built", t.Round, len(took))
			}
		})
	}
}

// BenchmarkKernelTick measures a tick that builds one heartbeat and sends it to every other member over UDP. The frames
// go to the loopback device, so run it in its own network namespace.
func BenchmarkKernelTick(b *testing.B) {
	k := openTestKernelWithClock(b, false)
	k.put("rc_host", 1, make([]byte, len(plane.BytesOf(&hosts[1])))) // one rail
	from, to := netip.AddrPortFrom(netip.AddrFrom4(hostIP4), plane.DefaultPort), netip.AddrPortFrom(netip.AddrFrom4(peerIP4), plane.DefaultPort)
	header := udpPeer(1, hostMAC, peerMAC, from, to, 0)
	for slot := range rules.Slots {
		k.put(mapPeer, slot*rules.RailsMax, header)
	}
	k.put(mapPeer, int(ownSlot)*rules.RailsMax, peer{}) // UDP has no multicast header.
	k.put("rc_pace", 0, &pace{Headers: [2]uint32{header.length, header.length}, Clock: 1, Tick: 1})
	before := uint64(0)
	for _, members := range []uint16{16, 256} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			k.TB = b
			t := k.lead(members)
			packet := make([]byte, int(header.length)+wire.FrameLen)
			var took []time.Duration
			for b.Loop() {
				answerAllRounds(t)
				began := time.Now()
				if _, err := k.programs.Tick.Run(&ebpf.RunOptions{Data: packet, Context: skb{mark: clockMark}}); err != nil {
					b.Fatal(err)
				}
				took = append(took, time.Since(began))
			}
			report(b, took, "tick")
			var p pace
			must.Do(b, k.maps.Pace.Lookup(uint32(0), &p))
			if sent := p.Heartbeats[0] - before; sent != uint64(len(took)) || p.Unsent != 0 {
				b.Fatalf("%d of %d heartbeats were sent: %+v", sent, len(took), p)
			}
			before = p.Heartbeats[0]
		})
	}
}

// BenchmarkKernelFrame measures the BPF program alone, as reported by BPF_PROG_TEST_RUN, one frame per system call.
// Subtract the result of "foreign", which is the measurement overhead plus the entry program's check of an unrelated
// packet.
func BenchmarkKernelFrame(b *testing.B) {
	k := openTestKernelWithClock(b, false)
	kinds := []struct {
		name  string
		frame func(round uint64) []byte
	}{
		{"foreign", func(uint64) []byte {
			p := packet(overUDP4, make([]byte, wire.FrameLen))
			p[36]++
			return p
		}},
		{"beat", func(round uint64) []byte {
			f := goodHeartbeat()
			f.Round = round
			return packet(overUDP4, signedFrame(f))
		}},
		{"echo", func(round uint64) []byte {
			f := goodReply()
			f.Round = round
			return packet(overUDP4, signedFrame(f))
		}},
		{"bad-tag", func(round uint64) []byte {
			f := goodHeartbeat()
			p := packet(overUDP4, signedFrame(f))
			p[len(p)-1]++
			return p
		}},
	}
	for _, entry := range testEntries {
		for _, kind := range kinds {
			b.Run(entry.name+"/"+kind.name, func(b *testing.B) {
				k.TB = b
				k.joinGroup()
				k.tally(0).Round = 1 << 40
				before := *k.counters()
				var took []time.Duration
				for i := range b.N {
					p := kind.frame(uint64(i) + 11)
					_, d, err := k.coll.Programs[entry.program].Benchmark(p, 1, nil)
					must.Do(b, err)
					took = append(took, d)
				}
				report(b, took, "frame")
				n := *k.counters()
				if kind.name == "beat" && n[rules.ReasonHeartbeatTaken]-before[rules.ReasonHeartbeatTaken] != uint64(b.N) ||
					kind.name == "echo" && n[rules.ReasonReplyTaken]-before[rules.ReasonReplyTaken] != uint64(b.N) {
					b.Fatalf("not every %s was accepted: %v", kind.name, n)
				}
			})
		}
	}
}
