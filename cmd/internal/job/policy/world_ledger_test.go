package policy

import (
	"fmt"
	"slices"
	"time"
)

// ledgers holds the two kinds of ledger of a simulated job. Only one of them is used.
type ledgers struct {
	registry  *Registry // registry belongs to the launcher on the first host.
	announced string    // announced describes the summary that the guards were last sent.

	// The remaining fields are the directory of peers.
	plans               map[int]*Plan
	stopping            map[int]bool
	stopped, ready      map[int][]int
	permitted, unfenced []int
	isPrivate           bool // isPrivate is true if the second host has a directory of its own.
}

func (w *world) sync(x *wrapper, readAt time.Duration, s Sync) {
	switch {
	case x.gone:
	case x.Role == Launcher:
		w.deliver(x, readAt, w.registry.Sync(s, w.observeLauncher()))
		w.notifyGuards()
	case x.Role == Guard:
		w.when(func() bool { return x.gone || w.reachesLauncher(x) }, func() { w.askLauncher(x, readAt, s) })
	case w.isPrivate && x.host == 1:
		w.deliver(x, readAt, &Ledger{Missing: []int{0}})
	default: // The file system hangs while the host is cut off, and its reply can be late.
		isServed := func() bool { return x.gone || w.isConnected(x.host) && w.now >= w.hosts[x.host].ledgerHangsUntil }
		w.when(isServed, func() { w.useDirectory(x, readAt, s) })
	}
}

func (w *world) deliver(x *wrapper, readAt time.Duration, snapshot *Ledger) {
	snapshot.ReadAt, x.inbox = readAt, append(x.inbox, snapshot)
	w.wakeSoon(x)
}

// deliverLater delays a snapshot, and loses none.
func (w *world) deliverLater(x *wrapper, readAt time.Duration, snapshot Ledger) {
	w.after(w.upTo(10*tick), func() {
		w.when(func() bool { return x.gone || w.isConnected(x.host) || x.Role == Guard && w.reaches(x.host, 0) }, func() {
			w.deliver(x, readAt, &snapshot)
		})
	})
}

func (w *world) reachesLauncher(x *wrapper) bool {
	return !w.hosts[0].down && w.reaches(x.host, 0) && !w.isSuspended(0) && w.now >= w.hosts[x.host].ledgerHangsUntil
}

func (w *world) askLauncher(x *wrapper, readAt time.Duration, s Sync) {
	switch {
	case x.gone:
	case w.wrappers[0].gone:
		w.deliverLater(x, readAt, Ledger{Gone: true})
	default:
		w.deliverLater(x, readAt, w.registry.Answer(fmt.Sprintf("%p", x), x.host, s, w.observeLauncher()))
		w.notifyGuards()
	}
}

// observeLauncher shows the view of the first host to the registry, and returns the time.
func (w *world) observeLauncher() time.Duration {
	w.registry.Observe(w.hosts[0].view, w.now)
	return w.now
}

func (w *world) notifyGuards() {
	summary := w.registry.Summary()
	text := fmt.Sprint(*summary.Plan, summary.Stopping, summary.Ended, summary.Poll)
	if text == w.announced {
		return
	}
	w.announced, summary.Unasked = text, true
	for _, x := range w.wrappers {
		if x.Role == Guard {
			w.when(func() bool { return x.gone || w.reachesLauncher(x) }, func() { w.deliverLater(x, 0, summary) })
		}
	}
}

func (w *world) exit(x *wrapper) {
	switch x.gone = true; x.Role {
	case Launcher:
		w.registry.End()
		w.notifyGuards()
	case Guard:
		w.when(func() bool { return w.reachesLauncher(x) }, func() { w.registry.Drop(fmt.Sprintf("%p", x), w.observeLauncher()) })
	}
}

func (w *world) useDirectory(x *wrapper, readAt time.Duration, s Sync) {
	if x.gone {
		return
	}
	if w.permitted = slices.DeleteFunc(slices.Clone(w.permitted), func(i int) bool { return i == x.host }); s.Permit {
		w.permitted = append(w.permitted, x.host)
	}
	if w.stopping[s.Restarts] = w.stopping[s.Restarts] || s.Stopping; s.Stopped && !slices.Contains(w.stopped[s.Restarts], x.host) {
		w.stopped[s.Restarts] = append(w.stopped[s.Restarts], x.host)
	}
	if w.ready[s.Restarts] = slices.DeleteFunc(w.ready[s.Restarts], func(i int) bool { return i == x.host }); s.Ready {
		w.ready[s.Restarts] = append(w.ready[s.Restarts], x.host)
	}
	if s.Proposal != nil && w.plans[s.Proposal.Restarts] == nil {
		w.plans[s.Proposal.Restarts] = s.Proposal
	}
	var missing []int
	if w.isPrivate {
		missing = []int{1}
	}
	newest := len(w.plans)
	w.deliverLater(x, readAt, Ledger{
		Plan: w.plans[newest], Stopping: w.stopping[newest], Stopped: slices.Clone(w.stopped[newest]), Permitted: w.permitted, Unfenced: w.unfenced,
		Missing: missing, Ready: slices.Clone(w.ready[newest]),
	})
}
