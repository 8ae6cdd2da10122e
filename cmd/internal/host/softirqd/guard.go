package softirqd

import (
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
)

// Risk is a way in which a busy CPU can keep heartbeats from the data plane.
type Risk struct{ Problem, Remedy string }

const (
	silences = "a real-time job can silence this node and cause its removal: "

	// shownFor is how long a risk is reported after it was last observed.
	shownFor = 10 * time.Minute
	// searchGap is the least time between two searches for a job that blocks ksoftirqd, which read all of /proc.
	searchGap = time.Minute
)

// Guard keeps ksoftirqd raised as a configuration asks, and finds the risks that remain. It is not safe for concurrent
// use.
type Guard struct {
	config           *config.Config
	devices          []string // the interfaces of the rails when the daemon started
	host             cpuset.Host
	proc             procfs.FS
	release, version string // the kernel's, as uname reports them
	raise            func([]thread) error

	permanent  []Risk
	receiving  cpuset.Set // the CPUs for which threads was listed
	threads    []thread   // the ksoftirqd threads of those CPUs
	raised     bool       // whether all of them were raised at the last check
	searchedAt time.Time

	lowered, blocked observation
}

// observation is a risk with the time at which it was last seen.
type observation struct {
	Risk
	at time.Time
}

// NewGuard returns a guard for this host, which saves the threads' original policies in the file record. It changes
// nothing until Check is called.
func NewGuard(c *config.Config, record string) *Guard {
	var kernel unix.Utsname
	_ = unix.Uname(&kernel) // This fails only for a bad pointer.
	g := &Guard{
		config: c, devices: c.Devices(), host: cpuset.Local, proc: localProc(),
		raise:   func(low []thread) error { return raise(record, low) },
		release: unix.ByteSliceToString(kernel.Release[:]), version: unix.ByteSliceToString(kernel.Version[:]),
	}
	g.permanent = g.findPermanent()
	return g
}

// findPermanent returns the risks that do not depend on ksoftirqd. It must not be called periodically, because a read
// of the file threaded spins for as long as a driver holds the kernel's lock for network settings.
func (g *Guard) findPermanent() (risks []Risk) {
	if g.isPreemptRT() {
		risks = append(risks, Risk{silences + "with PREEMPT_RT, packets wait for the irq/* threads, which have priority 50",
			"give jobs a lower priority, or give the interface's threads a higher one"})
	}
	for _, name := range g.devices {
		threaded, err := fs.ReadFile(g.host.Root, "sys/class/net/"+name+"/threaded")
		if err != nil || strings.TrimSpace(string(threaded)) == "0" {
			continue
		}
		// The kernel creates the threads with normal priority, so assume that if they are hidden.
		if threads, err := kernelThreads(g.proc, "napi/"+name+"-"); err != nil || lowest(threads) == 0 {
			risks = append(risks, Risk{
				fmt.Sprintf(
					"a busy CPU can silence this node and cause its removal: %s processes packets in normal-priority threads (napi/%[1]s-*)",
					name),
				fmt.Sprintf("write 0 to /sys/class/net/%s/threaded, or run those threads under SCHED_FIFO", name)})
		}
	}
	return risks
}

func (g *Guard) isPreemptRT() bool { return strings.Contains(g.version, "PREEMPT_RT") }

// applies reports whether the priority of ksoftirqd matters, or the configuration asks to raise it regardless.
func (g *Guard) applies() bool {
	return !g.isPreemptRT() && (Needed(g.release) || g.config.Ksoftirqd == config.KsoftirqdRaise)
}

// Check raises the threads that need it, and returns the current risks. The daemon calls it every few seconds.
func (g *Guard) Check(now time.Time) []Risk {
	risks := slices.Clone(g.permanent)
	if !g.applies() {
		return risks
	}
	err := g.refresh()
	if err == nil && g.config.Ksoftirqd != config.KsoftirqdLeave {
		err = g.keepRaised(now)
	}
	switch {
	case err != nil:
		risks = append(risks, Risk{silences + err.Error(), `fix that, or raise the threads yourself and set ksoftirqd = "leave"`})
	case lowest(g.threads) == 0:
		risks = append(risks, g.notRaised())
	default:
		g.searchBlocker(now)
	}
	for _, o := range []observation{g.lowered, g.blocked} {
		if now.Sub(o.at) < shownFor {
			risks = append(risks, o.Risk)
		}
	}
	return risks
}

// refresh reads the current state of the threads. It lists them again if a CPU has come online or an interrupt has
// moved.
func (g *Guard) refresh() error {
	receiving := g.host.Online()
	if g.config.Ksoftirqd != config.KsoftirqdRaise {
		receiving = receiving.Minus(g.host.NeverReceiving(g.config.CPUs, cpuset.Affinity(), g.devices))
	}
	if receiving == g.receiving && g.threads != nil {
		for i, t := range g.threads {
			if current, ok := readThread(g.proc, t.id); ok {
				g.threads[i] = current
			}
		}
		return nil
	}
	all, err := kernelThreads(g.proc, Prefix)
	g.receiving, g.raised = receiving, false
	g.threads = slices.DeleteFunc(all, func(t thread) bool {
		cpu, err := strconv.Atoi(strings.TrimPrefix(t.name, Prefix))
		return err == nil && !receiving.Has(cpu)
	})
	return err
}

