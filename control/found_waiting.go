package control

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/view/hostlist"
)

// waiting counts the nodes that ask a founder to be let in while there is no cluster. Whoever asked in
// this period or in the one before it is taken to wait still.
type waiting struct {
	began       Time // this period
	now, before map[string]bool
	count       int // of both

	groups []groupReport // the newest report of each group whose nodes use a relay, and are not counted by name
}

// waitingMax is how many names are held for a period.
const waitingMax = 1 << 16

// around is how long it takes at most until a node that waits has asked all its contacts.
func (c *Config) around() time.Duration { return time.Duration(2+len(c.Contacts)) * askMost }

// noCluster is what a founder answers one that asks to be let in: what is awaited, and how many wait for it.
func (f *founding) noCluster(n *member, now Time, j *joining) (why string, waiting int) {
	return encodeReason(f.awaitingGroup(n, j)), f.waitingAt(n, now)
}

// recordWaiting notes that a node asked.
func (f *founding) recordWaiting(n *member, now Time, name string) {
	if slices.Contains(n.cfg.Founders, name) {
		return
	}
	w := &f.waiting
	if age, period := now.Since(w.began), n.cfg.around(); w.now == nil || age >= period {
		if w.before = w.now; age >= 2*period {
			w.before = nil
		}
		w.began, w.now, w.count = now, map[string]bool{}, len(w.before)
	}
	if !w.now[name] && len(w.now) < waitingMax {
		w.now[name] = true
		if !w.before[name] {
			w.count++
		}
	}
}

// keepRequest keeps what a node of the own group asks a founder, the newest of each: it comes in as soon as there is a
// cluster, and need not ask again. Only the inventory tells who they are.
func (f *founding) keepRequest(n *member, m *Message) {
	if !slices.Contains(n.cfg.Allowed, m.From.Name) {
		return
	}
	f.requests = slices.DeleteFunc(f.requests, func(r claimed) bool { return r.m.From.Name == m.From.Name })
	f.requests = append(f.requests, claimed{at: n.now, m: m})
}

// hearRequests lets in who waits, where this node founded the cluster. Who asks no more is gone.
func (n *Node) hearRequests(l []claimed) {
	// A node that still waits has asked all its contacts in this time.
	every := time.Duration(1+len(n.cfg.Contacts)) * n.join.longestPause(n.member, false)
	for _, r := range l {
		if n.now.Since(r.at) < every {
			n.joinAsked(r.m)
		}
	}
}

// waitingAt is how many wait at a later moment.
func (f *founding) waitingAt(n *member, now Time) int {
	w := &f.waiting
	count := w.inGroups(n, now)
	switch age, period := now.Since(w.began), n.cfg.around(); {
	case age < period:
		count += w.count
	case age < 2*period:
		count += len(w.now)
	}
	return min(count, 2*waitingMax)
}

// ofLate is how old a word of others may be to go by it; founders ask once a second.
const ofLate = 4 * time.Second

// answeredOfLate reports whether a member of some instance said what becomes of this node.
func (f *founding) answeredOfLate(now Time, j *joining) bool {
	refused := j.refused != 0 && now.Since(j.refused) < 2*askAgain // it asks again, and is told again
	return !j.why.IsZero() && (refused || now.Since(f.heardAt) < ofLate)
}

// awaitingGroup returns what a node that belongs to no group is waiting for.
func (f *founding) awaitingGroup(n *member, j *joining) awaiting.Reason {
	if f.answeredOfLate(n.now, j) {
		return j.leadersReason()
	}
	if lives := f.livesWithout(n.now); lives != "" {
		return awaiting.LeaderUnreachable.Reason(lives)
	}
	founders := n.cfg.Founders
	if !n.founder() {
		return awaiting.Founders.Reasonf("a group member or a founder: %s can bootstrap the cluster", hostlist.Fold(founders))
	}
	silent, left := f.missing(n, founders)
	r := awaiting.Founders.Reasonf("no cluster yet: %d of %d founders have answered", len(founders)-len(silent), len(founders))
	if len(silent) > 0 {
		r = r.Append(fmt.Sprintf(", %d missing: %s", len(silent), hostlist.Fold(silent)))
	}
	if len(left) > 0 {
		r = awaiting.FounderLeft.Reasonf("%s, %d left: run `rollcall join` on %s", r.Text, len(left), hostlist.Fold(left))
	}
	if 2*(len(silent)+len(left)) >= len(founders) {
		return r
	}
	if f.duplicate.isDetected(n.now) {
		return r.Append("; " + whyDuplicate(n))
	}
	if lives := f.notOver(n); lives != "" {
		return awaiting.InstanceNotOver.Reason(r.Text + lives)
	}
	return r.Append(fmt.Sprintf("; they will bootstrap it after detecting no other cluster for %v", n.cfg.FoundWait))
}

// livesWithout says which instance lives without this node, and whom it would have to reach; empty: none that it heard
// of.
func (f *founding) livesWithout(now Time) string {
	leader, instance := "", uint32(0)
	var follow []string
	for i := range f.states {
		if s := &f.states[i]; s.leader != "" && now.Since(s.at) <= ofLate && s.state.Register > f.abandoned {
			follow = append(follow, s.from.Name)
			leader, instance = s.leader, max(instance, s.state.Register)
		}
	}
	if len(follow) == 0 {
		return ""
	}
	return fmt.Sprintf("an answer from %s, the leader of instance %d, followed by %s", leader, instance, hostlist.Fold(follow))
}

// missing lists those of whom nothing was heard of late, and those who left by order.
func (f *founding) missing(n *member, names []string) (silent, left []string) {
	for _, name := range names {
		switch s := f.freshState(n, name, ofLate); {
		case name == n.cfg.Self.Name:
		case s == nil:
			silent = append(silent, name)
		case s.state.Left:
			left = append(left, name)
		}
	}
	return silent, left
}

// notOver says which life of the cluster may go on without this node, as far as it knows, and who has to answer before
// another can begin; empty: there is none.
func (f *founding) notOver(n *member) string {
	known := f.known(n, ofLate)
	for _, old := range known.living(f.abandoned) {
		silent := func(name string) bool { return name != "" && !f.mayVote(n, name, ofLate) }
		if !old.quorum(silent) {
			continue
		}
		var names []string
		for _, v := range old.Voters {
			if silent(v.Name) {
				names = append(names, v.Name)
			}
		}
		return fmt.Sprintf("; instance %d may still be running: of its %d voters, these have not answered: %s; "+
			"if a majority of them is lost permanently, run `rollcall found --abandon %d`",
			old.Instance, len(old.Voters), hostlist.Fold(names), old.Instance)
	}
	return ""
}
