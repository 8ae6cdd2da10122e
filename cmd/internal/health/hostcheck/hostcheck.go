// Package hostcheck verifies that the host can still run jobs. It reads the root file system without the cache, starts
// a program, and checks the site's paths and programs.
//
// The daemon is locked in memory and has real-time priority, so it would be the last process to notice a sick host. It
// must also never wait for a disk. Every check therefore runs in a worker, which is a long-lived process at normal
// priority (worker.go). The daemon only keeps the deadline (deadline.go). A worker runs one check at a time, so hung
// checks cannot pile up, and the daemon can exit without waiting for a worker.
//
// A check that cannot run has failed. programs.go decides which files are checks. A built-in check needs a Kind, a
// function in checks.go, and entries in server.run, Checker.Run and check.label.
package hostcheck

import (
	"cmp"
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/quiet"
	"rollcall/view/publish"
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

// ProgramsMax is the number of the site's programs that can run.
const ProgramsMax = 8

// DetailMax is the maximum length of the message of a result, in bytes.
const DetailMax = 200

// A hung root disk is reported after at most diskInterval + diskTimeout. Starting a program costs several times as much
// CPU time as a read, so that check runs only with every fourth read.
const (
	diskInterval  = 15 * time.Second
	diskTimeout   = 10 * time.Second
	readsPerStart = 4
)

// BootGrace is how long the site's checks may take to pass for the first time after a boot, because file systems and
// drivers often come after the daemon. It must stay below the default of the Slurm service's resume_delay. Otherwise a
// reboot would end the drain of a node whose fault remains.
const BootGrace = time.Minute

// bootRetryPause is the pause between the runs of a check that is pending because of Options.Grace.
const bootRetryPause = 2 * time.Second

// Options configures the site's checks. The checks Disk and Start need no configuration.
type Options struct {
	Programs string        // Programs is a program, a directory of programs, or empty.
	Paths    []string      // Paths lists at most config.CheckPathsMax files or directories.
	Interval time.Duration // Interval is the pause between two runs of a check. Zero means config.DefaultCheckInterval.
	Timeout  time.Duration // Timeout is the time limit of one run. Zero means config.DefaultCheckTimeout.
	// Grace is the time from the start of Run in which a site's check that has never passed is pending instead of
	// failed.
	Grace time.Duration
	// LockFile is a file through which a worker waits for the hung worker of a previous daemon, instead of hanging as
	// well. It must not be on a disk. If it is empty, workers do not wait.
	LockFile string
	// Align shortens a pause, so that it ends when the other nodes are interrupted too. It may be nil.
	Align func(pause time.Duration) time.Duration
}

// OptionsOf returns the options that a configuration selects.
func OptionsOf(c *config.Config) Options {
	return Options{Programs: c.CheckPrograms, Paths: c.CheckPaths, Interval: c.CheckInterval, Timeout: c.CheckTimeout}
}

// check identifies a check.
type check struct {
	Kind Kind   `json:"Kind"`
	Name string `json:"Name"`
}

var (
	diskCheck  = check{Disk, "/"}
	startCheck = check{Kind: Start}
)

// label returns the name under which the check is listed. The names of the site's checks start with a slash.
func (k check) label() string {
	if k.Kind == Disk || k.Kind == Start {
		return string(k.Kind)
	}
	return k.Name
}

// Checker runs the checks and remembers their last results.
type Checker struct {
	report func([]publish.CheckResult)

	mu      sync.Mutex
	results map[check]publish.CheckResult
	// proven holds the checks that have passed. It is nil outside Options.Grace.
	proven map[check]bool
}

// New returns a Checker. Whenever the results change in more than their times, it calls report with all of them. The
// calls never overlap, and report must not block.
func New(report func([]publish.CheckResult)) *Checker {
	return &Checker{report: report, results: map[check]publish.CheckResult{}}
}

// Results returns the last result of each check, sorted by kind and name.
func (c *Checker) Results() []publish.CheckResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sorted()
}

