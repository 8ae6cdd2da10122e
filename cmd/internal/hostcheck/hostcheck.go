// Package hostcheck verifies that the host can still run jobs. It reads the root file system without the cache, starts
// a program, and checks the site's paths and programs.
//
// The daemon is locked in memory and has real-time priority, so it would be the last process to notice a sick host. It
// must also never wait for a disk. Every check therefore runs in a worker, which is a long-lived process at normal
// priority (worker.go). The daemon only keeps the deadline (deadline.go). A worker runs one check at a time, so hung
// checks cannot pile up, and the daemon can exit without waiting for a worker.
package hostcheck

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/schedule/quiet"
)

// Kind is the kind of a check.
type Kind string

// These are the kinds of checks.
const (
	Disk    Kind = "disk"    // Disk reads the root file system.
	Start   Kind = "start"   // Start starts a program that does nothing.
	Path    Kind = "path"    // Path reads one of the site's files or directories.
	Program Kind = "program" // Program runs one of the site's programs, which must exit with status 0.
)

// These are the defaults and limits of Options.
const (
	DefaultPrograms = "/etc/rollcall/checks.d"
	DefaultInterval = time.Minute
	DefaultTimeout  = 30 * time.Second
	PathsMax        = 8
	ProgramsMax     = 8
)

// DetailMax is the maximum length of Failure.Detail, in bytes.
const DetailMax = 200

// A hung root disk is reported after at most diskInterval + diskTimeout. Starting a program costs several times as much
// CPU time as a read, so that check runs only with every fourth read.
const (
	diskInterval  = 15 * time.Second
	diskTimeout   = 10 * time.Second
	readsPerStart = 4
)

// Options configures the site's checks. The checks Disk and Start need no configuration.
type Options struct {
	Programs string        // Programs is a program, a directory of programs, or empty.
	Paths    []string      // Paths lists at most PathsMax files or directories.
	Interval time.Duration // Interval is the pause between two runs of a check. Zero means DefaultInterval.
	Timeout  time.Duration // Timeout is the time limit of one run. Zero means DefaultTimeout.
	// LockFile is a file through which a worker waits for the hung worker of a previous daemon, instead of hanging as
	// well. It must not be on a disk. If it is empty, workers do not wait.
	LockFile string
}

// Failure describes a check whose latest run failed or hangs.
type Failure struct {
	Kind   Kind
	Name   string // Name is the site's path or program. It is "/" for Disk, and empty for Start.
	Hung   bool   // Hung is true if the check exceeded its time limit.
	Detail string // Detail is one line of printable text.
}

// check identifies a check.
type check struct {
	Kind Kind
	Name string
}

var (
	diskCheck  = check{Disk, "/"}
	startCheck = check{Kind: Start}
)

// Checker runs the checks and remembers which of them fail.
type Checker struct {
	log    zerolog.Logger
	report func([]Failure)

	mu       sync.Mutex
	failures map[check]Failure
}

// New returns a Checker. Whenever the failures change, it calls report with all of them, sorted by kind and name. The
// calls never overlap, and report must not block.
func New(log zerolog.Logger, report func([]Failure)) *Checker {
	return &Checker{log: log, report: report, failures: map[check]Failure{}}
}

// Run runs the checks until ctx ends. It does not wait for a check that hangs. To change the options, end Run and call
// it again. A failure then remains until its check passes or is no longer configured.
func (c *Checker) Run(ctx context.Context, o Options) {
	o.Interval, o.Timeout = cmp.Or(o.Interval, DefaultInterval), cmp.Or(o.Timeout, DefaultTimeout)
	paths := siteChecks{Checker: c, options: o, kind: Path, stops: map[string]func(){}}
	programs := siteChecks{Checker: c, options: o, kind: Program, stops: map[string]func(){}}
	defer paths.running.Wait()
	defer programs.running.Wait()
	paths.set(ctx, o.Paths)

	w := &worker{lockFile: o.LockFile}
	defer w.close()
	timer := quiet.NewTimer(diskInterval)
	defer timer.Close()
	var warned string
	for round := 0; ctx.Err() == nil; round++ {
		c.run(ctx, w, request{check: diskCheck}, diskTimeout)
		if round%readsPerStart == 0 {
			// The worker also lists the programs, because the daemon must not read a directory.
			if r, passed := c.run(ctx, w, request{check: startCheck, List: o.Programs}, diskTimeout); passed {
				if r.Skipped != "" && r.Skipped != warned {
					c.log.Warn().Str("error", r.Skipped).Msg("skipped a program of the host check")
				}
				warned = r.Skipped
				programs.set(ctx, r.Programs)
			}
		}
		select {
		case <-ctx.Done():
		case <-timer.C:
			timer.Reset(diskInterval)
		}
	}
}

