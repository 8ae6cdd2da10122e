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

// troubles are what an operator should know of, from whoever notices it.
type troubles struct {
	*snapshot.State
	sender interface {
		Failing() []rpc.Failing
		InboundFailures() []rpc.Failing // the daemons that this one calls, and that cannot call it
	}
	receiving receiving
	limits    limitWarnings
	stayed    stayed
	pacing    pacingTold
	warned    warnedOf

	unknown    snapshot.Notice // addresses of this node that others do not know, and what to do about it
	outdated   snapshot.Notice // the configuration has changed since this daemon read it
	changeable snapshot.Notice // others than root could change what the daemon reads
	unreadable snapshot.Notice // why nobody is served at the address of the key http
}

func newTroubles(b *snapshot.State, sender *rpc.Sender, log zerolog.Logger) *troubles {
	cfg := b.Config
	s := &troubles{
		State: b, sender: sender, pacing: pacingTold{log: log}, warned: warnedOf{log: log}, stayed: stayed{dir: cfg.StateDir, node: cfg.Node},
		receiving: receiving{ksoftirqd: cfg.Ksoftirqd, interfaces: cfg.Interfaces, record: softirqd.Record},
	}
	s.stayed.load()
	s.seeWhoMayChange()
	return s
}

// all is what keeps a promise from holding here: the plane's warnings, and the daemon's own.
func (s *troubles) all(about *dataplane.Description) []string {
	list := slices.Concat(about.Warnings, s.receiving.warnings(), s.limits.list(),
		[]string{s.unknown.Text(), s.outdated.Text(), s.changeable.Text(), s.unreadable.Text(), s.stayed.forget.Text(), s.stayed.cloned.Text()},
		s.uncallable(), []string{s.uncalled(uncallableAfter)})
	return slices.DeleteFunc(list, func(w string) bool { return w == "" })
}

// tell has the log know what is new.
func (s *troubles) tell(about *dataplane.Description) {
	s.pacing.look(about, s.Config.Attach)
	s.warned.look(s.all(about))
}

// uncalled says that others cannot call this daemon, where it hears that from them, for so long at least. Their answers
// to what it asks come by calls of their own.
func (s *troubles) uncalled(atLeast time.Duration) string {
	for _, f := range s.sender.InboundFailures() {
		if time.Since(f.Since) >= atLeast {
			return fmt.Sprintf("other daemons cannot call this one: %s says %s; open TCP port %d of this node to the others, and see that its address is right",
				f.Address, f.Why, s.Config.RPC.Port())
		}
	}
	return ""
}

// seeWhoMayChange looks whether others than root decide what this daemon, which runs as root, reads.
func (s *troubles) seeWhoMayChange() {
	for _, path := range []string{s.Config.File, s.Config.KeyFile, s.Config.StateDir} {
		if err := trusted.Path(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.changeable.Set(fmt.Sprintf("others than root could have this daemon read another %s: %v", path, err))
			return
		}
	}
	s.changeable.Set("")
}

// uncallableAfter is how long a daemon that lives may not be called before that is told.
const uncallableAfter = 10 * time.Second

// uncallable are the members whose daemons live, as their kernels say, and cannot be called: they hear too late, or
// never, who comes in.
func (s *troubles) uncallable() (list []string) {
	own := s.GroupStatus()
	for _, f := range s.sender.Failing() {
		for _, entry := range s.RosterEntries() {
			if entry.RPC == f.Address && own.Members.Has(entry.Slot) && own.States[entry.Slot] == view.Alive && time.Since(f.Since) > uncallableAfter {
				list = append(list, fmt.Sprintf("the daemon of %s lives, but cannot be called, so its view may be out of date: %s; "+
					"look at its address and at firewalls between the two", entry.Name, f.Why))
			}
		}
	}
	return list
}

// warnedOf has the log tell of each warning once when it comes, and once when it is over.
type warnedOf struct {
	log zerolog.Logger
	of  []string
}

func (t *warnedOf) look(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(t.of, w) {
			t.log.Warn().Msg(w)
		}
	}
	for _, w := range t.of {
		if !slices.Contains(warnings, w) {
			t.log.Info().Str("was", w).Msg("a warning is over")
		}
	}
	t.of = warnings
}

// pacingTold is what the log says of who keeps this node's beat, in one line when that changes.
type pacingTold struct {
	log    zerolog.Logger
	thread bool // it was told that the thread does, though nobody asked for it
}

func (t *pacingTold) look(about *dataplane.Description, attach string) {
	why := about.Pacing.Refused
	thread := why != "" && why != dataplane.ByConfiguration && attach != dataplane.AttachSocket
	switch {
	case thread == t.thread:
	case thread:
		t.log.Warn().Str("why", why).Msg("the kernel does not keep the beat: where this node leads, a thread of the daemon does, and takes processor time every round")
	default:
		t.log.Info().Msg("the kernel keeps the beat")
	}
	t.thread = thread
}
