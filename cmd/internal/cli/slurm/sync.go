// Package slurm sets nodes DOWN in Slurm once Rollcall has lost them, and resumes them when they are back. It decides
// by the current view and by what slurmctld reports, so any of the three programs can be restarted. It recognizes the
// nodes that it set DOWN by the reason that it gave. The only state that it stores is that of the rate limit.
package slurm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strings"
	"time"

	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Slurm tells nobody of changes, and learns late of a node that is back: it is looked at again after a time, and after
// twice that where nothing happened.
const (
	lookAgain = time.Second
	lookMost  = time.Minute
)

// Sync has Slurm follow the view.
type Sync struct {
	Looker
	DryRun io.Writer                        // gets the calls that would be made; nil: they are made
	Log    func(format string, args ...any) // gets a line for whatever becomes different

	told  map[string]string // the last line of each matter
	saved ledger            // what was last written to the state directory
}

// Run follows the view until ctx ends.
func (s *Sync) Run(ctx context.Context) error {
	s.init()
	views := make(chan *publish.Document, 1)
	go s.watch(ctx, views)
	wait := lookAgain
	for ctx.Err() == nil {
		if s.await(ctx, views, s.pass(ctx), wait) {
			wait = lookAgain
		} else {
			wait = min(2*wait, lookMost)
		}
	}
	return ctx.Err()
}

// watch passes on the newest view, and comes back to a daemon that was restarted.
func (s *Sync) watch(ctx context.Context, views chan *publish.Document) {
	for ctx.Err() == nil {
		for d, err := range s.Client.Watch(ctx) {
			if err != nil {
				break
			}
			select {
			case <-views: // nobody took it yet
			default:
			}
			views <- d
		}
		select {
		case <-ctx.Done():
		case <-time.After(lookAgain):
		}
	}
}

// await returns when the time is up, or before that when a view may lead to another decision than the last look, which
// it reports. Slurm is not asked at every view: while a cluster starts there are many.
func (s *Sync) await(ctx context.Context, views <-chan *publish.Document, last *Look, wait time.Duration) bool {
	if last != nil {
		wait = last.untilGraceEnds(wait)
	}
	enough := time.NewTimer(wait)
	defer enough.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-enough.C:
			return false
		case d := <-views:
			rebooted := s.histories.observe(d)
			if d.Valid && (rebooted || last == nil || last.outdatedBy(d)) {
				return true
			}
		}
	}
}

// pass looks once and does what is to be done; nil: something was in the way.
func (s *Sync) pass(ctx context.Context) *Look {
	look, err := s.Look(ctx)
	if err == nil && !look.View.Valid {
		err = errNotValid
	}
	if err == nil {
		err = s.carryOut(ctx, look.updates(""))
		s.saveLedger(look)
	}
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		s.tell("trouble", "does nothing until this is over, and tries again: %v", err)
		return nil
	}
	if s.told["trouble"] != "" {
		s.tell("trouble", "")
		s.Log("goes on")
	}
	s.explain(look)
	return look
}

// saveLedger stores the state of the rate limit if it has changed. If that fails, the service continues with the state
// in memory.
func (s *Sync) saveLedger(look *Look) {
	err := look.Warning
	if s.DryRun == nil && (err != nil || !maps.EqualFunc(s.recent, s.saved, time.Time.Equal)) {
		if failed := s.recent.save(ledgerPath(s.Limits, look.View.Cluster)); failed != nil {
			err = failed
		} else {
			s.saved = maps.Clone(s.recent)
		}
	}
	if err != nil {
		s.tell("ledger", "%v", err)
	} else {
		s.tell("ledger", "")
	}
}

// explain tells why nodes are left as they are.
func (s *Sync) explain(look *Look) {
	if look.Brake.Held == 0 && s.told[Held.String()] != "" {
		s.Log("nobody is held any more")
	}
	for _, v := range []Verdict{Held, InGrace, Announced, Awaited, Unasked, Spared, Others} {
		nodes := look.Of(v)
		if len(nodes) == 0 {
			s.tell(v.String(), "")
			continue
		}
		what := v.String()
		switch v {
		case Held:
			what += fmt.Sprintf(" (%v). If they are dead: rollcall slurm confirm", look.Brake)
		case Unasked:
			what += fmt.Sprintf(": %v", nodes[0].Unheard)
		}
		s.tell(v.String(), "%.300s: %s", hostlist.Fold(namesOf(nodes)), what)
	}
	if len(look.Strangers) > 0 {
		s.tell("strangers", "%.300s: no nodes of Rollcall, by host name or name", hostlist.Fold(look.Strangers))
	}
	if s.conf.ReturnToService == "2" {
		s.tell("returns", "slurm.conf has ReturnToService=2: Slurm takes nodes back by itself, whatever Rollcall says; set 0 or 1")
	}
}

// tell logs a line about a matter, once.
func (s *Sync) tell(matter, format string, args ...any) {
	if line := fmt.Sprintf(format, args...); s.news(matter, line) {
		s.Log("%s", line)
	}
}

// news reports whether a line is another than the last one of its matter.
func (s *Sync) news(matter, line string) bool {
	if s.told == nil {
		s.told = map[string]string{}
	}
	was := s.told[matter]
	s.told[matter] = line
	return line != "" && line != was
}

// carryOut gives the orders, all that it can.
func (s *Sync) carryOut(ctx context.Context, updates []*update) error {
	var failed []error
	for _, u := range updates {
		for _, call := range u.calls() {
			if s.DryRun != nil {
				s.print(call)
				continue
			}
			if err := scontrol(ctx, func(io.Reader) error { return nil }, call...); err != nil {
				failed = append(failed, err)
				continue
			}
			s.Log("%s", strings.ReplaceAll(strings.Join(call[1:], " "), "\n", " "))
			if u.limited {
				for _, name := range u.nodes {
					s.recent.add(name, time.Now())
				}
			}
		}
	}
	return errors.Join(failed...)
}

var bare = regexp.MustCompile(`^[A-Za-z0-9_=,.:-]+$`)

// print writes a call as a shell would take it.
func (s *Sync) print(call []string) {
	words := []string{"scontrol"}
	for _, word := range call {
		if !bare.MatchString(word) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		words = append(words, word)
	}
	if line := strings.Join(words, " "); s.news(line, line) { // nothing comes of it, so it is due again each time
		fmt.Fprintln(s.DryRun, line)
	}
}

// Confirm sets those DOWN at once whom the brake holds, and returns their names.
func (s *Sync) Confirm(ctx context.Context) ([]string, error) {
	look, err := s.Look(ctx)
	if err != nil {
		return nil, err
	}
	if !look.View.Valid {
		return nil, errNotValid
	}
	held := look.Of(Held)
	if len(held) == 0 {
		return nil, nil
	}
	for _, j := range held {
		j.Verdict = SetDown
	}
	return namesOf(held), s.carryOut(ctx, look.updates(byOrder))
}

var errNotValid = errors.New("this node's view is not valid: rollcall status says what it waits for")
