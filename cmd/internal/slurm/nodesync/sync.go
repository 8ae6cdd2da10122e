// Package nodesync keeps new jobs off the nodes that Rollcall has lost, sets those nodes DOWN unless a job could
// outlast an outage there, and resumes them when they are back. On request it also drains degraded nodes. It decides
// from the current view and from what slurmctld reports, so this service, rollcalld and slurmctld can each be
// restarted. It recognizes the nodes that it set DOWN or drained by the reason that it gave. The only state that it
// stores is that of the rate limit.
//
// Start with JudgedNode.judge in judge.go, which holds the rules. sync.go runs the loop, assess.go gathers the inputs,
// jobs.go those about jobs, and scontrol.go asks Slurm. state.go classifies Slurm's node states, drain.go holds the
// rules for degraded nodes, crash.go those for the nodes that Slurm has set DOWN itself, and reason.go the reason text.
package nodesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Slurm sends no notifications and notices a returning node late, so the service polls it. The interval starts at
// pollMin and doubles up to pollMax while nothing happens.
const (
	pollMin = time.Second
	pollMax = time.Minute
	// pollBusy limits the interval while a lost node has jobs, because a requeued job waits until that node is DOWN.
	pollBusy = 5 * time.Second
)

// Sync keeps Slurm's node states in line with the view.
type Sync struct {
	Assessor
	// DryRun, if it is not nil, receives the scontrol commands, which are then not run.
	DryRun io.Writer
	Log    func(format string, args ...any) // Log receives one line for each change.

	lastLogged map[string]string // lastLogged holds the last line logged for each topic.
	stranded   strandedJobs
	saved      ledger // saved is the ledger that was last written to the state directory.
}

// Run follows the view until ctx ends.
func (s *Sync) Run(ctx context.Context) error {
	s.init()
	views := make(chan *publish.Document, 1)
	go s.watch(ctx, views)
	wait := pollMin
	for ctx.Err() == nil {
		if s.await(ctx, views, s.reconcile(ctx), wait) {
			wait = pollMin
		} else {
			wait = min(2*wait, pollMax)
		}
	}
	return ctx.Err()
}

// watch sends the newest view to views, and reconnects if the daemon restarts.
func (s *Sync) watch(ctx context.Context, views chan *publish.Document) {
	for ctx.Err() == nil {
		for d, err := range s.Client.Watch(ctx) {
			if err != nil {
				break
			}
			select {
			case <-views: // Drop a view that has not been received yet.
			default:
			}
			views <- d
		}
		select {
		case <-ctx.Done():
		case <-time.After(pollMin):
		}
	}
}

// await waits until the time is up, or until a view arrives that may change the last assessment, and reports whether
// such a view arrived. Other views are skipped, because a starting cluster produces too many to query Slurm for each.
func (s *Sync) await(ctx context.Context, views <-chan *publish.Document, last *Assessment, wait time.Duration) bool {
	if last != nil {
		wait = last.untilDelayEnds(wait)
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return false
		case d := <-views:
			rebooted := s.histories.observe(d)
			if d.Valid && (rebooted || last == nil || last.outdatedBy(d)) {
				return true
			}
		}
	}
}

// reconcile assesses the nodes once and applies the verdicts. It returns nil if that failed.
func (s *Sync) reconcile(ctx context.Context) *Assessment {
	assessment, err := s.Assess(ctx)
	if err == nil && !assessment.View.Valid {
		err = errNotValid
	}
	if err == nil {
		err = s.apply(ctx, assessment, false)
		s.saveLedger(assessment)
	}
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		s.logOnce("trouble", "paused, and will retry: %v", err)
		return nil
	}
	if s.lastLogged["trouble"] != "" {
		s.logOnce("trouble", "")
		s.Log("running again")
	}
	s.handleStrandedJobs(ctx, assessment)
	s.logUnchanged(assessment)
	return assessment
}

// saveLedger stores the state of the rate limit if it has changed. If that fails, the service continues with the state
// in memory.
func (s *Sync) saveLedger(assessment *Assessment) {
	err := assessment.Warning
	if s.DryRun == nil && (err != nil || !maps.EqualFunc(s.recent, s.saved, time.Time.Equal)) {
		if failed := s.recent.save(ledgerPath(s.Limits, assessment.View.Cluster)); failed != nil {
			err = failed
		} else {
			s.saved = maps.Clone(s.recent)
		}
	}
	if err != nil {
		s.logOnce("ledger", "%v", err)
	} else {
		s.logOnce("ledger", "")
	}
}