func (c *Checker) sorted() (list []publish.CheckResult) {
	for _, k := range slices.SortedFunc(maps.Keys(c.results), func(a, b check) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	}) {
		r := c.results[k]
		if r.Fails() && c.isExcused(k) {
			r.Result = publish.CheckPending
		}
		list = append(list, r)
	}
	return list
}

// isExcused reports whether a failure of the check counts as pending. The caller must hold c.mu.
func (c *Checker) isExcused(k check) bool {
	return c.proven != nil && !c.proven[k] && (k.Kind == Path || k.Kind == Program)
}

// isRetryDue reports whether the check is pending although it has run.
func (c *Checker) isRetryDue(k check) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.results[k].Fails() && c.isExcused(k)
}

// IsComplete reports whether every check has a result.
func IsComplete(results []publish.CheckResult) bool {
	return !slices.ContainsFunc(results, func(r publish.CheckResult) bool { return r.Result == publish.CheckPending })
}

// RunOnce runs the checks until each has a result or ctx ends, and returns the results. It also ends if the check Start
// fails, because the programs cannot be listed then.
func RunOnce(ctx context.Context, o Options) []publish.CheckResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := New(func(results []publish.CheckResult) {
		if IsComplete(results) || slices.ContainsFunc(results, func(r publish.CheckResult) bool { return r.Name == string(Start) && r.Fails() }) {
			cancel()
		}
	})
	o.Interval = time.Duration(math.MaxInt64) // No check runs twice.
	c.Run(ctx, o)
	return c.Results()
}