// siteChecks runs the site's checks of one kind, each with its own goroutine and worker.
type siteChecks struct {
	*Checker
	options Options
	kind    Kind
	stops   map[string]func() // stops maps the name of each running check to a function that ends it and waits.
	running sync.WaitGroup
}

// set starts and ends checks so that exactly the named ones run.
func (s *siteChecks) set(ctx context.Context, names []string) {
	for name, stop := range s.stops {
		if !slices.Contains(names, name) {
			stop()
			delete(s.stops, name)
		}
	}
	for _, name := range names {
		if s.stops[name] == nil {
			s.stops[name] = s.start(ctx, check{s.kind, name})
		}
	}
	s.update(func() {
		maps.DeleteFunc(s.failures, func(k check, _ Failure) bool { return k.Kind == s.kind && s.stops[k.Name] == nil })
	})
}

func (s *siteChecks) start(ctx context.Context, k check) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	s.running.Go(func() {
		defer close(ended)
		w := &worker{lockFile: s.options.LockFile}
		defer w.close()
		// The first pause is random, so that nodes that start together do not load a file server together.
		for pause := rand.N(s.options.Interval); ctx.Err() == nil; pause = s.options.Interval {
			s.run(ctx, w, request{check: k, List: s.options.Programs}, s.options.Timeout)
			sleep(ctx, pause)
		}
	})
	return func() { cancel(); <-ended }
}

// run runs a check and records the result. An error counts only if a second attempt fails too. A check that passes
// late is repeated as well, so that its failure ends with the stall instead of an interval later.
func (c *Checker) run(ctx context.Context, w *worker, q request, timeout time.Duration) (r reply, passed bool) {
	hung := false
	onHang := func() {
		hung = true
		c.fail(Failure{Kind: q.Kind, Name: q.Name, Hung: true, Detail: "did not finish within " + timeout.String()})
	}
	r, err := w.run(ctx, q, timeout, onHang)
	if (err != nil && !hung || err == nil && hung) && sleep(ctx, timeout/10) {
		hung = false
		r, err = w.run(ctx, q, timeout, onHang)
	}
	switch {
	case ctx.Err() != nil || hung: // A check that finishes late has not passed.
	case errors.Is(err, errNoService): // This error says nothing about the host's health.
		if !w.warned {
			c.log.Warn().Err(err).Str("check", string(q.Kind)).Msg("cannot check the host")
		}
		w.warned = true
	case err != nil:
		c.fail(Failure{Kind: q.Kind, Name: q.Name, Detail: printable(err.Error())})
	default:
		c.update(func() { delete(c.failures, q.check) })
		return r, true
	}
	return r, false
}

func (c *Checker) fail(f Failure) { c.update(func() { c.failures[check{f.Kind, f.Name}] = f }) }

// update calls change, which may modify c.failures, and reports the result if it differs.
func (c *Checker) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := maps.Clone(c.failures)
	if change(); !maps.Equal(before, c.failures) {
		c.report(slices.SortedFunc(maps.Values(c.failures), func(a, b Failure) int {
			return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
		}))
	}
}

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// printable turns any text into one line of at most DetailMax bytes.
func printable(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	text = strings.Join(words, " ")
	return strings.ToValidUTF8(text[:min(len(text), DetailMax)], "")
}
