package daemon

import (
	"fmt"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/schedule"
)

const (
	// fallbackNice is the nice value of a daemon that has no real-time priority.
	fallbackNice = -20

	// A real-time thread that runs for overrunAfter without sleeping makes the daemon give up real-time priority for
	// overrunPause. If the daemon cannot react because it hangs, the kernel kills it after killAfter.
	overrunAfter = 2 * time.Second
	overrunPause = time.Minute
	killAfter    = 6 * time.Second
	// For slowStart after the daemon has started, both limits are slowStartFactor times as long, because a slow CPU may
	// need seconds to verify a BPF program.
	slowStart       = time.Minute
	slowStartFactor = 10

	// incidentShownFor is how long a warning lasts after the daemon has corrected its cause.
	incidentShownFor = 10 * time.Minute
)

// scheduler applies the keys priority and cpus to the daemon's process, and keeps all its threads alike. A nil
// scheduler leaves the process unchanged.
//
// It also sets GOMAXPROCS to 1. With more, one thread of Go's runtime often spins until another has made progress,
// above all in a garbage collection. Under a real-time policy the spinning thread keeps the other off a shared CPU, for
// a whole time slice or forever. Any tool can give the daemon such a policy at any time, so the limit is unconditional.
type scheduler struct {
	inherited schedule.Policy // the policy with which the daemon was started
	affinity  cpuset.Set      // the affinity with which the daemon was started
	startedAt time.Time

	mu          sync.Mutex
	cpus        cpuset.Set      // the value of the key cpus
	wanted      schedule.Policy // the policy that the configuration asks for
	pausedUntil time.Time       // when to return to the wanted policy after an overrun; zero if there was none
	incidentAt  time.Time       // when incident was set

	badCPUs  snapshot.Notice // The configured CPUs cannot be used.
	refused  snapshot.Notice // The kernel has refused the wanted policy.
	incident snapshot.Notice // The daemon has recently had to correct its policy.
}

// start prepares the process before the configuration is known. It leaves the policy unchanged.
func (s *scheduler) start() {
	if s == nil {
		return
	}
	schedule.UseOneProc()
	s.inherited, _ = schedule.PolicyOf(os.Getpid()) // The zero value is the normal policy.
	s.wanted, s.affinity = s.inherited, cpuset.Affinity()
	s.confine()

	overruns := make(chan os.Signal, 1)
	signal.Notify(overruns, unix.SIGXCPU)
	s.startedAt = time.Now()
	schedule.LimitRealtime(slowStartFactor*overrunAfter, slowStartFactor*killAfter)
	go func() {
		for range overruns {
			s.pauseRealtime(time.Now())
		}
	}()
}

// configure applies a configuration. Failures become warnings, because the daemon can run regardless.
func (s *scheduler) configure(cfg *config.Config) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cpus = cfg.CPUs
	s.confine()
	wanted := s.inherited
	if cfg.Priority != 0 {
		wanted = schedule.RoundRobin(cfg.Priority)
	}
	if wanted != s.wanted {
		s.wanted = wanted
		s.apply()
	}
}

// confine moves all threads to the configured CPUs.
func (s *scheduler) confine() {
	warning := ""
	if err := cpuset.Apply(s.cpus, s.affinity); err != nil {
		warning = err.Error()
	}
	s.badCPUs.Set(warning)
}

// apply gives all threads the wanted policy, or else the best one that the kernel allows. With
// CONFIG_RT_GROUP_SCHED, the kernel refuses real-time priority in a CPU control group without a budget. systemd puts
// services into such groups if any unit has Delegate=yes, as slurmd.service does.
func (s *scheduler) apply() {
	s.pausedUntil = time.Time{}
	warning := ""
	if err := s.wanted.ApplyToProcess(); err != nil {
		warning = fmt.Sprintf("the daemon runs at %v, so a busy CPU may delay it: %v; grant CAP_SYS_NICE and a real-time budget "+
			"(see docs/hosts.md), or set priority = 0", s.fallBack(), err)
	}
	s.refused.Set(warning)
}

// fallBack gives all threads the best policy that is not real-time, and returns it.
func (s *scheduler) fallBack() schedule.Policy {
	for _, nice := range []int{fallbackNice, 0} {
		if p := schedule.Nice(nice); p.ApplyToProcess() == nil {
			return p
		}
	}
	return s.inherited
}

// pauseRealtime gives up real-time priority after a thread has kept its CPU for overrunAfter.
func (s *scheduler) pauseRealtime(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pausedUntil, s.incidentAt = now.Add(overrunPause), now
	s.incident.Set(fmt.Sprintf("the daemon kept a CPU busy for at least %v at real-time priority, so it switched to %v for %v; "+
		"look for a flood of frames or requests", overrunAfter, s.fallBack(), overrunPause))
}

// check corrects what has changed since the configuration was applied. It leaves a policy alone that an operator has
// given to all threads.
func (s *scheduler) check(now time.Time) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.startedAt) >= slowStart {
		schedule.LimitRealtime(overrunAfter, killAfter) // The kernel raises the first limit whenever it is reached.
	}
	if now.Sub(s.incidentAt) >= incidentShownFor {
		s.incident.Set("")
	}
	switch {
	case !s.pausedUntil.IsZero() && now.After(s.pausedUntil):
		s.apply()
	case !schedule.ThreadsAgree(os.Getpid()):
		s.apply()
		s.incidentAt = now
		s.incident.Set("the scheduling policy of only some of the daemon's threads was changed, which can stall it, so it has undone the change; " +
			"set the key priority instead of using chrt or renice")
	}
	// If a thread's last CPU goes offline, the kernel lets the thread run anywhere, even after that CPU is back.
	if !s.cpus.Empty() && (s.badCPUs.Text() != "" || !s.cpus.Confines(os.Getpid())) {
		s.confine()
	}
}

// warnings returns the current warnings, some of which may be empty.
func (s *scheduler) warnings() []string {
	if s == nil {
		return nil
	}
	return []string{s.badCPUs.Text(), s.refused.Text(), s.incident.Text()}
}

// isRealtime reports whether the daemon currently has real-time priority.
func isRealtime() bool {
	p, err := schedule.PolicyOf(os.Getpid())
	return err == nil && p.Priority() > 0
}
