package mpi

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// BenchmarkMPICHRestart crashes a node of the documented MPICH job, with the timing profiles fast and safe. The profile
// safe with a grace period of 10 s is the default. It reports the median and the maximum of two times:
//
//   - signal: from when the first survivor has the new view until the last surviving rank receives SIGTERM
//   - restart: from the crash until every rank of the new start has completed a step
func BenchmarkMPICHRestart(b *testing.B) {
	b.Run("fast,grace=0", func(b *testing.B) { benchmarkRestart(b, 10*time.Millisecond, 0) })
	b.Run("safe,grace=0", func(b *testing.B) { benchmarkRestart(b, 100*time.Millisecond, 0) })
	b.Run("safe,grace=10s", func(b *testing.B) { benchmarkRestart(b, 100*time.Millisecond, 10*time.Second) })
}

// BenchmarkMemoryPerNode starts 128 ranks on a node other than the launcher's, and reports the number of Rollcall's
// processes there and their memory. The proportional set size (PSS) counts each shared page in part.
func BenchmarkMemoryPerNode(b *testing.B) {
	const ranks = 128
	r := newJob(b, launchSite(b, jobs.MPICH, cluster.Options{Interval: 100 * time.Millisecond}, 10*time.Second))
	r.start("n01", fmt.Sprintf("rollcall run --restart 1 -- mpiexec -hosts n03 -n %d sh -c 'echo >> started; exec sleep 600'", ranks))
	r.until("all ranks run", func() bool { return len(r.read("started")) == ranks })
	n03, err := r.site.Node("n03")
	must.Do(b, err)
	network, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", n03.PID()))
	must.Do(b, err)
	sums := map[string]float64{}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		program, _ := os.Readlink(dir + "/exe")
		if own, _ := os.Readlink(dir + "/ns/net"); own != network || program != labtest.Command("rollcall") {
			continue
		}
		sums["processes"]++
		rollup, _ := os.ReadFile(dir + "/smaps_rollup")
		for _, match := range regexp.MustCompile(`(?m)^(Pss|Anonymous): +([0-9]+)`).FindAllStringSubmatch(string(rollup), -1) {
			kibibytes, _ := strconv.ParseFloat(match[2], 64)
			sums[strings.ToLower(match[1])+"-MiB"] += kibibytes / 1024
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, sum := range sums {
		b.ReportMetric(sum, unit)
	}
}

func benchmarkRestart(b *testing.B, interval, grace time.Duration) {
	site := launchSite(b, jobs.MPICH, cluster.Options{Interval: interval, NoQuarantine: true}, grace)
	var signals, restarts []time.Duration
	for b.Loop() {
		signal, restart := measureRestart(newJob(b, site), "n03")
		signals, restarts = append(signals, signal), append(restarts, restart)
		must.Do(b, site.Reboot("n03"))
	}
	b.ReportMetric(0, "ns/op")
	for name, times := range map[string][]time.Duration{"signal": signals, "restart": restarts} {
		slices.Sort(times)
		b.ReportMetric(times[len(times)/2].Seconds()*1000, name+"-median-ms")
		b.ReportMetric(times[len(times)-1].Seconds()*1000, name+"-max-ms")
	}
}

func measureRestart(r *rig, victim string) (signal, restart time.Duration) {
	survivors := cluster.Without(r.site.Names(), victim)
	// A rank that exited after its signal would make the launcher kill the other ranks before they record theirs.
	must.Do(r, r.Write("stubborn", ""))
	s := r.launch(withShortKillWait(documentedScript(r.TB, mpich.heading)))
	w, err := r.site.Watch(survivors...)
	must.Do(r, err)
	defer w.Stop()
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	crashed := r.crash(victim)
	removal, err := w.Removed(ctx, crashed, []string{victim}, survivors)
	must.Do(r, err)
	r.expectRestart(crashed, survivors...)
	r.expectResult(s)
	events := r.Events()
	signaled := events.Of(jobs.Signal).FirstOnEachNode()
	if !slices.Equal(signaled.Nodes(), survivors) {
		r.Fatalf("only the ranks on %v received SIGTERM", signaled.Nodes())
	}
	steps := events.Of(jobs.Step).After(r.awaitStart(crashed).At).FirstOnEachNode()
	return time.Duration(signaled.Last().At - removal.First().At), removal.Since(steps.Last().At)
}
