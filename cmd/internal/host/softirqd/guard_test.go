package softirqd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/tests/must"
)

// statOf returns the stat file of a thread.
func statOf(t thread) string {
	state, parent := "S", 1
	if t.runnable {
		state = "R"
	}
	if t.kernel {
		parent = 2
	}
	return fmt.Sprintf("%d (%s) %s %d %s%d %d 1 0 0 0\n", t.id, t.name, state, parent, strings.Repeat("0 ", 34), t.cpu, t.priority)
}

// fakeHost is the /proc, /sys and /etc of a host with CPUs 0 and 1001, and their ksoftirqd threads 10 and 1011.
type fakeHost struct {
	t    *testing.T
	dir  string
	proc procfs.FS
}

func (h fakeHost) write(path, text string) {
	path = filepath.Join(h.dir, path)
	must.Do(h.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Do(h.t, os.WriteFile(path, []byte(text), 0o600))
}

func (h fakeHost) put(t thread) {
	h.write(fmt.Sprintf("proc/%d/stat", t.id), statOf(t))
	h.write(fmt.Sprintf("proc/%d/task/%[1]d/stat", t.id), statOf(t))
}

func ksoftirqd(cpu, priority int, runnable bool) thread {
	return thread{id: 10 + cpu, name: fmt.Sprint(Prefix, cpu), kernel: true, cpu: cpu, priority: priority, runnable: runnable}
}

// job is a busy thread on CPU 0. Its ID is above the kernel's limit, so it cannot be that of the test.
func job(priority int) thread {
	return thread{id: 1 << 23, name: "solver", runnable: true, priority: priority}
}

func newFake(t *testing.T, mode string) (*Guard, fakeHost) {
	h := fakeHost{t: t, dir: t.TempDir()}
	h.write("sys/devices/system/cpu/online", "0,1001")
	h.put(ksoftirqd(0, 0, false))
	h.put(ksoftirqd(1001, 0, false))
	proc, err := procfs.NewFS(filepath.Join(h.dir, "proc"))
	must.Do(t, err)
	h.proc = proc
	raise := func(low []thread) error {
		for _, t := range low {
			t.priority = Priority
			h.put(t)
		}
		return nil
	}
	c := &config.Config{Ksoftirqd: mode, Interfaces: []string{"eth0"}}
	return &Guard{config: c, devices: c.Interfaces, host: cpuset.Host{Root: os.DirFS(h.dir)}, proc: proc, release: "5.14.0", raise: raise}, h
}

// expect fails the test unless there is one risk for each text, which contains it.
func expect(t *testing.T, risks []Risk, texts ...string) {
	t.Helper()
	if len(risks) != len(texts) {
		t.Fatalf("got %q, want %q", risks, texts)
	}
	for i, r := range risks {
		if !strings.Contains(r.Problem+"; "+r.Remedy, texts[i]) {
			t.Errorf("got %q, want %q", r, texts[i])
		}
	}
}

func TestGuardRaisesLoweredThreadsAgain(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdAuto)
	now := time.Now()
	expect(t, g.Check(now))
	h.put(ksoftirqd(0, 2, false))
	expect(t, g.Check(now), "lowered ksoftirqd to priority 2")
	if threads, _ := kernelThreads(h.proc, Prefix); lowest(threads) != Priority {
		t.Errorf("the threads are %+v", threads)
	}
	expect(t, g.Check(now.Add(shownFor)))
}

func TestGuardSparesIsolatedCPUsWithoutPackets(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdAuto)
	h.write("sys/devices/system/cpu/isolated", "1001")
	h.write("sys/class/net/eth0/device/msi_irqs/9", "")
	for _, c := range []struct {
		interrupted string
		want        int
	}{{"0", 0}, {"1001", Priority}} {
		h.write("proc/irq/9/effective_affinity_list", c.interrupted)
		expect(t, g.Check(time.Now()))
		if got, _ := readThread(h.proc, 1011); got.priority != c.want {
			t.Errorf("with the interrupt on CPU %s, the isolated CPU's thread has priority %d", c.interrupted, got.priority)
		}
	}
}

func TestGuardNamesTheJobThatBlocksPackets(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdAuto)
	now := time.Now()
	h.put(ksoftirqd(0, Priority, true))
	h.put(job(98))
	expect(t, g.Check(now))
	expect(t, g.Predict())
	h.put(job(99))
	expect(t, g.Check(now.Add(searchGap)), `("solver") ran at priority 99 on CPU 0`)
	expect(t, g.Predict(), "keep jobs below priority 99")
}

func TestGuardLeavesThreadsAlone(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdLeave)
	expect(t, g.Check(time.Now()), "which has normal priority")
	expect(t, g.Predict(), "which has normal priority")
	h.put(ksoftirqd(0, 2, false))
	h.put(ksoftirqd(1001, 2, false))
	expect(t, g.Check(time.Now()))
	expect(t, g.Predict(), "which has priority 2")
	g.release = "6.5.0"
	expect(t, g.Predict())
}

func TestPredictReadsLimitsOfUsers(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdAuto)
	h.write("etc/security/limits.conf", "# * - rtprio 99\nroot - rtprio 99\n@audio - rtprio 95\n* - nofile 4096\n")
	expect(t, g.Predict())
	h.write("etc/security/limits.d/realtime.conf", "@realtime\t-\trtprio\t99 # tuned\r\n")
	expect(t, g.Predict(), `/etc/security/limits.d/realtime.conf lets "@realtime" use priority 99`)
}

func TestGuardExplainsHiddenThreads(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdAuto)
	must.Do(t, os.Remove(filepath.Join(h.dir, "proc/10/stat")))
	must.Do(t, os.Remove(filepath.Join(h.dir, "proc/1011/stat")))
	expect(t, g.Check(time.Now()), "PID namespace")
	h.write("proc/self/mountinfo", "22 1 0:21 / /proc rw,nosuid,relatime - proc proc rw,gid=27,hidepid=invisible\n")
	expect(t, g.Check(time.Now()), "SupplementaryGroups=27")
}

// TestPredictIncludesPermanentRisks covers `rollcall doctor`, which must report them without a daemon on any kernel.
func TestPredictIncludesPermanentRisks(t *testing.T) {
	for _, release := range []string{"6.1.0", "6.12.0"} {
		g, h := newFake(t, config.KsoftirqdAuto)
		h.write("sys/class/net/eth0/threaded", "1\n")
		h.put(thread{id: 70, name: "napi/eth0-8193", kernel: true})
		g.release, g.permanent = release, g.findPermanent()
		expect(t, g.Predict(), "napi/eth0-*")
		g.version = "#1 SMP PREEMPT_RT"
		g.permanent = g.findPermanent()
		expect(t, g.Predict(), "PREEMPT_RT", "napi/eth0-*")
	}
}

func TestPermanentRisks(t *testing.T) {
	g, h := newFake(t, config.KsoftirqdAuto)
	napi := thread{id: 70, name: "napi/eth0-8193", kernel: true}
	h.put(napi)
	h.write("sys/class/net/eth0/threaded", "0\n")
	expect(t, g.findPermanent())
	h.write("sys/class/net/eth0/threaded", "1\n")
	expect(t, g.findPermanent(), "normal-priority threads (napi/eth0-*)")
	napi.priority = 60
	h.put(napi)
	expect(t, g.findPermanent())
	g.version = "#1 SMP PREEMPT_RT"
	expect(t, g.findPermanent(), "PREEMPT_RT")
}