// logUnchanged logs why nodes are left as they are.
func (s *Sync) logUnchanged(assessment *Assessment) {
	if assessment.RateLimit.Held == 0 && s.lastLogged[Held.code()]+s.lastLogged[HeldDrain.code()] != "" {
		s.Log("no nodes are held anymore")
	}
	for _, v := range []Verdict{Held, HeldDrain, Degraded, Busy, InGrace, InOutage, AwaitingSlurmd, Unprobed, SlurmdAnswers, OutOfUse} {
		nodes := assessment.WithVerdict(v)
		if len(nodes) == 0 {
			s.logOnce(v.code(), "")
			continue
		}
		description, pronoun, subject := v.String(), "them", "they have"
		if len(nodes) == 1 {
			pronoun, subject = "it", "it has"
		}
		switch v {
		case Held:
			description += fmt.Sprintf(" (%v). If %s failed, run rollcall slurm confirm", assessment.RateLimit, subject)
		case HeldDrain:
			description += fmt.Sprintf(" (%v). To drain %s, run rollcall slurm confirm", assessment.RateLimit, pronoun)
		case Busy:
			description += fmt.Sprintf(" (%s)", assessment.describeJobs())
		case Unprobed:
			description += fmt.Sprintf(": %v", nodes[0].ProbeErr)
		}
		s.logOnce(v.code(), "%.300s: %s", hostlist.Fold(namesOf(nodes)), description)
	}
	if len(assessment.Unmatched) > 0 {
		s.logOnce("strangers", "%.300s: no Rollcall node matches the NodeHostName or NodeName", hostlist.Fold(assessment.Unmatched))
	}
	if words := unfamiliarWords(assessment.Nodes); len(words) > 0 {
		s.logOnce("words", "Slurm reports the node state %.300s, which this release of Rollcall does not know and ignores", strings.Join(words, ", "))
	}
	if s.conf.ReturnToService == "2" {
		s.logOnce("returns", "slurm.conf sets ReturnToService=2, so Slurm resumes nodes regardless of Rollcall; set it to 0 or 1")
	}
}

// logOnce logs a line unless it repeats the last line of its topic. An empty line resets the topic.
func (s *Sync) logOnce(topic, format string, args ...any) {
	if line := fmt.Sprintf(format, args...); s.isNew(topic, line) {
		s.Log("%s", line)
	}
}

// isNew records the line, and reports whether it is neither empty nor a repetition within its topic.
func (s *Sync) isNew(topic, line string) bool {
	if s.lastLogged == nil {
		s.lastLogged = map[string]string{}
	}
	previous := s.lastLogged[topic]
	s.lastLogged[topic] = line
	return line != "" && line != previous
}

// apply carries out the verdicts. It continues after a failure and returns all errors. The argument confirmed is true
// if an operator overrode the rate limit.
func (s *Sync) apply(ctx context.Context, assessment *Assessment, confirmed bool) error {
	var failed []error
	s.prepareJobs(ctx, assessment)
	for _, u := range assessment.updates(confirmed) {
		if err := assessment.spareChanged(ctx, u); err != nil {
			failed = append(failed, err)
			continue
		}
		for _, call := range u.calls() {
			if s.DryRun != nil {
				s.print(call)
				continue
			}
			if err := client.Scontrol(ctx, func(io.Reader) error { return nil }, call...); err != nil {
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

// spareChanged reads the nodes of an update again, and withdraws those whose use has changed since the assessment. The
// update could otherwise replace or end a drain that is not Rollcall's. The next assessment decides about those nodes.
func (as *Assessment) spareChanged(ctx context.Context, u *update) error {
	current, err := fetchNodes(ctx, u.nodes)
	if err != nil {
		return err
	}
	byName := make(map[string]*Node, len(current))
	for i := range current {
		byName[current[i].Name] = &current[i]
	}
	isDue := make(map[string]bool, len(u.nodes))
	for _, name := range u.nodes {
		isDue[name] = true
	}
	u.nodes = nil
	for i := range as.Nodes {
		switch j := &as.Nodes[i]; {
		case !isDue[j.Name]:
		case byName[j.Name] != nil && j.hasSameUse(byName[j.Name]):
			u.nodes = append(u.nodes, j.Name)
		default:
			j.Verdict, as.isStale = Fine, true
		}
	}
	return nil
}

var shellSafe = regexp.MustCompile(`^[A-Za-z0-9_=,.:-]+$`)

// print writes a call with shell quoting.
func (s *Sync) print(call []string) {
	words := []string{"scontrol"}
	for _, word := range call {
		if !shellSafe.MatchString(word) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		words = append(words, word)
	}
	// A dry run changes nothing, so the same call is due on every pass.
	if line := strings.Join(words, " "); s.isNew(line, line) {
		fmt.Fprintln(s.DryRun, line)
	}
}

// Confirm immediately sets DOWN or drains the nodes that the rate limit holds, and returns their names.
func (s *Sync) Confirm(ctx context.Context) ([]string, error) {
	assessment, err := s.Assess(ctx)
	if err != nil {
		return nil, err
	}
	if !assessment.View.Valid {
		return nil, errNotValid
	}
	held := slices.Concat(assessment.WithVerdict(Held), assessment.WithVerdict(HeldDrain))
	if len(held) == 0 {
		return nil, nil
	}
	for _, j := range held {
		if j.Verdict == Held {
			j.Verdict = SetDown
		} else {
			j.Verdict = Drain
		}
	}
	err = s.apply(ctx, assessment, true)
	return namesOf(slices.DeleteFunc(held, func(j *JudgedNode) bool { return j.Verdict == Fine })), err
}

var errNotValid = errors.New("this node's view is not valid; rollcall status shows what it is waiting for")
