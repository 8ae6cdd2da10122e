package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/softirqd"
	"rollcall/cmd/internal/host/trusted"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
)

// warningSet collects the warnings that `rollcall status` and the log show.
type warningSet struct {
	*snapshot.State
	sender interface {
		Failing() []rpc.Failing
		InboundFailures() []rpc.Failing // the peers that cannot connect to this daemon
	}
	host   hostWatcher
	limits limitWarnings
	leave  leaveState
	pacing pacingLogger
	logger warningLogger

	addresses   snapshot.Notice // This node has addresses that its peers do not know.
	outdated    snapshot.Notice // The configuration has changed since the daemon read it.
	permissions snapshot.Notice // Users other than root could modify the daemon's files.
	http        snapshot.Notice // The HTTP address cannot be served.
}

func newWarningSet(b *snapshot.State, sender *rpc.Sender, own *scheduler, log zerolog.Logger) *warningSet {
	cfg := b.Config
	s := &warningSet{
		State: b, sender: sender, pacing: pacingLogger{log: log},
		logger: warningLogger{log: log}, leave: leaveState{dir: cfg.StateDir, node: cfg.Node},
		host: hostWatcher{scheduler: own, guard: softirqd.NewGuard(cfg, softirqd.Record), ticks: make(chan struct{}, 1)},
	}
	s.leave.load()
	s.checkPermissions()
	s.checkStateDir()
	return s
}

// all returns the current warnings of the data plane and of the daemon.
func (s *warningSet) all(description *plane.Description) []string {
	list := slices.Concat(s.FounderWarnings(), description.Warnings, s.host.warnings(), s.limits.list(),
		[]string{s.addresses.Text(), s.outdated.Text(), s.permissions.Text(), s.http.Text(), s.leave.unsaved.Text(), s.leave.cloned.Text()},
		s.unreachableMembers(), []string{s.inboundFailure(unreachableAfter), s.ConfigProblem.Text(), s.StateDirProblem.Text()})
	return slices.DeleteFunc(list, func(w string) bool { return w == "" })
}

// logChanges logs the warnings that have appeared or ended.
func (s *warningSet) logChanges(description *plane.Description) {
	s.pacing.update(description, s.Config.Attach)
	s.logger.update(s.all(description))
}

// inboundFailure returns a warning if a peer has kept reporting for at least the given time that it cannot connect to
// this daemon. Replies to messages are separate RPCs, so this daemon does not receive them. The warning blames neither
// node, because the fault may be at either end.
func (s *warningSet) inboundFailure(atLeast time.Duration) string {
	for _, f := range s.sender.InboundFailures() {
		if f.Last.Sub(f.Since) >= atLeast {
			host, _, _ := net.SplitHostPort(f.Address) // The address is valid, because an RPC to it was answered.
			return fmt.Sprintf("the daemon at %s cannot connect to this one on TCP port %d: %s", host, s.Config.RPC.Port(), f.Describe(host))
		}
	}
	return ""
}

// checkPermissions warns if users other than root could modify the files that the daemon reads as root.
func (s *warningSet) checkPermissions() {
	for _, path := range []string{s.Config.File, s.Config.KeyFile, s.Config.StateDir} {
		if err := trusted.Path(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.permissions.Set(fmt.Sprintf("users other than root could replace %s: %v", path, err))
			return
		}
	}
	s.permissions.Set("")
}

// checkStateDir warns if this node is a founder whose state_dir is in memory.
func (s *warningSet) checkStateDir() {
	problem := ""
	if err := s.Config.CheckStateDir(); errors.Is(err, disk.ErrVolatile) {
		problem = err.Error() + "; " + config.StateDirRemedy
	}
	s.StateDirProblem.Set(problem)
}

// unreachableAfter is how long RPCs must keep failing before they cause a warning. It is measured up to the latest
// failure, because a failure that was never retried says nothing about the time since.
const unreachableAfter = 10 * time.Second

// unreachableMembers returns a warning for each member whose daemon is alive according to its kernel, but does not
// accept RPCs. Such a member learns of new members late or never. Failures from before the member became alive do not
// count, because its daemon may not have been running then.
func (s *warningSet) unreachableMembers() (list []string) {
	own := s.GroupStatus()
	for _, f := range s.sender.Failing() {
		for _, entry := range s.RosterEntries() {
			if entry.RPC != f.Address || !own.Members.Has(entry.Slot) || own.States[entry.Slot] != view.Alive {
				continue
			}
			if min(f.Last.Sub(f.Since), f.Last.Sub(s.aliveSince(&entry))) >= unreachableAfter {
				list = append(list, fmt.Sprintf("the daemon of %s is running but unreachable, so its view may be out of date: %s",
					entry.Name, f.Describe(entry.Name)))
			}
		}
	}
	return list
}

// aliveSince returns when a member of this node's group last became alive, or the zero time if that is unknown.
func (s *warningSet) aliveSince(e *rules.Entry) time.Time {
	joinedAt, _ := s.Installed().JoinedAt(view.Identity{Name: e.Name, Group: s.Config.OwnGroup().ID, Slot: e.Slot, Incarnation: e.Incarnation})
	return s.Host().Since(e.Name, view.Alive, joinedAt)
}

// warningLogger logs each warning once when it appears and once when it ends.
type warningLogger struct {
	log    zerolog.Logger
	logged []string
}

func (l *warningLogger) update(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(l.logged, w) {
			l.log.Warn().Msg(w)
		}
	}
	for _, w := range l.logged {
		if !slices.Contains(warnings, w) {
			l.log.Info().Str("was", w).Msg("warning cleared")
		}
	}
	l.logged = warnings
}

// pacingLogger logs when heartbeat pacing switches between the kernel and a thread of the daemon.
type pacingLogger struct {
	log    zerolog.Logger
	thread bool // whether the fallback to a thread has been logged
}

func (l *pacingLogger) update(description *plane.Description, attach string) {
	why := description.Pacing.Refused
	thread := why != "" && why != plane.ByConfiguration && attach != plane.AttachSocket
	switch {
	case thread == l.thread:
	case thread:
		l.log.Warn().Str("why", why).
			Msg("the kernel cannot pace heartbeats; while this node leads, a daemon thread sends them and uses CPU time in every round")
	default:
		l.log.Info().Msg("the kernel paces heartbeats again")
	}
	l.thread = thread
}
