package scale

import (
	"time"

	"rollcall/control"
	"rollcall/view"
)

// The simulator can put an idle daemon away, which saves memory and most of the steps that an epoch costs. The host
// then consists of its registers, its rosters and the view that it shows. A daemon is put away if its group is idle, it
// has no role above level 0 and it has nothing to do. Any event that needs the daemon calls it back, and it continues
// as after a restart. It only forgets which nodes it saw removed.
//
// Not called back for: a view of its group, which it would only note, and a message with an epoch
// that follows the one it shows, which its host shows from when the daemon would have.

// putAway does so if it may.
func (h *host) putAway() {
	if h.w.PutAway && h.lead == nil && h.record == nil && h.view != nil && h.view.Epoch() >= h.reg.Epoch {
		h.daemon = nil
	}
}

// callBack has the daemon go on. Its first step reads what it knew.
func (h *host) callBack() {
	h.start()
	if h.view == nil {
		return
	}
	m := &control.Message{Kind: control.MessageContent, Cluster: cluster, Level: h.w.Top(), Instance: h.view.Instance, From: h.peer}
	m.Content = &control.Content{Seq: h.view.Epoch(), Parts: 1, Root: h.view.Leader, Body: h.w.contents.known(h.view.Instance, h.view.Top)}
	h.inbox = append([]*control.Message{m}, h.inbox...)
}

// catchUp calls those daemons back whose hosts show an earlier epoch than beats tell: their housekeeping
// would have found out.
func (g *group) catchUp() {
	for i := range g.hosts {
		if h := &g.hosts[i]; h.up && h.daemon == nil && h.view != nil && h.view.Epoch() < g.leader.reg.Epoch {
			h.poke()
		}
	}
}

// telling is one message to all those daemons of a group that are put away.
type telling struct {
	from  *host
	at    time.Duration
	m     *control.Message
	size  int
	to    []*host
	base  *view.Group       // what most of them show …
	shown *view.ClusterView // … and will
}

// tell sends a message with an epoch to a daemon that is put away, and reports whether it did.
func (h *host) tell(to *host, m *control.Message) bool {
	w := h.w
	if to.daemon != nil || !to.up || m.Kind != control.MessageContent || m.Level != w.Top() || h.lossIn+h.lossOut+to.lossIn+to.lossOut > 0 {
		return false
	}
	t := w.telling
	if t == nil || t.from != h || t.at != w.Now || &t.m.Content.Body[0] != &m.Content.Body[0] {
		t = &telling{from: h, at: w.Now, m: m, size: w.size(m)}
		w.telling = t
		w.After(messageTake+wakeTakes, func() { w.told(t) })
	}
	w.meter.message(h, to, t.size, m.Kind)
	t.to = append(t.to, to)
	return true
}

// told has the messages arrive.
func (w *World) told(t *telling) {
	d, err := w.contents.Unpack(t.m.Content.Body)
	for _, h := range t.to {
		if !h.up || h.daemon == nil && err == nil && h.shows(t, d) {
			continue
		}
		h.inbox = append(h.inbox, t.m)
		h.poke()
	}
}

// shows has the host show the epoch that d leads to, as its daemon would, and reports whether it
// need not be called back.
func (h *host) shows(t *telling, d *view.Delta) bool {
	old := h.view.Top
	switch {
	case old.Digest == d.Digest:
		return true
	case old.Digest != d.Base:
		return false
	case old != t.base:
		g, err := h.w.contents.Apply(d, old)
		if err != nil {
			return false
		}
		t.base = old
		t.shown = &view.ClusterView{Cluster: cluster, Instance: d.Instance, Leader: t.m.Content.Root, Top: g}
	}
	if !h.in(t.shown) {
		return false
	}
	h.w.watch.installed(h, t.shown)
	h.view = t.shown
	return true
}

// in reports whether the host is in a view.
func (h *host) in(v *view.ClusterView) bool {
	g := v.Group(h.group.number)
	if g == nil {
		return false
	}
	m := g.Member(h.reg.Slot)
	return m != nil && m.Incarnation == h.reg.Incarnation
}