// Run runs the checks until ctx ends. It does not wait for a check that hangs. To change the options, end Run and call
// it again. A failure then remains until its check passes or is no longer configured.
func (c *Checker) Run(ctx context.Context, o Options) {
	o.Interval, o.Timeout = cmp.Or(o.Interval, config.DefaultCheckInterval), cmp.Or(o.Timeout, config.DefaultCheckTimeout)
	if o.Align == nil {
		o.Align = func(pause time.Duration) time.Duration { return pause }
	}
	paths := siteChecks{Checker: c, options: o, kind: Path, stops: map[string]func(){}}
	programs := siteChecks{Checker: c, options: o, kind: Program, stops: map[string]func(){}}
	defer paths.running.Wait()
	defer programs.running.Wait()
	if o.Grace > 0 {
		c.update(func() { c.proven = map[check]bool{} })
		defer time.AfterFunc(o.Grace, func() { c.update(func() { c.proven = nil }) }).Stop()
	}
	c.update(func() {
		c.expect(diskCheck)
		c.expect(startCheck)
		if o.Programs != "" { // The results are incomplete until the programs have been listed.
			c.expect(check{Program, o.Programs})
		}
	})
	paths.set(ctx, listing{Programs: o.Paths})

	w := &worker{lockFile: o.LockFile}
	defer w.close()
	timer := quiet.NewTimer(o.Align(diskInterval))
	defer timer.Close()
	for round, isRetry := 0, false; ctx.Err() == nil; round++ {
		c.run(ctx, w, request{check: diskCheck}, diskTimeout)
		if round%readsPerStart == 0 || isRetry {
			// The worker also lists the programs, because the daemon must not read a directory.
			if r, passed := c.run(ctx, w, request{check: startCheck, List: o.Programs}, diskTimeout); passed {
				programs.set(ctx, r.listing)
			}
		}
		if isRetry = c.isRetryDue(check{Program, o.Programs}); isRetry { // The programs' file system may be late too.
			timer.Reset(bootRetryPause)
		}
		select {
		case <-ctx.Done():
		case <-timer.C:
			timer.Reset(o.Align(diskInterval))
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

// set starts and ends checks so that exactly the listed ones run. An incomplete listing fails, and ends no check whose
// file it may have missed. A file that has run stays a check until it is removed, whatever it contains by now.
func (s *siteChecks) set(ctx context.Context, l listing) {
	if l.Skipped != "" && len(l.Programs) == 0 {
		l.Programs = slices.Collect(maps.Keys(s.stops))
	}
	for name, stop := range s.stops {
		if l.Ignored[name] != "" {
			delete(l.Ignored, name)
			l.Programs = append(l.Programs, name)
		}
		if !slices.Contains(l.Programs, name) {
			stop()
			delete(s.stops, name)
		}
	}
	s.update(func() {
		maps.DeleteFunc(s.results, func(k check, r publish.CheckResult) bool {
			return k.Kind == s.kind && (!slices.Contains(l.Programs, k.Name) || r.Result == publish.CheckIgnored)
		})
		for _, name := range l.Programs {
			s.expect(check{s.kind, name})
		}
		for name, why := range l.Ignored {
			s.results[check{s.kind, name}] = publish.CheckResult{Name: printable(name), Result: publish.CheckIgnored, Message: why}
		}
		if k := (check{s.kind, s.options.Programs}); l.Skipped != "" && s.stops[k.Name] == nil {
			s.results[k] = k.result(publish.CheckFailed, l.Skipped)
		}
	})
	for _, name := range l.Programs {
		if s.stops[name] == nil {
			s.stops[name] = s.start(ctx, check{s.kind, name})
		}
	}
}

func (s *siteChecks) start(ctx context.Context, k check) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	s.running.Go(func() {
		defer close(ended)
		w := &worker{lockFile: s.options.LockFile}
		defer w.close()
		// The first pause is random, so that nodes that start together do not load a file server together.
		for pause := rand.N(s.options.Interval); ctx.Err() == nil; {
			if s.run(ctx, w, request{check: k, List: s.options.Programs}, s.options.Timeout); s.isRetryDue(k) {
				interruptible.Sleep(ctx, min(bootRetryPause, s.options.Interval))
				continue
			}
			interruptible.Sleep(ctx, max(s.options.Align(pause), pause/2)) // A slow check must not run without pauses.
			pause = s.options.Interval
		}
	})
	return func() { cancel(); <-ended }
}

// run runs a check and records the result. An error counts only if a second attempt fails too. A check that passes
// late is repeated as well, so that its failure ends with the stall instead of an interval later.
func (c *Checker) run(ctx context.Context, w *worker, q request, timeout time.Duration) (r reply, passed bool) {
	hung := false
	record := func(result, message string) { c.record(q.check, result, message) }
	onHang := func(output string) {
		hung = true
		record(publish.CheckHung, strings.TrimSuffix("did not finish within "+timeout.String()+"; last output: "+output, "; last output: "))
	}
	r, err := w.run(ctx, q, timeout, onHang)
	if (err != nil && !hung || err == nil && hung) && interruptible.Sleep(ctx, timeout/10) {
		hung = false
		r, err = w.run(ctx, q, timeout, onHang)
	}
	switch {
	case ctx.Err() != nil || hung: // A check that finishes late has not passed.
	case err != nil:
		record(publish.CheckFailed, err.Error())
	case r.Removed:
		record(publish.CheckIgnored, "it was removed")
	default:
		record(publish.CheckPassed, "")
		return r, true
	}
	return r, false
}

// record stores the result of a check.
func (c *Checker) record(k check, result, message string) {
	c.update(func() {
		if c.results[k] = k.result(result, message); result == publish.CheckPassed && c.proven != nil {
			c.proven[k] = true
		}
	})
}

// result returns a result of the check at the current time.
func (k check) result(result, message string) publish.CheckResult {
	return publish.CheckResult{Name: printable(k.label()), Result: result, At: time.Now(), Message: printable(message)}
}

// expect lists a check as pending unless it has a result. The caller must hold c.mu.
func (c *Checker) expect(k check) {
	if _, ok := c.results[k]; !ok {
		c.results[k] = publish.CheckResult{Name: printable(k.label()), Result: publish.CheckPending}
	}
}

// update calls change, which may modify c.results and c.proven, and reports the results if they differ.
func (c *Checker) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.sorted()
	change()
	isSame := func(a, b publish.CheckResult) bool {
		return a.Name == b.Name && a.Result == b.Result && a.Message == b.Message
	}
	if after := c.sorted(); !slices.EqualFunc(before, after, isSame) {
		c.report(after)
	}
}

// printable turns any text into one line of at most DetailMax bytes.
func printable(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	text = strings.Join(words, " ")
	return strings.ToValidUTF8(text[:min(len(text), DetailMax)], "")
}
