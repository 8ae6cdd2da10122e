package e2e

import (
	"slices"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/tests/lab/labtest"
)

// BenchmarkStart starts eight daemons together, and reports the median over the runs of the CPU time that one of them
// uses until the cluster has formed and is idle. With -released-daemon, it alternates between both versions.
func BenchmarkStart(b *testing.B) {
	daemons := map[string]string{"current": labtest.Command("rollcalld")}
	if *releasedDaemon != "" {
		daemons["released"] = *releasedDaemon
	}
	used := map[string][]time.Duration{}
	for b.Loop() {
		for name, path := range daemons {
			used[name] = append(used[name], cpuTimeOfStart(b, path))
		}
	}
	for name, times := range used {
		slices.Sort(times)
		b.Logf("%s: %v", name, times)
		b.ReportMetric(times[len(times)/2].Seconds()*1000, name+"-cpu-ms")
	}
	b.ReportMetric(0, "ns/op")
}

// serial lets a benchmark use the rig.
type serial struct{ *testing.B }

func (serial) Parallel() {}

func cpuTimeOfStart(b *testing.B, daemon string) (mean time.Duration) {
	r := newRig(serial{b}, cluster.Options{Nodes: 8, Interval: 100 * time.Millisecond, Attach: "tc"})
	defer r.cleanup()
	for _, n := range r.Nodes() {
		n.SetBinary(daemon)
	}
	r.startAll()
	r.must(cost.WaitIdle(r.waitContext(), r.Cluster))
	totals, err := cost.Totals(cost.DaemonPIDs(r.Cluster))
	r.must(err)
	for _, u := range totals {
		mean += u.CPU / time.Duration(len(totals))
	}
	return mean
}
