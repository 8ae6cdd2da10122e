package job

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/slurm"
)

// A rank that ssh has started inherits nothing from its job, so a guard takes the user's new sessions from the batch
// host for ranks. That is right only until the user has other work on that host. From then on the host counts as
// shared, and a guard takes only the sessions whose connections the launcher has seen in the job's own processes. The
// launcher reports both in advance, because a guard that is cut off cannot ask.

const (
	// sessionPollTime is the time between two checks of the launcher's host for new processes.
	sessionPollTime = time.Second
	// connectTime is how long a process counts as new.
	connectTime = 10 * time.Second
)

// sessionWatch watches the processes on a launcher's host.
type sessionWatch struct {
	slurm     *slurm.Job
	server    *ledger.Server
	doubt     *doubt
	origins   []netip.Addr       // origins lists the addresses of the local host.
	requests  chan chan struct{} // requests receives a channel to close after a check of all processes.
	firstSeen map[proctree.Process]time.Time
	isShared  bool
}

// watchSessions starts a watch if the command can start ranks through ssh, and returns nil otherwise. It also returns
// nil on a login node, where the user always has other work.
func watchSessions(ctx context.Context, j jobPlan, server *ledger.Server, d *doubt) *sessionWatch {
	if j.line != nil || !j.hasBatchHost || !j.ownsJob() || launch.IsSrun(j.Command) {
		return nil
	}
	w := &sessionWatch{slurm: j.slurm, server: server, doubt: d, origins: ledger.LocalAddresses(), requests: make(chan chan struct{}, 1)}
	go func() {
		for w.check(false); ctx.Err() == nil; {
			select {
			case done := <-w.requests:
				w.check(true)
				close(done)
			case <-time.After(sessionPollTime):
				w.check(false)
			}
		}
	}()
	return w
}

// refresh checks all processes before the job's connections end. It does not wait long, because a check can hang. It
// accepts a nil receiver.
func (w *sessionWatch) refresh() {
	if w == nil {
		return
	}
	done := make(chan struct{})
	select {
	case w.requests <- done:
	default:
	}
	select {
	case <-done:
	case <-time.After(sessionPollTime):
	}
}

// check examines the new processes, or all of them. Ranks that run for long thus cost nothing. A later check
// makes up for a failure, except for the last one before the job's connections end.
func (w *sessionWatch) check(examinesAll bool) {
	if err := proctree.Checked(func() { w.examine(examinesAll) }); err != nil {
		clear(w.firstSeen)
		if examinesAll && w.isShared {
			w.doubt.raise("its ssh sessions are not known: " + err.Error())
		}
	}
}

func (w *sessionWatch) examine(examinesAll bool) {
	all := proctree.List()
	firstSeen := make(map[proctree.Process]time.Time, len(all))
	var examined []proctree.Process
	for _, p := range all {
		firstSeen[p] = cmp.Or(w.firstSeen[p], time.Now())
		if examinesAll || time.Since(firstSeen[p]) < connectTime {
			examined = append(examined, p)
		}
	}
	w.firstSeen = firstSeen
	if !w.isShared && slices.ContainsFunc(examined, w.isOtherWork) {
		w.isShared, examined = true, all
	}
	if w.isShared {
		w.server.AddConnections(proctree.Connections(slices.DeleteFunc(examined, func(p proctree.Process) bool { return !w.isOwn(p) })))
	}
}

// isOtherWork reports whether a process belongs to another job, or to a login from another host.
func (w *sessionWatch) isOtherWork(p proctree.Process) bool {
	if p.IsDescendant() || !p.SharesNetwork() {
		return false
	}
	if isOwn, isKnown := w.slurm.Owns(p); isKnown {
		return !isOwn
	}
	origin := p.Session().From.Addr()
	return origin.IsValid() && !slices.Contains(w.origins, origin)
}

func (w *sessionWatch) isOwn(p proctree.Process) bool {
	if p.IsDescendant() {
		return true
	}
	isOwn, _ := w.slurm.Owns(p)
	return isOwn && p.SharesNetwork()
}
