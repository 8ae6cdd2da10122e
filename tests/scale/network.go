package scale

import (
	"encoding/json"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/world"
)

// batch is a request frame for many slots, or an indirect request for one slot, together with the replies. All frames
// have the same latency, so the requests form one event and the replies another. One event per frame, as in package
// sim, would dominate the cost of a large cluster.
type batch struct {
	from    *host
	via     *host // via is the host that relays the request and its reply, or nil.
	frame   rules.Frame
	to      rules.Bitmap
	routes  *[rules.Slots]*host
	replies []rules.Frame
}

// latency returns the one-way transit time of the batch's frames.
func (b *batch) latency() time.Duration {
	if b.via != nil {
		return 2 * frameLatency
	}
	return frameLatency
}

// transmit schedules the arrival of a batch.
func (w *World) transmit(b *batch, what uint8) {
	w.Push(world.Event{At: w.Now + b.latency(), Kind: what, Arg: w.sent.Put(b)})
}

// newBatch returns an empty batch.
func (w *World) newBatch() *batch {
	if n := len(w.batches); n > 0 {
		b := w.batches[n-1]
		w.batches = w.batches[:n-1]
		*b = batch{replies: b.replies[:0]}
		return b
	}
	return new(batch)
}

// freeBatch returns a batch to the pool.
func (w *World) freeBatch(b *batch) { w.batches = append(w.batches, b) }

// SendFrame implements world.Host. An indirect request has only one destination, f.To.
func (h *host) SendFrame(f rules.Frame, to rules.Bitmap) {
	if f.Kind == rules.KindHeartbeat && f.To == rules.ToAll {
		to = h.w.heartbeatReceivers
	}
	b := h.w.newBatch()
	b.from, b.frame, b.to, b.routes = h, f, to, h.lead.routes[f.Level]
	if f.Flags&rules.FlagRelay != 0 {
		b.to = rules.Of(f.To)
		if b.via = b.routes[f.Via]; b.via == nil || to.Empty() {
			h.w.freeBatch(b)
			return
		}
	}
	h.w.transmit(b, eventRequests)
}

// scheduleHeartbeat schedules the next heartbeat of a level.
func (h *host) scheduleHeartbeat(level uint8) {
	l := h.lead
	if l == nil || l.tallies[level] == nil {
		return
	}
	l.heartbeatTokens[level]++
	if due := l.tallies[level].Due(); due != rules.MaxTime && h.up {
		h.scheduleEvent(h.until(due), eventHeartbeat, rules.LeaderAt(level), l.heartbeatTokens[level])
	}
}

func (h *host) Heartbeat(level uint8) {
	if h.up && h.lead != nil && h.lead.tallies[level] != nil && (level > 0 || !h.group.tryIdle(h)) {
		world.Heartbeat(h, level, true)
		h.scheduleHeartbeat(level)
	}
}

// deliverRequests delivers the requests of a batch and sends the replies.
func (w *World) deliverRequests(b *batch) {
	for slot := range b.to.All() {
		to := b.routes[slot]
		if to == nil {
			continue
		}
		f := b.frame
		f.To = slot
		if !b.arrives(&f, b.from, to) {
			continue
		}
		p := rules.PlaceOf(f.Level, slot)
		if p > 0 && to.above == nil {
			continue
		}
		if p == 0 {
			to.group.wake()
		}
		r := to.at(p)
		if to.stepAt == 0 { // The skipped housekeeping step would have refreshed this timestamp.
			r.DaemonAt = to.Clock()
		}
		_, o := to.Kernel(f.Level).Serve(to.Clock(), &f)
		to.Served(f.Level, false)
		to.Wake()
		if p == 0 && o.Wake != 0 {
			to.group.noteActivity()
		}
		if !o.Reply {
			continue
		}
		if b.arrives(&f, to, b.from) {
			b.replies = append(b.replies, f)
		}
	}
	if len(b.replies) == 0 {
		w.freeBatch(b)
		return
	}
	w.transmit(b, eventReplies)
}

