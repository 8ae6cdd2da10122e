package snapshot

import (
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

// GoneMax is the maximum number of departed nodes that are reported.
const GoneMax = 1 << 16

// View is an installed view, with the times at which its nodes joined and left. It is immutable once installed.
//
// The state is kept per group, so installing a view takes time in proportion to the groups that changed. Flat, Since
// and Gone build lists of the whole cluster on each call, and are not meant for the daemon's loop.
type View struct {
	Cluster *view.ClusterView // nil in a view that Recorded returned
	At      time.Time         // when this node installed the view
	MonoNS  uint64            // the same moment on CLOCK_MONOTONIC

	header *view.View // without members; nil in the zero View, which stands for no view
	groups histories
}

// NewView starts a View that is installed now. After completes it.
func NewView(v *view.ClusterView) *View {
	return &View{Cluster: v, At: time.Now(), header: v.Header()}
}

// Recorded returns the view that another daemon reported or saved. Since must contain one time for each member.
func Recorded(flat *view.View, since []Moment, gone []Departed) *View {
	header := *flat
	header.Members = nil
	return &View{header: &header, groups: splitByGroup(flat.Members, since, gone)}
}

// After records which nodes joined and left since the previous view, and returns in. If before is nil, the times at
// which the members joined are unknown.
func (sv *View) After(before *View) *View {
	// Reading the clock is a system call, so it is deferred until the view has been published.
	sv.MonoNS = Monotonic() - uint64(time.Since(sv.At))
	var previous histories
	var joinedAt Moment
	if before != nil {
		previous, joinedAt = before.groups, MomentOf(sv.At)
	}
	if v := sv.Cluster; before != nil && before.header.Instance == v.Instance {
		// Only the leader has changed.
		if previous := before.Cluster; previous != nil && previous.Epoch() == v.Epoch() && previous.Hash() == v.Hash() {
			sv.At, sv.MonoNS = before.At, before.MonoNS
		}
	}
	sv.groups = previous.advance(sv.Cluster, joinedAt, sv.At)
	return sv
}

// WithHistory returns a copy of the view in which Since and Gone return the given lists.
func (sv *View) WithHistory(since []Moment, gone []Departed) *View {
	next := *sv
	next.groups = splitByGroup(sv.Flat().Members, since, gone)
	for _, g := range next.groups {
		old := sv.groups.find(g.number)
		g.digest, g.members = old.digest, old.members
	}
	return &next
}

// Of returns the part of the view that concerns one group.
func (sv *View) Of(group uint16) *View {
	part := *sv
	part.groups = histories{sv.groups.find(group)}
	return &part
}

// Len returns the number of members.
func (sv *View) Len() (n int) {
	for _, g := range sv.groups {
		n += len(g.members)
	}
	return n
}

// Flat returns the view as one list of members, or nil for the zero View.
func (sv *View) Flat() *view.View {
	if sv.header == nil {
		return nil
	}
	flat := *sv.header
	flat.Members = make([]view.Identity, 0, sv.Len())
	for _, g := range sv.groups {
		flat.Members = append(flat.Members, g.members...)
	}
	return &flat
}

// Since returns the time at which each member of Flat joined, or 0 if that time is unknown.
func (sv *View) Since() []Moment {
	since := make([]Moment, 0, sv.Len())
	for _, g := range sv.groups {
		since = append(since, g.since...)
	}
	return since
}

// HasUnknownJoinTimes reports whether the time at which a member joined is unknown for any member.
func (sv *View) HasUnknownJoinTimes() bool {
	return slices.ContainsFunc(sv.groups, func(g *groupHistory) bool { return slices.Contains(g.since, 0) })
}

// Gone returns the GoneMax most recent departures of nodes that have not returned, the oldest first.
func (sv *View) Gone() (gone []Departed) {
	for _, g := range sv.groups {
		gone = append(gone, g.gone...)
	}
	slices.SortStableFunc(gone, func(a, b Departed) int { return a.At.Compare(b.At) })
	return gone[max(0, len(gone)-GoneMax):]
}

// JoinedAt returns the time at which m joined, and whether m is a member. The receiver may be nil.
func (sv *View) JoinedAt(m view.Identity) (at Moment, found bool) {
	if sv == nil {
		return 0, false
	}
	return sv.groups.find(m.Group).joinedAt(m)
}

// Departed is a former member that has not returned, with the identity that it had.
type Departed struct {
	view.Identity
	At    time.Time
	Whole bool // whether its whole group left the view and has not returned
	Left  bool // whether it is known to have left gracefully
	// Presumed is nil if a daemon saw the view that removed the node.
	Presumed *Presumption
}

// MayReturn reports whether the node is awaited, or its whole group left the view less than reformTime ago. The group
// may have failed, lost its quorum or been partitioned, so the node may still be running.
func (d *Departed) MayReturn(reformTime time.Duration) bool {
	return d.IsAwaited() || (d.Whole && time.Since(d.At) < reformTime)
}

// WithLeavers returns the view with the given departures marked as graceful. It returns sv if that changes nothing.
func (sv *View) WithLeavers(leavers []protocol.Leaver) *View {
	next := sv
	for _, leaver := range leavers {
		g := *next.groups.find(leaver.Group)
		i := slices.IndexFunc(g.gone, func(m Departed) bool { return !m.Left && protocol.LeaverOf(m.Identity) == leaver })
		if i < 0 {
			continue
		}
		if next == sv {
			next = new(*sv)
			next.groups = slices.Clone(sv.groups)
		}
		g.gone = slices.Clone(g.gone) // Earlier views share the array.
		g.gone[i].Left = true
		next.groups.put(&g)
	}
	return next
}

// DeadGroups returns the groups that left the view as a whole and were not re-formed within reformTime.
func (sv *View) DeadGroups(reformTime time.Duration) map[uint16]bool {
	groups := map[uint16]bool{}
	for _, g := range sv.groups {
		if len(g.members) == 0 && slices.ContainsFunc(g.gone, func(m Departed) bool { return m.Whole && !m.MayReturn(reformTime) }) {
			groups[g.number] = true
		}
	}
	return groups
}

// MayReturn reports whether a group is in the view, or left it as a whole less than reformTime ago.
func (sv *View) MayReturn(group uint16, reformTime time.Duration) bool {
	return sv == nil || sv.Cluster.Group(group) != nil || slices.ContainsFunc(sv.groups.find(group).gone, func(m Departed) bool {
		return m.MayReturn(reformTime)
	})
}

// ReformTime returns an upper bound on the time that the survivors of a group need to re-form it after losing their
// quorum. They consider their leader silent after 2(k+1) intervals, where k is the number of rounds that a node may
// miss, and then retry with a growing backoff.
func ReformTime(r *rules.Register) time.Duration { return 2*r.Calm() + 10*time.Second }

// ChangesSince returns the difference from the previous daemon's last view. It returns nil if that view is unknown,
// belongs to another instance or is not older.
func (sv *View) ChangesSince(earlier *View) *publish.DiffDocument {
	if earlier == nil || earlier.header.Instance != sv.header.Instance || earlier.header.Epoch >= sv.header.Epoch {
		return nil
	}
	d := publish.NewDiff(earlier.Flat(), sv.Flat())
	return &d
}

// MergeHistory returns a copy of the view with the join times that only other knows, and with each node's newest
// departure.
func (sv *View) MergeHistory(other *View) *View {
	if other == nil || other.header.Instance != sv.header.Instance {
		return sv
	}
	since, gone := sv.Since(), sv.Gone()
	isMember, index := map[string]bool{}, map[string]int{}
	for i, m := range sv.Flat().Members {
		isMember[m.Name] = true
		if joined, found := other.JoinedAt(m); found && since[i] == 0 {
			since[i] = joined
		}
	}
	for i, m := range gone {
		index[m.Name] = i
	}
	for _, m := range other.Gone() {
		if i, isKnown := index[m.Name]; isKnown {
			gone[i] = mergeDepartures(gone[i], m)
		} else if !isMember[m.Name] {
			gone = append(gone, m)
		}
	}
	slices.SortStableFunc(gone, func(a, b Departed) int { return a.At.Compare(b.At) })
	return sv.WithHistory(since, gone)
}

// Leaves returns the level 0 groups of a cluster view.
func Leaves(top *view.Group) []*view.Group {
	if top.Level == 0 {
		return []*view.Group{top}
	}
	return top.Below
}

// Monotonic reads CLOCK_MONOTONIC in nanoseconds. It uses a raw system call, because a regular one would wake the Go
// runtime's monitor thread just when the daemon is about to publish a view.
func Monotonic() uint64 {
	var ts unix.Timespec
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		return 0 // This cannot fail on Linux.
	}
	return uint64(ts.Nano())
}