// keepRaised raises the threads whose priority is too low, and notes if another tool has lowered one.
func (g *Guard) keepRaised(now time.Time) error {
	low := slices.DeleteFunc(slices.Clone(g.threads), func(t thread) bool { return t.priority >= Priority })
	if len(low) > 0 && g.raised {
		g.lowered = observation{Risk{
			fmt.Sprintf("%sanother tool lowered ksoftirqd to priority %d, and the daemon has raised it again", silences, lowest(low)),
			`remove that setting, for example group.ksoftirqd in a tuned profile, or set ksoftirqd = "leave"`}, now}
	}
	err := g.raise(low)
	if g.raised = err == nil; g.raised {
		for i := range g.threads {
			g.threads[i].priority = Priority
		}
	}
	return err
}

func (g *Guard) notRaised() Risk {
	return Risk{fmt.Sprintf("%son Linux %s, packets may wait for ksoftirqd, which has normal priority", silences, g.release),
		fmt.Sprintf("set ksoftirqd = %q, or run its threads under SCHED_FIFO yourself", config.KsoftirqdAuto)}
}

// searchBlocker looks for a job that keeps a runnable ksoftirqd off its CPU. A thread never preempts another of equal
// priority, so no priority protects ksoftirqd from a job at 99.
func (g *Guard) searchBlocker(now time.Time) {
	waiting := slices.DeleteFunc(slices.Clone(g.threads), func(t thread) bool { return !t.runnable })
	if len(waiting) == 0 || now.Sub(g.searchedAt) < searchGap {
		return
	}
	g.searchedAt = now
	for _, job := range busyRealtime(g.proc) {
		if i := slices.IndexFunc(waiting, func(t thread) bool { return t.cpu == job.cpu && t.priority <= job.priority }); i >= 0 {
			g.blocked = observation{blockedBy(job, waiting[i].priority), now}
			return
		}
	}
}

func blockedBy(job thread, ceiling int) Risk {
	return Risk{fmt.Sprintf("%sthread %d (%q) ran at priority %d on CPU %d, where packets wait for ksoftirqd",
		silences, job.id, job.name, job.priority, job.cpu),
		fmt.Sprintf("keep jobs below priority %d, or use Linux 6.5 or later", ceiling)}
}

// Predict returns the risks that a daemon would have on this host, and those that only a look at the whole host
// reveals. It changes nothing.
func (g *Guard) Predict() []Risk {
	risks := slices.Clone(g.permanent)
	if g.isPreemptRT() || !Needed(g.release) {
		return risks
	}
	ceiling := Priority
	if g.config.Ksoftirqd == config.KsoftirqdLeave && g.refresh() == nil {
		ceiling = lowest(g.threads)
	}
	switch {
	case ceiling == 0:
		return append(risks, g.notRaised())
	case ceiling < Priority:
		risks = append(risks, Risk{fmt.Sprintf("%son Linux %s, packets may wait for ksoftirqd, which has priority %d", silences, g.release, ceiling),
			fmt.Sprintf("keep jobs below that priority, or set ksoftirqd = %q", config.KsoftirqdAuto)})
	}
	jobs := busyRealtime(g.proc)
	if i := slices.IndexFunc(jobs, func(job thread) bool { return job.priority >= ceiling }); i >= 0 {
		risks = append(risks, blockedBy(jobs[i], ceiling))
	}
	if file, who := grantOf(g.host.Root, ceiling); file != "" {
		risks = append(risks, Risk{fmt.Sprintf("%s/%s lets %s use priority %d, which ksoftirqd cannot preempt", silences, file, who, ceiling),
			fmt.Sprintf("lower rtprio to %d", ceiling-1)})
	}
	return risks
}

// grantOf returns a file of pam_limits that lets users other than root use a real-time priority, and those users.
func grantOf(root fs.FS, priority int) (file, who string) {
	more, _ := fs.Glob(root, "etc/security/limits.d/*.conf")
	for _, file := range append([]string{"etc/security/limits.conf"}, more...) {
		text, _ := fs.ReadFile(root, file)
		for line := range strings.Lines(string(text)) {
			line, _, _ = strings.Cut(line, "#")
			f := strings.Fields(line) // domain, type, item and value
			if len(f) != 4 || f[0] == "root" || !strings.EqualFold(f[2], "rtprio") {
				continue
			}
			if n, _ := strconv.Atoi(f[3]); n >= priority || slices.Contains([]string{"-1", "unlimited", "infinity"}, f[3]) {
				return file, strconv.Quote(f[0])
			}
		}
	}
	return "", ""
}
