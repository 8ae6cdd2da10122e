package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"time"
)

// Outcome is the class of a run's end.
type Outcome string

// The outcomes.
const (
	Passed   Outcome = "passed"
	Excused  Outcome = "excused"  // no quorum was left, so no progress was owed
	Safety   Outcome = "safety"   // a guarantee was broken
	Liveness Outcome = "liveness" // a healthy core did not agree in time
	Crash    Outcome = "crash"    // the code panicked
)

// Result is what a run came to.
type Result struct {
	Options
	Stats
	Outcome   Outcome
	Violation *Violation
	Final     string        // every host at the end
	Took      time.Duration // true time of the liveness phase
	Simulated time.Duration
}

// Run does one random run.
func Run(o Options, trace func(line string)) (res Result) {
	w := New(o, trace)
	res.Options, res.Outcome = o, Passed
	defer func() {
		if p := recover(); p != nil {
			w.fail(panicked, "%v\n%s", p, debug.Stack())
			res.Outcome = Crash
		}
		res.Stats, res.Violation, res.Simulated = w.Stats, w.failure, w.Now
		if res.Outcome != Crash {
			res.Final = w.Describe()
		}
	}()
	w.tell(-1, "options", "%s", o)
	if o.Settle {
		w.Weather = Weather{}
	}
	for _, h := range w.hosts {
		w.After(w.upto(o.FoundWait), func() { w.unlessOver(h.powerOn) })
	}
	switch {
	case o.Settle && !w.Until(w.patience(), func() bool { return w.agreed(w.hosts) }):
		res.Outcome = w.verdict("no cluster was founded")
	case o.Class == Calm:
		res.Outcome = w.calm()
	default:
		w.Weather = o.Weather
		end := w.Now + time.Duration(o.Safety)*o.Interval
		w.misfortune()
		w.orderMachines()
		w.pauseHosts()
		res.Options = w.Options
		if w.until(end, nil); w.failure != nil {
			res.Outcome = Safety
			break
		}
		if o.Class == Stalls {
			res.Outcome, res.Took = w.outlastStalls()
			break
		}
		began := w.Now
		res.Outcome = w.recovery()
		res.Took = w.Now - began
	}
	return res
}

// Stored is a run in testdata: what broke a guarantee once, and does again where the rule is undone that
// came of it. It says what it is made of, so that it stays the same when seeds come to mean other runs.
type Stored struct {
	Story   string
	Breaks  string // the guarantee, where the rule is undone
	Options Options
}

// dice is how many seeds a stored run is repeated with, from its own on: where the code sends one frame
// more, the same dice fall on other frames.
const dice = 100

// Load reads a stored run.
func Load(file string) (*Stored, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read stored run: %w", err)
	}
	s := new(Stored)
	if err := json.Unmarshal(text, s); err != nil {
		return nil, fmt.Errorf("read stored run %s: %w", file, err)
	}
	return s, nil
}

// Replay repeats the run until it breaks something, or all dice are cast.
func (s *Stored) Replay(trace func(line string)) (r Result) {
	o := s.Options
	for range dice {
		if r = Run(o, trace); r.Violation != nil {
			break
		}
		o.Seed++
	}
	return r
}

// Keep shrinks a run that breaks something and gives it as testdata has it; nil where nothing broke.
func Keep(o Options, tries int) *Stored {
	o, r := Shrink(o, tries)
	if r.Violation == nil {
		return nil
	}
	return &Stored{Story: fmt.Sprint(r.Violation), Breaks: r.Violation.Guarantee, Options: o}
}

// String is the run as a file of testdata.
func (s *Stored) String() string {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil { // of plain fields
		panic(err)
	}
	return string(text)
}

// shrinking looks for a smaller run that breaks the same guarantee.
type shrinking struct {
	best      Options
	guarantee string
	outcome   Outcome
	end       time.Duration // when the best run broke it
	tries     int           // left
}

// reseeds is how many other dice a smaller run gets: with one mishap less the same dice fall on
// other frames.
const reseeds = 3

