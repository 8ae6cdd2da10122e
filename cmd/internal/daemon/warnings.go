package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/schedule/softirqd"
	"rollcall/cmd/internal/trusted"
	"rollcall/dataplane"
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
		State: b, sender: sender, pacing: pacingLogger{log: log}, logger: warningLogger{log: log}, leave: leaveState{dir: cfg.StateDir, node: cfg.Node},
		host: hostWatcher{scheduler: own, guard: softirqd.NewGuard(cfg, softirqd.Record), ticks: make(chan struct{}, 1)},
	}
	s.leave.load()
	s.checkPermissions()
	return s
}

// all returns the current warnings of the data plane and of the daemon.
func (s *warningSet) all(description *dataplane.Description) []string {
	list := slices.Concat(description.Warnings, s.host.warnings(), s.limits.list(),
		[]string{s.addresses.Text(), s.outdated.Text(), s.permissions.Text(), s.http.Text(), s.leave.unsaved.Text(), s.leave.cloned.Text()},
		s.unreachableMembers(), []string{s.inboundFailure(unreachableAfter)})
	return slices.DeleteFunc(list, func(w string) bool { return w == "" })
}

// logChanges logs the warnings that have appeared or ended.
func (s *warningSet) logChanges(description *dataplane.Description) {
	s.pacing.update(description, s.Config.Attach)
	s.logger.update(s.all(description))
}

// inboundFailure returns a warning if a peer has reported for at least the given time that it cannot connect to this
// daemon. Replies to messages are separate RPCs, so this daemon does not receive them.
func (s *warningSet) inboundFailure(atLeast time.Duration) string {
	for _, f := range s.sender.InboundFailures() {
		if time.Since(f.Since) >= atLeast {
			return fmt.Sprintf("other daemons cannot connect to this one: %s reports %s; open TCP port %d on this node, and check that its address is correct",
				f.Address, f.Why, s.Config.RPC.Port())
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

// unreachableAfter is how long RPCs must fail before they cause a warning.
const unreachableAfter = 10 * time.Second

// unreachableMembers returns a warning for each member whose daemon is alive according to its kernel, but does not
// accept RPCs. Such a member learns of new members late or never.
func (s *warningSet) unreachableMembers() (list []string) {
	own := s.GroupStatus()
	for _, f := range s.sender.Failing() {
		for _, entry := range s.RosterEntries() {
			if entry.RPC == f.Address && own.Members.Has(entry.Slot) && own.States[entry.Slot] == view.Alive && time.Since(f.Since) > unreachableAfter {
				list = append(list, fmt.Sprintf("the daemon of %s is running but unreachable, so its view may be out of date: %s; check its address and any firewalls between the two nodes", entry.Name, f.Why))
			}
		}
	}
	return list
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

func (l *pacingLogger) update(description *dataplane.Description, attach string) {
	why := description.Pacing.Refused
	thread := why != "" && why != dataplane.ByConfiguration && attach != dataplane.AttachSocket
	switch {
	case thread == l.thread:
	case thread:
		l.log.Warn().Str("why", why).Msg("the kernel cannot pace heartbeats; while this node leads, a daemon thread sends them and uses CPU time in every round")
	default:
		l.log.Info().Msg("the kernel paces heartbeats again")
	}
	l.thread = thread
}
