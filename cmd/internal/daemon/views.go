package daemon

import (
	"fmt"
	"sync/atomic"
	"unsafe"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// views shows those that are decided to readers, and tells everybody else of them.
type views struct {
	log       zerolog.Logger
	board     *snapshot.State
	publisher *publish.Publisher
	hooks     *hooks.Hooks
	notifier  *notifier
	records   *history.Records
	published []published // that are yet to be installed, in order
	summary   string      // of the one installed last
}

// published is a view that readers of the mapped one have, or why they do not.
type published struct {
	*snapshot.View
	unseen error
	placed history.TopMembers // above the groups, as it was then
}

// publish has readers see a view; placed are those above the groups by now.
func (s *views) publish(v *view.ClusterView, placed history.TopMembers) {
	next := published{View: snapshot.NewView(v), placed: placed}
	next.unseen = s.publisher.PublishCluster(v, layoutFor(v))
	s.published = append(s.published, next)
}

func (s *views) install(v *view.ClusterView) {
	next := s.published[0]
	s.published = s.published[1:]
	if next.unseen != nil {
		s.log.Error().Err(next.unseen).Msg("readers of the mapped view see none")
	}
	if missed := s.records.InstallView(next.View, next.placed); len(missed) > 0 {
		s.hooks.Missed(missed)
	}
	s.summary = fmt.Sprintf("epoch %d of instance %d: %d of %d nodes, leader %s",
		v.Epoch(), v.Instance, next.Len(), s.board.Config.Size(), v.Leader)
	s.notifier.say(s.summary)
	s.hooks.View(v)
	s.board.Raise()
}

func (s *views) validity(valid bool) {
	if valid {
		s.log.Info().Msg("the view is valid")
		s.notifier.say(s.summary)
	} else {
		s.refresh() // the lease may have ended while the host was suspended
		s.notifier.say("not valid: " + s.summary)
		s.log.Warn().Msg("the view is no longer valid: no beat of a leader with a quorum extends its lease")
	}
	s.hooks.Valid(valid)
	s.board.Raise()
}

func (s *views) refresh() {
	if err := s.publisher.Refresh(); err != nil {
		s.log.Error().Err(err).Msg("readers of the mapped view may trust it too long after a suspend")
	}
}

// layoutFor is registerLayout for a view whose number the register knows as its group's, or, where
// there are groups of groups, as the epoch that beats tell of.
func layoutFor(v *view.ClusterView) publish.RegisterLayout {
	l := registerLayout
	if v.Top.Level > 0 {
		l.Committed = uint32(unsafe.Offsetof(control.Register{}.Epoch))
		l.Digest = uint32(unsafe.Offsetof(control.Register{}.EpochDigest))
	}
	return l
}

// registerLayout tells readers of the mapped view where a register keeps its lease.
var registerLayout = publish.RegisterLayout{
	Version:    uint32(unsafe.Offsetof(control.Register{}.Version)),
	State:      uint32(unsafe.Offsetof(control.Register{}.State)),
	Instance:   uint32(unsafe.Offsetof(control.Register{}.Instance)),
	Committed:  uint32(unsafe.Offsetof(control.Register{}.Committed) + unsafe.Offsetof(control.Commit{}.Seq)),
	Digest:     uint32(unsafe.Offsetof(control.Register{}.Committed) + unsafe.Offsetof(control.Commit{}.Digest)),
	BeatAt:     uint32(unsafe.Offsetof(control.Register{}.BeatAt)),
	LeaseUntil: uint32(unsafe.Offsetof(control.Register{}.LeaseUntil)),
	UpperUntil: uint32(unsafe.Offsetof(control.Register{}.UpperUntil)),
	Member:     uint32(control.RegisterMember),
}

// registerPage reads the register from any goroutine, as it is at that moment: in a healthy
// group the loop sleeps while the kernel extends the lease. It is never unmapped, for nobody
// knows which request still reads it.
type registerPage struct{ mem []byte }

func openRegister(p dataplane.Pages) (*registerPage, error) {
	if want := int(unsafe.Sizeof(control.Register{})); p.RegisterSize < want {
		return nil, fmt.Errorf("map the register: %d bytes, expected %d", p.RegisterSize, want)
	}
	mem, err := unix.Mmap(p.Register, 0, p.RegisterSize, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the register: %w", err)
	}
	return &registerPage{mem}, nil
}

// readerPages are the plane's pages as anybody may be given them.
func readerPages(p dataplane.Pages) publish.Pages {
	return publish.Pages{View: p.View, ViewSize: len(p.ViewPage), Register: p.Register, RegisterSize: p.RegisterSize}
}

// readTries bounds the wait for a writer that was stopped half way; it writes for less
// than a microsecond.
const readTries = 10000

// read copies the register, all of one moment; when that cannot be had, a vacant one, whose
// lease is over.
func (p *registerPage) read() (r control.Register) {
	const words = unsafe.Sizeof(r) / 8
	from := (*[words]uint64)(unsafe.Pointer(&p.mem[0]))
	to := (*[words]uint64)(unsafe.Pointer(&r))
	version := (*uint32)(unsafe.Pointer(&p.mem[registerLayout.Version]))
	for range readTries {
		before := atomic.LoadUint32(version)
		for i := range from {
			to[i] = atomic.LoadUint64(&from[i])
		}
		if before%2 == 0 && atomic.LoadUint32(version) == before {
			return r
		}
	}
	return control.Register{}
}