// Shrink leaves out of a run that broke a guarantee what it can do without: mishaps, hosts,
// weather, time. It gives up after so many tries; a run that breaks nothing it returns as it is.
func Shrink(o Options, tries int) (Options, Result) {
	r := Run(o, nil)
	if r.Violation == nil {
		return o, r
	}
	s := shrinking{best: r.Options, guarantee: r.Violation.Guarantee, outcome: r.Outcome, end: r.Violation.At, tries: tries}
	if s.best.Plan == nil { // it never came to the safety phase
		s.best.Plan = []Mishap{}
	}
	s.best.Faults = [faults]float64{} // they are in the plan
	for smaller := true; smaller && s.tries > 0; {
		smaller = s.fewerHosts()
		smaller = s.fewerMishaps() || smaller
		smaller = s.fairWeather() || smaller
		smaller = s.shorter() || smaller
	}
	return s.best, Run(s.best, nil)
}

// holds reports whether the options still break the guarantee, and keeps them if so.
func (s *shrinking) holds(o Options) bool {
	for range reseeds {
		if s.tries--; s.tries < 0 {
			return false
		}
		if r := Run(o, nil); r.Violation != nil && r.Violation.Guarantee == s.guarantee && r.Outcome == s.outcome {
			s.best, s.end = o, r.Violation.At
			return true
		}
		o.Seed++
	}
	return false
}

// fewerMishaps leaves out halves of the plan, then quarters, down to single mishaps.
func (s *shrinking) fewerMishaps() (smaller bool) {
	for size := len(s.best.Plan); size > 0; size /= 2 {
		for from := 0; from < len(s.best.Plan); {
			o := s.best
			// An empty plan must not be nil, because Run would draw a new one.
			o.Plan = slices.Delete(slices.Clone(o.Plan), from, min(from+size, len(o.Plan)))
			if s.holds(o) {
				smaller = true
			} else {
				from += size
			}
		}
	}
	return smaller
}

// fewerHosts does without the last hosts.
func (s *shrinking) fewerHosts() (smaller bool) {
	for s.best.Hosts > 1 && s.best.Sizes == nil {
		o := s.best
		o.Hosts--
		o.Founders, o.Contacts = min(o.Founders, o.Hosts), min(o.Contacts, o.Hosts)
		o.Plan = slices.DeleteFunc(slices.Clone(o.Plan), func(m Mishap) bool { return m.A >= o.Hosts || m.B >= o.Hosts })
		if !s.holds(o) {
			return smaller
		}
		smaller = true
	}
	return smaller
}

// fairWeather ends one kind of trouble after the other.
func (s *shrinking) fairWeather() (smaller bool) {
	for _, end := range []func(o *Options){
		func(o *Options) { o.Loss = 0 },
		func(o *Options) { o.Twice = 0 },
		func(o *Options) { o.Late = 0 },
		func(o *Options) { o.MessageLoss = 0 },
		func(o *Options) { o.Preempt = 0 },
		func(o *Options) { o.Drift = 0 },
		func(o *Options) { o.Multicast = false },
		func(o *Options) { o.OnStale = false },
		func(o *Options) { o.Virtual = false },
		func(o *Options) { o.Pauses = false },
		func(o *Options) { o.Settle = true },
		func(o *Options) { o.Founders = 1 },
		func(o *Options) { o.Contacts = o.Founders },
	} {
		o := s.best
		end(&o)
		was, is := s.best, o
		was.Plan, is.Plan = nil, nil
		smaller = was.String() != is.String() && s.holds(o) || smaller
	}
	return smaller
}

// shorter ends the safety phase where it no longer matters.
func (s *shrinking) shorter() bool {
	o := s.best
	o.Safety /= 2
	end := time.Duration(o.Safety) * o.Interval
	o.Plan = slices.DeleteFunc(slices.Clone(o.Plan), func(m Mishap) bool { return m.At >= end })
	return o.Safety > 0 && s.holds(o)
}