// arrives meters one frame of the batch, and reports whether it reaches its destination.
func (b *batch) arrives(f *rules.Frame, from, to *host) bool {
	if b.via != nil {
		if !b.from.w.carry(from, b.via) || !b.relayed(f) {
			return false
		}
		from = b.via
	}
	return b.from.w.carry(from, to)
}

// carry meters a frame between two hosts, and reports whether the network delivers it.
func (w *World) carry(from, to *host) bool {
	if from != to {
		w.meter.frame(from, to)
	}
	return !w.lost(from, to)
}

// relayed reports whether the relaying host forwards a frame. The model never duplicates frames, so it does not keep
// the relay's history of earlier rounds.
func (b *batch) relayed(f *rules.Frame) bool {
	w, p := b.from.w, rules.PlaceOf(f.Level, f.Via)
	if p > 0 && b.via.above == nil {
		return false
	}
	if f.From == b.frame.From {
		w.relays[f.From] = rules.Relay{}
	}
	r := b.via.at(p)
	return r.Passes(f) && r.PassOn(&w.relays, f).PassOn
}

// deliverReplies delivers the replies of a batch.
func (w *World) deliverReplies(b *batch) {
	h := b.from
	for i := range b.replies {
		f := &b.replies[i]
		if !h.up || h.lead == nil || h.lead.tallies[f.Level] == nil {
			return
		}
		h.Kernel(f.Level).Serve(h.Clock(), f)
		h.Wake()
	}
}

// heartbeatTimes returns the times at which the registers of a level last accepted a heartbeat.
func (h *host) heartbeatTimes(level uint8) [2]rules.Time {
	return [2]rules.Time{h.at(rules.LeaderAt(level)).HeartbeatAt, h.at(rules.SeatAt(level)).HeartbeatAt}
}

// watchNewHeartbeats arms the silence timers of the registers that have accepted a heartbeat since before.
func (h *host) watchNewHeartbeats(level uint8, before [2]rules.Time) {
	for p, after := rules.LeaderAt(level), h.heartbeatTimes(level); p <= rules.SeatAt(level); p++ {
		if i := p - rules.LeaderAt(level); after[i] != before[i] && after[i] != 0 {
			h.watchLeader(p, h.at(p).SilentAfter())
		}
	}
}

// ProbeTCP sends a TCP probe, which the target's kernel answers.
func (h *host) ProbeTCP(rpc string) {
	to := h.w.resolve(rpc)
	if !to.up || to.firewalled || h.w.lost(h, to) || h.w.lost(to, h) {
		return
	}
	h.w.After(2*frameLatency, func() {
		if h.up {
			h.answers = append(h.answers, rpc)
			h.stepSoon()
		}
	})
}

// newMessage measures a message for the RPC model.
func (w *World) newMessage(m *protocol.Message) *message {
	sent := &message{Message: *m, size: w.size(m)}
	switch {
	case sent.size < largeMessage:
	case m.GroupState != nil:
		sent.payload = string(m.GroupState.Body)
	case m.Roster != nil:
		sent.payload = m.Roster
	}
	return sent
}

// size returns the length of a message as JSON. The sizes of rosters and group states are cached.
func (w *World) size(m *protocol.Message) int {
	bare := *m
	bare.Roster, bare.GroupState = nil, nil
	body, err := json.Marshal(&bare)
	if err != nil {
		w.fail("%v", err)
	}
	n := len(body)
	if m.Roster != nil {
		n += len(`,"roster":`) + w.meter.rosterSize(m.Roster)
	}
	if m.GroupState != nil {
		c := *m.GroupState
		c.Body = nil
		body, _ := json.Marshal(&c)
		n += len(`,"content":`) + len(body) + (w.contents.size(m.GroupState.Body)+m.GroupState.Table)*4/3
	}
	return n
}
