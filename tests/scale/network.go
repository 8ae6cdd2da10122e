package scale

import (
	"encoding/json"
	"time"

	"rollcall/control"
	"rollcall/tests/world"
)

// batch is one ask to many slots, or to one through another, and what came back. Frames take equally
// long, so that all of them are one event, and their answers another: one for each frame, as in package sim, would be
// most of what a large cluster costs.
type batch struct {
	from    *host
	via     *host // passes ask and answers on; nil: nobody does
	frame   control.Frame
	to      control.Bitmap
	routes  *[control.Slots]*host
	answers []control.Frame
}

// takes is how long its frames are under way, there or back.
func (b *batch) takes() time.Duration {
	if b.via != nil {
		return 2 * frameTakes
	}
	return frameTakes
}

// under has the frames of a batch be under way.
func (w *World) under(b *batch, what uint8) {
	w.Push(world.Event{At: w.Now + b.takes(), Kind: what, Arg: w.sent.Put(b)})
}

// batch is an empty one.
func (w *World) batch() *batch {
	if n := len(w.batches); n > 0 {
		b := w.batches[n-1]
		w.batches = w.batches[:n-1]
		*b = batch{answers: b.answers[:0]}
		return b
	}
	return new(batch)
}

// done has a batch be used again.
func (w *World) done(b *batch) { w.batches = append(w.batches, b) }

// An ask that another is to pass on is for its To alone.
func (h *host) SendFrame(f control.Frame, to control.Bitmap) {
	if f.Kind == control.KindBeat && f.To == control.ToAll {
		to = h.w.hear
	}
	b := h.w.batch()
	b.from, b.frame, b.to, b.routes = h, f, to, h.lead.routes[f.Level]
	if f.Flags&control.FlagRelay != 0 {
		b.to = control.Of(f.To)
		if b.via = b.routes[f.Via]; b.via == nil || to.Empty() {
			h.w.done(b)
			return
		}
	}
	h.w.under(b, eventAsk)
}

// pace schedules the next beat of a level.
func (h *host) pace(level uint8) {
	l := h.lead
	if l == nil || l.tallies[level] == nil {
		return
	}
	l.pacing[level]++
	if due := l.tallies[level].Due(); due != control.MaxTime && h.up {
		h.later(h.until(due), eventBeat, control.LeaderAt(level), l.pacing[level])
	}
}

func (h *host) Beat(level uint8) {
	if h.up && h.lead != nil && h.lead.tallies[level] != nil && (level > 0 || !h.group.rest(h)) {
		world.Beat(h, level, true)
		h.pace(level)
	}
}

// ask has a batch arrive.
func (w *World) ask(b *batch) {
	for slot := b.to.First(); slot < control.Slots; slot = b.to.Next(slot + 1) {
		to := b.routes[slot]
		if to == nil {
			continue
		}
		f := b.frame
		f.To = slot
		if !b.arrives(&f, b.from, to) {
			continue
		}
		p := control.PlaceOf(f.Level, slot)
		if p > 0 && to.above == nil {
			continue
		}
		if p == 0 {
			to.group.wake()
		}
		r := to.at(p)
		if to.stepAt == 0 { // its housekeeping would have
			r.AgentAt = to.Clock()
		}
		_, o := to.Kernel(f.Level).Serve(to.Clock(), &f)
		to.Served(f.Level, false)
		to.Wake()
		if p == 0 && o.Wake != 0 {
			to.group.news()
		}
		if !o.Reply {
			continue
		}
		if b.arrives(&f, to, b.from) {
			b.answers = append(b.answers, f)
		}
	}
	if len(b.answers) == 0 {
		w.done(b)
		return
	}
	w.under(b, eventAnswers)
}

// arrives puts a frame of the batch on the meter, and reports whether it gets to where it should.
func (b *batch) arrives(f *control.Frame, from, to *host) bool {
	if b.via != nil {
		if !b.from.w.carried(from, b.via) || !b.passedOn(f) {
			return false
		}
		from = b.via
	}
	return b.from.w.carried(from, to)
}

// carried reports whether the network brings a frame from one host to another.
func (w *World) carried(from, to *host) bool {
	if from != to {
		w.meter.frame(from, to)
	}
	return !w.lost(from, to)
}

// passedOn reports whether the host between passes a frame on. As no frame comes twice, what it
// remembers of earlier rounds is not kept.
func (b *batch) passedOn(f *control.Frame) bool {
	w, p := b.from.w, control.PlaceOf(f.Level, f.Via)
	if p > 0 && b.via.above == nil {
		return false
	}
	if f.From == b.frame.From {
		w.relays[f.From] = control.Relay{}
	}
	r := b.via.at(p)
	return r.Passes(f) && r.PassOn(&w.relays, f).PassOn
}

// answers has those to a batch arrive.
func (w *World) answers(b *batch) {
	h := b.from
	for i := range b.answers {
		f := &b.answers[i]
		if !h.up || h.lead == nil || h.lead.tallies[f.Level] == nil {
			return
		}
		h.Kernel(f.Level).Serve(h.Clock(), f)
		h.Wake()
	}
}

// beaten is when the registers of a level took their last beats.
func (h *host) beaten(level uint8) [2]control.Time {
	return [2]control.Time{h.at(control.LeaderAt(level)).BeatAt, h.at(control.SeatAt(level)).BeatAt}
}

// took follows registers that may have taken a beat.
func (h *host) took(level uint8, was [2]control.Time) {
	for p, is := control.LeaderAt(level), h.beaten(level); p <= control.SeatAt(level); p++ {
		if i := p - control.LeaderAt(level); is[i] != was[i] && is[i] != 0 {
			h.watchLeader(p, h.at(p).SilentAfter())
		}
	}
}

// Ring has the kernel of a host answer.
func (h *host) ProbeTCP(rpc string) {
	to := h.w.resolve(rpc)
	if !to.up || to.firewalled || h.w.lost(h, to) || h.w.lost(to, h) {
		return
	}
	h.w.After(2*frameTakes, func() {
		if h.up {
			h.answers = append(h.answers, rpc)
			h.poke()
		}
	})
}

// newMessage measures a message for the RPC model.
func (w *World) newMessage(m *control.Message) *message {
	sent := &message{Message: *m, size: w.size(m)}
	switch {
	case sent.size < largeMessage:
	case m.Content != nil:
		sent.payload = string(m.Content.Body)
	case m.Roster != nil:
		sent.payload = m.Roster
	}
	return sent
}

// size is what a message weighs as JSON. Rosters and contents are weighed once.
func (w *World) size(m *control.Message) int {
	bare := *m
	bare.Roster, bare.Content = nil, nil
	body, err := json.Marshal(&bare)
	if err != nil {
		w.fail("%v", err)
	}
	n := len(body)
	if m.Roster != nil {
		n += len(`,"roster":`) + w.meter.rosterSize(m.Roster)
	}
	if m.Content != nil {
		c := *m.Content
		c.Body = nil
		body, _ := json.Marshal(&c)
		n += len(`,"content":`) + len(body) + (w.contents.size(m.Content.Body)+m.Content.Table)*4/3
	}
	return n
}
