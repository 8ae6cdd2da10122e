package rpc

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/protocol"
	"rollcall/tests/must"
)

// BenchmarkCall reports the CPU time of both ends of an RPC over loopback, including the kernel's share.
func BenchmarkCall(b *testing.B) {
	k := key.Generate()
	from, to := newTestPeer(b, k, "cn002"), newTestPeer(b, k, "cn001")
	leave := hello("cn002")
	leave.Kind = protocol.MessageLeave
	part := content(1, 1, 1, 0)[0]
	for i := 0; len(part.GroupState.Body) < protocol.PartMax-32; i++ { // names and random incarnations, like a view
		part.GroupState.Body = fmt.Appendf(part.GroupState.Body, "cn%05d", i)
		part.GroupState.Body = binary.LittleEndian.AppendUint64(part.GroupState.Body, rand.Uint64())
	}
	shared := &payload{message: part}
	for _, c := range []struct {
		name string
		next func() *payload
	}{
		{"new connection", func() *payload { from.Reconnect(); return &payload{message: leave} }},
		{"open connection", func() *payload { return &payload{message: leave} }},
		{"256 KiB first receiver", func() *payload { return &payload{message: part} }},
		{"256 KiB further receiver", func() *payload { return shared }},
	} {
		b.Run(c.name, func(b *testing.B) {
			before := cpuTime(b)
			for b.Loop() {
				must.Do(b, from.call(b.Context(), to.address, c.next()))
				<-to.taken
			}
			b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}

func cpuTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	must.Do(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
