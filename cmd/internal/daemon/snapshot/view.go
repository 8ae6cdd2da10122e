package snapshot

import (
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// GoneMax is how many nodes are remembered to be gone.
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
func (in *View) After(before *View) *View {
	in.MonoNS = Monotonic() - uint64(time.Since(in.At)) // not before the view is published: it is a system call
	var previous histories
	var joinedAt Moment
	if before != nil {
		joinedAt = MomentOf(in.At)
	}
	if v := in.Cluster; before != nil && before.header.Instance == v.Instance {
		previous = before.groups
		if was := before.Cluster; was != nil && was.Epoch() == v.Epoch() && was.Hash() == v.Hash() { // it has another leader
			in.At, in.MonoNS = before.At, before.MonoNS
		}
	}
	in.groups = previous.advance(in.Cluster, joinedAt, in.At)
	return in
}

// WithHistory returns a copy of the view in which Since and Gone return the given lists.
func (in *View) WithHistory(since []Moment, gone []Departed) *View {
	next := *in
	next.groups = splitByGroup(in.Flat().Members, since, gone)
	for _, g := range next.groups {
		old := in.groups.find(g.number)
		g.digest, g.members = old.digest, old.members
	}
	return &next
}

// Of returns the part of the view that concerns one group.
func (in *View) Of(group uint16) *View {
	part := *in
	part.groups = histories{in.groups.find(group)}
	return &part
}

// Len returns the number of members.
func (in *View) Len() (n int) {
	for _, g := range in.groups {
		n += len(g.members)
	}
	return n
}

// Flat returns the view as one list of members, or nil for the zero View.
func (in *View) Flat() *view.View {
	if in.header == nil {
		return nil
	}
	flat := *in.header
	flat.Members = make([]view.Identity, 0, in.Len())
	for _, g := range in.groups {
		flat.Members = append(flat.Members, g.members...)
	}
	return &flat
}

// Since returns the time at which each member of Flat joined, or 0 if that time is unknown.
func (in *View) Since() []Moment {
	since := make([]Moment, 0, in.Len())
	for _, g := range in.groups {
		since = append(since, g.since...)
	}
	return since
}

// LacksSince reports whether the time at which a member joined is unknown for any member.
func (in *View) LacksSince() bool {
	return slices.ContainsFunc(in.groups, func(g *groupHistory) bool { return slices.Contains(g.since, 0) })
}

// Gone returns the GoneMax most recent departures of nodes that have not returned, the oldest first.
func (in *View) Gone() (gone []Departed) {
	for _, g := range in.groups {
		gone = append(gone, g.gone...)
	}
	slices.SortStableFunc(gone, func(a, b Departed) int { return a.At.Compare(b.At) })
	return gone[max(0, len(gone)-GoneMax):]
}

// Came is when a member came into the view, if it is there.
func (in *View) Came(m view.Identity) (at Moment, there bool) {
	if in == nil {
		return 0, false
	}
	return in.groups.find(m.Group).came(m)
}

// Departed is a node that was in an earlier view and is in none since, as it was then.
type Departed struct {
	view.Identity
	At    time.Time
	Whole bool // with all of its group, which is not back
	Left  bool // in good order, as another daemon said
}

// State is what is known of it. A group that left as a whole lost its leader, be it that all are dead, that
// those left have no quorum, or that it is cut off: how its nodes fare nobody knows until they are
// formed anew, or do not come to be.
func (m *Departed) State(formed time.Duration) view.State {
	if m.Whole && time.Since(m.At) < formed {
		return view.Unknown
	}
	return view.Gone
}

// Dead are the groups that left as a whole, and that nobody formed anew in time: nothing more is expected of them.
func (in *View) Dead(formed time.Duration) map[uint16]bool {
	groups := map[uint16]bool{}
	for _, g := range in.groups {
		if len(g.members) == 0 && slices.ContainsFunc(g.gone, func(m Departed) bool { return m.Whole && m.State(formed) == view.Gone }) {
			groups[g.number] = true
		}
	}
	return groups
}

// MayReturn reports whether a group is in the view, or left it as a whole a short while ago and may be formed anew.
func (in *View) MayReturn(group uint16, formed time.Duration) bool {
	return in == nil || in.Cluster.Group(group) != nil || slices.ContainsFunc(in.groups.find(group).gone, func(m Departed) bool {
		return m.Whole && m.State(formed) == view.Unknown
	})
}

// FormAnew is how long it takes at most, by this node's register, until those left of a group that lost its
// quorum are formed anew: they take their leader for silent after 2(k+1) intervals, and ask ever more
// seldom for who knows.
func FormAnew(r *control.Register) time.Duration { return 2*r.Calm() + 10*time.Second }

// Meanwhile is what changed since the last view of the daemon before this one; nil: nothing, or it is not known.
func (in *View) Meanwhile(earlier *View) *publish.DiffDocument {
	if earlier == nil || earlier.header.Instance != in.header.Instance || earlier.header.Epoch >= in.header.Epoch {
		return nil
	}
	d := publish.NewDiff(earlier.Flat(), in.Flat())
	return &d
}

// Learn is the same view with what another daemon knows and this one does not.
func (in *View) Learn(other *View) *View {
	if other == nil || other.header.Instance != in.header.Instance {
		return in
	}
	since, gone := in.Since(), in.Gone()
	known := map[string]bool{}
	for i, m := range in.Flat().Members {
		known[m.Name] = true
		if came, there := other.Came(m); there && since[i] == 0 {
			since[i] = came
		}
	}
	for _, m := range gone {
		known[m.Name] = true
	}
	for _, m := range other.Gone() {
		if !known[m.Name] {
			gone = append(gone, m)
		}
	}
	return in.WithHistory(since, gone)
}

// Leaves are the groups of nodes in an epoch.
func Leaves(top *view.Group) []*view.Group {
	if top.Level == 0 {
		return []*view.Group{top}
	}
	return top.Below
}

// Monotonic reads CLOCK_MONOTONIC. Go's scheduler is not told of the call: it would wake the monitor thread in each
// daemon that is about to publish a view, where many share the processors.
func Monotonic() uint64 {
	var ts unix.Timespec
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		return 0 // does not happen on Linux
	}
	return uint64(ts.Nano())
}
