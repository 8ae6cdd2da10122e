package slurm

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"rollcall/cmd/internal/names"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// Verdict is what becomes of a node of Slurm.
type Verdict uint8

// The verdicts.
const (
	SetDown   Verdict = iota // it is gone, and its slurmd is silent
	Resume                   // it is back after a crash, and its slurmd answers; or a virtual machine that can be started
	Held                     // to be set DOWN, but too many are at once
	InGrace                  // it was removed, but its grace period has not ended
	Announced                // it is away during an announced network outage
	Awaited                  // Rollcall set it DOWN; it is back, but its slurmd is silent
	Unasked                  // its slurmd has to be asked before anything is decided, and could not be
	Down                     // Rollcall set it DOWN, and it is not back
	Spared                   // it is gone, but its slurmd answers
	Others                   // somebody else took it out of use
	Fine                     // there is nothing to do
)

// verdicts are the words of each, for programs and for people.
var verdicts = [...][2]string{
	SetDown:   {"to-down", "to be set DOWN"},
	Resume:    {"to-resume", "to be resumed"},
	Held:      {"held", "held: too many at once"},
	InGrace:   {"grace", "left alone until its grace period ends"},
	Announced: {"outage", "left alone: its network outage was announced"},
	Awaited:   {"silent", "back, but its slurmd is silent"},
	Unasked:   {"unasked", "its slurmd could not be asked"},
	Down:      {"down", "set DOWN by rollcall"},
	Spared:    {"answers", "left alone: its slurmd answers"},
	Others:    {"others", "left alone: taken out of use by others"},
	Fine:      {"fine", "fine"},
}

// String says it to people.
func (v Verdict) String() string { return verdicts[v][1] }

// MarshalText implements encoding.TextMarshaler.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(verdicts[v][0]), nil }

// Judged is a node of Slurm, the one that it is to Rollcall, and what becomes of it.
type Judged struct {
	Node
	Member  string
	Is      view.State // to Rollcall
	Machine bool       // a virtual one, forgotten by Slurm
	Verdict Verdict
	Unheard error // why its slurmd could not be asked

	GraceEnds time.Time // when its grace period ends; zero if none is running

	outage bool   // a network outage is announced for it
	reboot uint64 // as in history
}

// match finds the node of Rollcall that each node of Slurm is: by the name of its host, or else by its own. Who is none
// is left out unless there is something to be done about it, and told of as a stranger unless it is of a cloud.
func (l *Look) match(nodes []Node, machines map[string]bool) {
	hosts, states := names.Hosts{}, make(map[string]view.State, len(l.View.Members))
	outages := map[string]bool{}
	for _, m := range l.View.Members {
		hosts.Add(m.Name)
		states[m.Name] = m.State
		if m.Outage != nil {
			outages[m.Name] = true
		}
	}
	for _, n := range nodes {
		member := hosts.Find(n.Host)
		if member == "" {
			member = hosts.Find(n.Name)
		}
		if member == "" && !n.ofCloud() {
			l.Strangers = append(l.Strangers, n.Name)
		}
		machine := member == "" && machines[n.Name] && n.forgotten()
		if member != "" || n.ours() || machine {
			l.Nodes = append(l.Nodes, Judged{Node: n, Member: member, Is: states[member], Machine: machine, outage: outages[member]})
		}
	}
}

// judge decides what to do with a node. It is set DOWN only if its slurmd is silent, and it either has been removed for
// the grace period or has rebooted. A node that left gracefully or is expected to be down is the operator's business.
func (j *Judged) judge(k *known) Verdict {
	answering, mute := Spared, SetDown
	switch {
	case j.Machine:
		return Resume
	case well(j.Is) && (j.ours() || j.bySlurm() && k.removed.explain(j)):
		answering, mute = Resume, Awaited
	case well(j.Is) && j.bySlurm():
		return Others
	case j.ours():
		return Down
	case j.outage && (j.Is == view.Planned || j.Is.Removed() || j.reboot != 0):
		return Announced
	case well(j.Is) && j.reboot != 0 && j.harmed():
		answering = Fine // Its slurmd reports the reboot to Slurm.
	case !j.Is.Removed():
		return Fine
	case !j.harmed():
		return Others
	case !j.GraceEnds.IsZero():
		return InGrace
	}
	switch a, asked := k.answers[j.Name]; {
	case !asked || a.err != nil:
		return Unasked
	case a.answers:
		return answering
	}
	return mute
}

// well reports whether a node is back, as far as Rollcall can tell.
func well(s view.State) bool { return s == view.Alive || s == view.Stale }

