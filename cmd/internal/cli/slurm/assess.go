package slurm

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// Look is what both sides say at one moment, and what becomes of it.
type Look struct {
	View      *publish.Document
	Nodes     []Judged
	Strangers []string // nodes of Slurm that are none of Rollcall
	Brake     Brake
	Warning   error // why the stored state of the rate limit could not be read; nil if it could

	removed removals
}

// Looker looks at a cluster.
type Looker struct {
	Client *publish.Client
	Limits Limits
	conf   conf

	histories histories
	recent    ledger
}

func (l *Looker) init() {
	if l.histories == nil {
		l.histories, l.recent = histories{}, ledger{}
	}
}

// Look asks both sides, and finds out what it depends on. Meanwhile the view may change, and depend on more.
func (l *Looker) Look(ctx context.Context) (*Look, error) {
	nodes, err := l.conf.ask(ctx)
	if err != nil {
		return nil, err
	}
	l.init()
	k := known{answers: map[string]answer{}, histories: l.histories, recent: l.recent}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.bySlurm() }) {
		k.removed = recorded(ctx, l.Client)
	}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.forgotten() }) {
		k.machines = machinesOf(ctx, l.Client)
	}
	for {
		d, err := l.Client.View(ctx)
		if err != nil {
			return nil, err
		}
		l.histories.observe(d)
		warning := l.recent.load(ledgerPath(l.Limits, d.Cluster))
		l.recent.update(nodes, l.Limits.Within, time.Now())
		look := decide(nodes, d, k, l.Limits)
		open := slices.DeleteFunc(look.Of(Unasked), func(j *Judged) bool { return j.Unheard != nil })
		if len(open) == 0 {
			l.histories.forgetReboots(look)
			look.Warning = warning
			return look, nil
		}
		k.findOut(ctx, l.Client, open)
	}
}

// known is what was found out besides.
type known struct {
	answers  map[string]answer // of slurmds, by the nodes' names
	removed  removals
	machines map[string]bool // the names of virtual ones

	histories histories
	recent    ledger
}

// findOut asks the slurmds of some nodes, and why those that are gone were removed.
func (k *known) findOut(ctx context.Context, client *publish.Client, open []*Judged) {
	var gone []string
	for _, j := range open {
		if j.Is.Removed() {
			gone = append(gone, j.Member)
		}
	}
	var found sync.WaitGroup
	if len(gone) > 0 {
		found.Go(func() { k.removed = removalsOf(ctx, client, gone) })
	}
	maps.Copy(k.answers, ask(ctx, open))
	for _, j := range open {
		if h, a := k.histories[j.Member], k.answers[j.Name]; h != nil && a.err == nil {
			h.noteAnswer(a.answers, time.Now())
		}
	}
	found.Wait()
}

// decide judges all nodes. Without a valid view nothing is to be done.
func decide(nodes []Node, d *publish.Document, k known, limits Limits) *Look {
	look := &Look{View: d, removed: k.removed}
	look.match(nodes, k.machines)
	grace, now := d.GracePeriod(), time.Now()
	if limits.GracePeriod != nil {
		grace = *limits.GracePeriod
	}
	for i := range look.Nodes {
		j := &look.Nodes[i]
		if h := k.histories[j.Member]; h != nil {
			h.apply(j, grace, now)
		}
		if j.Verdict = Fine; d.Valid {
			j.Verdict = j.judge(&k)
		}
		j.Unheard = k.answers[j.Name].err
	}
	look.Brake = hold(look.Nodes, k.recent, limits)
	return look
}

// Of lists the nodes of a verdict.
func (l *Look) Of(v Verdict) (list []*Judged) {
	for i := range l.Nodes {
		if l.Nodes[i].Verdict == v {
			list = append(list, &l.Nodes[i])
		}
	}
	return list
}

// outdatedBy reports whether a later view has somebody out who was not, or back who was, or whom Rollcall set DOWN.
func (l *Look) outdatedBy(d *publish.Document) bool {
	was, down := make(map[string]view.State, len(l.View.Members)), map[string]bool{}
	for i := range l.View.Members {
		was[l.View.Members[i].Name] = l.View.Members[i].State
	}
	for _, j := range l.Of(Down) {
		down[j.Member] = true
	}
	return slices.ContainsFunc(d.Members, func(m publish.Member) bool {
		return m.State.Removed() && !was[m.Name].Removed() || well(m.State) && (was[m.Name].Removed() || down[m.Name])
	})
}

// updates are the orders that carry out the verdicts, one for each reason, which all that went by one epoch share. What
// ends a reason tells whether somebody confirmed it. Where somebody else said why a node leaves, that stays.
func (l *Look) updates(end string) []*update {
	var list []*update
	add := func(state, reason string, j *Judged) {
		i := slices.IndexFunc(list, func(u *update) bool { return u.state == state && u.reason == reason })
		if i < 0 {
			i, list = len(list), append(list, &update{state: state, reason: reason, limited: state == "DOWN" && end != byOrder})
		}
		list[i].nodes = append(list[i].nodes, j.Name)
	}
	for _, j := range l.Of(SetDown) {
		if j.explained() {
			add("DOWN", j.Reason, j)
		} else {
			add("DOWN", l.removed.reason(j, l.View)+end, j)
		}
	}
	for _, j := range l.Of(Resume) {
		if j.ours() || j.Machine {
			add("RESUME", "", j)
		} else { // a Slurm that keeps its own reason would give it, and its time, for the next crash as well
			add("RESUME", reasonOf(l.removed[j.Member].EventDocument), j)
		}
	}
	return list
}

func namesOf(nodes []*Judged) []string {
	list := make([]string, len(nodes))
	for i, j := range nodes {
		list[i] = j.Name
	}
	return list
}
