package daemon

import (
	"fmt"
	"unsafe"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/readers"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// viewPublisher distributes committed views in two stages. publish writes a view to shared memory immediately, and
// install later passes it to the history, the hooks and systemd.
type viewPublisher struct {
	log       zerolog.Logger
	state     *snapshot.State
	publisher *publish.Publisher
	watchers  *readers.Waker
	hooks     *hooks.Hooks
	notifier  *notifier
	records   *history.Records
	expected  expectations
	unlisted  rules.Bitmap      // the group numbers that the configuration lacks
	published []publishedView   // the views that are published but not installed yet, in order
	last      *view.ClusterView // the view that was published last
	summary   string            // a one-line description of the last installed view
}

// publishedView is a view between the two stages.
type publishedView struct {
	*snapshot.View
	err        error
	topMembers history.TopMembers // the members of the top level when the view was published
}

// publish writes a view to shared memory. placed holds the current members of the top level.
func (p *viewPublisher) publish(v *view.ClusterView, placed history.TopMembers) {
	next := publishedView{View: snapshot.NewView(v), topMembers: placed}
	next.err = p.publisher.PublishCluster(v, layoutFor(v))
	p.published, p.last = append(p.published, next), v
}

// withdraw removes the view of a cluster that the node has given up. The next cluster may use the same numbers, so its
// leases would otherwise make that view look valid.
func (p *viewPublisher) withdraw() {
	p.state.Withdrawn.Store(p.last)
	_ = p.publisher.Publish(nil, 0, registerLayout) // Readers see no view even if this fails.
}

func (p *viewPublisher) noteLeavers(leavers []protocol.Leaver) { p.records.NoteLeavers(leavers) }

func (p *viewPublisher) install(v *view.ClusterView) {
	next := p.published[0]
	p.published = p.published[1:]
	if next.err != nil {
		p.log.Error().Err(next.err).Msg("failed to publish the view in shared memory; readers see no view; " +
			"if the cluster has grown, copy the current configuration to this node and restart its daemon")
	}
	if missed := p.records.InstallView(next.View, next.topMembers); len(missed) > 0 {
		p.hooks.Missed(missed)
	}
	p.summary = fmt.Sprintf("epoch %d of instance %d: %d of %d nodes, leader %s",
		v.Epoch(), v.Instance, next.Len(), p.state.Config.Size(), v.Leader)
	p.notifier.setStatus(p.summary)
	p.state.ConfigProblem.Set(unlistedWarning(p.unlisted, v))
	p.hooks.View(v)
	p.state.Raise()
}

func (p *viewPublisher) reportValidity(valid bool) {
	if valid {
		p.log.Info().Msg("the view is valid")
		p.notifier.setStatus(p.summary)
	} else {
		p.refresh() // The lease may have expired while the host was suspended.
		p.notifier.setStatus("not valid: " + p.summary)
		p.log.WithLevel(warningIf(!p.expected.explainsLostView())).Msg("the view is no longer valid: no leader with a quorum is extending its lease")
	}
	p.watchers.Wake()
	p.hooks.Valid(valid)
	p.state.Raise()
}

func (p *viewPublisher) refresh() {
	if err := p.publisher.Refresh(); err != nil {
		p.log.Error().Err(err).Msg("failed to refresh the shared view; readers may trust it for too long after a suspend")
	}
}

// layoutFor returns the registerLayout with which readers validate v. With one group they compare v with the group's
// committed view. With several groups they compare it with the epoch that heartbeats announce.
func layoutFor(v *view.ClusterView) publish.RegisterLayout {
	l := registerLayout
	if v.Top.Level > 0 {
		l.Committed = uint32(unsafe.Offsetof(rules.Register{}.Epoch))
		l.Digest = uint32(unsafe.Offsetof(rules.Register{}.EpochDigest))
	}
	return l
}

// registerLayout gives readers of the shared view the offsets of the register's lease fields.
var registerLayout = publish.RegisterLayout{
	Version:    uint32(unsafe.Offsetof(rules.Register{}.Version)),
	State:      uint32(unsafe.Offsetof(rules.Register{}.State)),
	Instance:   uint32(unsafe.Offsetof(rules.Register{}.Instance)),
	Committed:  uint32(unsafe.Offsetof(rules.Register{}.Committed) + unsafe.Offsetof(rules.Commit{}.Seq)),
	Digest:     uint32(unsafe.Offsetof(rules.Register{}.Committed) + unsafe.Offsetof(rules.Commit{}.Digest)),
	BeatAt:     uint32(unsafe.Offsetof(rules.Register{}.HeartbeatAt)),
	LeaseUntil: uint32(unsafe.Offsetof(rules.Register{}.LeaseUntil)),
	UpperUntil: uint32(unsafe.Offsetof(rules.Register{}.UpperUntil)),
	Member:     uint32(rules.RegisterMember),
}

// registerPage is a read-only mapping of the register. It lets any goroutine read the current lease, which the kernel
// extends while the loop sleeps. It is never unmapped, because a request might still be reading it.
type registerPage struct{ mem []byte }

func openRegister(p plane.Pages) (*registerPage, error) {
	if want := int(unsafe.Sizeof(rules.Register{})); p.RegisterSize < want {
		return nil, fmt.Errorf("map the register: %d bytes, expected %d", p.RegisterSize, want)
	}
	mem, err := unix.Mmap(p.Register, 0, p.RegisterSize, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the register: %w", err)
	}
	return &registerPage{mem}, nil
}

// readerPages returns the data plane's pages that unprivileged readers may map, and the settings that they receive.
func readerPages(p plane.Pages, cfg *config.Config) publish.Pages {
	return publish.Pages{
		View: p.View, ViewSize: len(p.ViewPage), Register: p.Register, RegisterSize: p.RegisterSize,
		Node: cfg.Node, GracePeriod: cfg.GracePeriod,
	}
}

// read returns a consistent copy of the register.
func (p *registerPage) read() (r rules.Register) {
	plane.ReadRegister(&r, (*rules.Register)(unsafe.Pointer(&p.mem[0])))
	return r
}