const (
	prefix    = "rollcall: "   // of every reason that Rollcall gives
	byOrder   = " (confirmed)" // ends it where an administrator let the brake go
	reasonMax = 200            // bytes of the leader's words in it
)

// written is what Rollcall writes. Whoever adds a word to it, or takes one away, has the node in hand.
var written = regexp.MustCompile(`^` + prefix + `(.+, gone since|gone by) epoch \d+, \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d( \(confirmed\))?$`)

func confirmed(reason string) bool { return strings.HasSuffix(reason, byOrder) }

// What Slurm itself writes where it was not told of a crash.
const (
	silent   = "Not responding"
	rebooted = "Node unexpectedly rebooted"
	late     = "ResumeTimeout reached" // of a virtual machine, where no ResumeFailProgram looked after it
)

// bySlurm reports whether Slurm set the node DOWN by itself, since it was silent or had booted.
func (n *Node) bySlurm() bool {
	return n.resumable() && (n.Reason == silent || n.Reason == rebooted)
}

// Why a node was removed its leader is asked by the daemon, which may take a moment.
const (
	recordedWithin  = time.Second
	explainedWithin = 3 * time.Second
)

// removals are the last epochs that took nodes out, by the nodes' names.
type removals map[string]removal

type removal struct {
	*publish.EventDocument
	back time.Time // when the node was in the view again; zero: it is not
}

func (r removals) add(e *publish.EventDocument) {
	if !e.Top || e.Kind != control.EventInstalled.String() {
		return
	}
	for _, name := range e.Joined {
		if out, ok := r[name]; ok {
			out.back = e.At
			r[name] = out
		}
	}
	for _, name := range e.Removed {
		r[name] = removal{EventDocument: e}
	}
}

// of gives the record of a node that is out; nil: there is none.
func (r removals) of(name string) *publish.EventDocument {
	if out := r[name]; out.back.IsZero() {
		return out.EventDocument
	}
	return nil
}

func (r removals) have(nodes []string) bool {
	return !slices.ContainsFunc(nodes, func(name string) bool { return r.of(name) == nil })
}

// explain reports whether Slurm set a node DOWN because of a crash that Rollcall saw, from which the node is back. Who
// left in order did not crash.
func (r removals) explain(j *Judged) bool {
	out := r[j.Member]
	if out.back.IsZero() || slices.ContainsFunc(out.Evidence, func(w publish.Evidence) bool { return w.Name == j.Member && w.Left }) {
		return false
	}
	return !j.Set.Before(out.At.Truncate(time.Second)) && (j.Reason == rebooted || !j.Set.After(out.back))
}

// removalsOf waits a moment for the records of some nodes. Those that the daemon does not have are missing.
func removalsOf(ctx context.Context, client *publish.Client, nodes []string) removals {
	following, cancel := context.WithTimeout(ctx, recordedWithin)
	defer cancel()
	r := removals{}
	for e, err := range client.Follow(following, 0) {
		if err != nil {
			break
		}
		if r.add(e); r.have(nodes) {
			break
		}
	}
	// Of several groups the reason is found out for who asks for events, not for who follows them.
	if all := recorded(ctx, client); all != nil {
		return all
	}
	return r
}

// recorded are the removals that the daemon has; nil: it does not answer.
func recorded(ctx context.Context, client *publish.Client) removals {
	ctx, cancel := context.WithTimeout(ctx, explainedWithin)
	defer cancel()
	events, err := client.Events(ctx, 0)
	if err != nil {
		return nil
	}
	r := removals{}
	for i := range events {
		r.add(&events[i])
	}
	return r
}

// reason returns the reason to give Slurm: why, by which epoch and when a node was removed. All nodes that one epoch
// removed get the same text. If the daemon has no record of the removal, the text names the current view.
func (r removals) reason(j *Judged, d *publish.Document) string {
	if j.reboot != 0 {
		return fmt.Sprintf("%srebooted, gone since epoch %d, %s", prefix, j.reboot, d.At.Local().Format(timeFormat))
	}
	if e := r.of(j.Member); e != nil {
		return reasonOf(e)
	}
	return fmt.Sprintf("%sgone by epoch %d, %s", prefix, d.Epoch, d.At.Local().Format(timeFormat))
}

func reasonOf(e *publish.EventDocument) string {
	var whys []string
	for _, w := range e.Evidence {
		if !slices.Contains(whys, w.Why) {
			whys = append(whys, w.Why)
		}
	}
	why := strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return ' '
	}, cmp.Or(strings.Join(whys, ", "), e.Why))
	return fmt.Sprintf("%s%.*s, gone since epoch %d, %s", prefix, reasonMax, why, e.To, e.At.Local().Format(timeFormat))
}
