package kernel

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// generator produces random frames and operations based on the model's state: inputs that a healthy group would send,
// inputs that are slightly wrong, and garbage.
type generator struct {
	*model
	rng       *rand.Rand
	now       rules.Time
	thawed    [8]rules.RegisterState
	last      []byte
	replies   uint64 // the number of heartbeat replies accepted so far
	rail      int    // the rail of the last packet
	lastLevel int    // the level and sender of the last frame
	lastFrom  uint16
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

func (g *generator) chance(percent int) bool { return g.rng.IntN(100) < percent }

// advanceTime moves the clock, occasionally backward.
func (g *generator) advanceTime() {
	switch n := g.rng.IntN(1000); {
	case n < 20: // Jump to the end of a register's election hold-off.
		r := &g.registers[g.anIndex()]
		g.now = r.HeartbeatAt.Add(r.Calm())
	case n < 970:
		g.now += rules.Time(g.rng.IntN(2_000_000))
	case n < 990:
		g.now += rules.Time(g.rng.IntN(200_000_000))
	case n < 998:
		g.now -= min(g.now, rules.Time(g.rng.IntN(5_000_000))) // No host's clock reads less than zero.
	default:
		g.now += rules.Time(g.rng.Int64N(1 << 44))
	}
}

// near returns a number close to n, usually n itself.
func (g *generator) near(n uint64) uint64 {
	switch g.rng.IntN(16) {
	case 0:
		return n - 2
	case 1:
		return n - 1
	case 2, 3:
		return n + 1
	case 4:
		return n + 2
	case 5:
		return n + uint64(g.rng.IntN(80))
	case 6:
		return pick(g.rng, 0, 1, ^uint64(0), g.rng.Uint64(), n-uint64(g.rng.IntN(80)))
	}
	return n
}

// anIndex returns the index of a register, usually at one of the two lowest levels.
func (g *generator) anIndex() int { return pick(g.rng, 0, 0, 0, 0, 2, 2, 3, 3, g.rng.IntN(8)) }

func (g *generator) aSlot() uint16 {
	return pick(g.rng, 0, 1, 2, 3, 4, 64, 130, 200, 248, 250, 255, 256, 300, rules.ToAll, uint16(g.rng.IntN(1<<16)))
}

func (g *generator) aMember() uint16 { return pick[uint16](g.rng, 0, 1, 2, 3, 64, 130, 200, 250, 255) }

func (g *generator) someMembers(and uint16) (b rules.Bitmap) {
	if g.chance(3) {
		return rules.Bitmap{g.rng.Uint64(), g.rng.Uint64(), g.rng.Uint64(), g.rng.Uint64()}
	}
	for range g.rng.IntN(5) {
		b.Set(g.aMember())
	}
	if and < rules.Slots && g.chance(95) {
		b.Set(and)
	}
	return b
}

func (g *generator) aBallot(near ...rules.Ballot) rules.Ballot {
	b := pick(g.rng, near...)
	switch g.rng.IntN(12) {
	case 0:
		b += 1 << 16
	case 1:
		b -= 1 << 16
	case 2:
		b = rules.NewBallot(uint16(g.rng.IntN(2)), uint32(g.rng.IntN(1000)), g.aMember())
	case 3:
		b = pick(g.rng, 0, b+1, rules.Ballot(g.rng.Uint64()))
	}
	if b>>60 != 0 && g.chance(95) { // A very high ballot would block all later elections.
		b = near[0]
	}
	return b
}

// aHeader returns a frame whose header addresses register i.
func (g *generator) aHeader(i int) rules.Frame {
	r := &g.registers[i]
	f := rules.Frame{
		Level: r.Level, Cluster: r.Cluster, Instance: r.Instance, Group: r.Group, From: g.aMember(), To: r.Slot,
		Key:    uint8(g.rng.IntN(wire.KeySlots)),
		Ballot: r.Promised, Round: g.near(r.HeartbeatRound), Sent: g.now - rules.Time(g.near(uint64(g.rng.IntN(3_000_000)))),
	}
	if r.State == rules.RegisterVacant {
		f.Level = uint8(i / 2)
	}
	if g.chance(10) {
		f.To = rules.ToAll
	}
	switch g.rng.IntN(60) {
	case 0:
		f.Level = uint8(g.rng.IntN(6))
	case 1:
		f.Cluster++
	case 2:
		f.Instance--
	case 3:
		f.Instance++
	case 4:
		f.Group++
	case 5:
		f.To = g.aSlot()
	case 6:
		f.From = g.aSlot()
	}
	return f
}

func (g *generator) aRequest(i int) rules.Frame {
	r, t := &g.registers[i], &g.tallies[i/2]
	f := g.aHeader(i)
	a := &f.Ask
	f.Kind = pick(g.rng, rules.KindHeartbeat, rules.KindHeartbeat, rules.KindHeartbeat, rules.KindHeartbeat, rules.KindPrepare, rules.KindProbe)
	if g.chance(5) {
		f.Kind = rules.KindHandOver
		f.From = f.Ballot.Slot()
	}
	f.Flags = pick(g.rng, 0, rules.FlagHandOver, rules.FlagAway, rules.Flags(g.rng.IntN(256)))
	*a = rules.Ask{
		Seq: g.near(r.Accepted.Seq), Committed: g.near(r.Committed.Seq), Digest: g.rng.Uint64(), Epoch: g.rng.Uint64(), EpochDigest: g.rng.Uint64(),
		Roster: pick(g.rng, r.Rosters[0], r.Rosters[0], r.Rosters[0], r.Rosters[g.rng.IntN(4)], 0, g.rng.Uint64()),
		Prior:  pick(g.rng, r.Promised, 0, r.HeartbeatBallot), IntervalUS: uint32(1000 * g.rng.IntN(20)),
		Rounds: uint16(g.rng.IntN(9)), LeaseUS: uint32(g.rng.IntN(100_000)), UpperUS: pick(g.rng, rules.NoUpper, 0, uint32(g.rng.IntN(100_000))),
		New: g.someMembers(r.Slot), Old: g.someMembers(r.Slot), Stale: g.someMembers(rules.Slots),
		Heard1: g.someMembers(r.Slot), Heard2: g.someMembers(r.Slot),
	}
	if g.chance(2) {
		a.IntervalUS, a.Rounds, a.LeaseUS = g.rng.Uint32(), uint16(g.rng.Uint32()), g.rng.Uint32()
	}
	if g.chance(40) {
		f.Ballot = g.aBallot(r.Promised, r.Promised, r.HeartbeatBallot, t.Ballot, r.Accepted.Ballot)
	}
	if f.Kind == rules.KindPrepare && g.chance(60) { // a new candidate's ballot
		f.Ballot = r.Promised + 1<<16
	}
	if f.Kind == rules.KindHeartbeat && g.chance(60) { // the leader's next round
		f.Round = r.HeartbeatRound + 1
		a.Seq = r.Accepted.Seq + uint64(g.rng.IntN(2))
		a.Committed = a.Seq - uint64(g.rng.IntN(2))
	}
	if g.chance(25) {
		g.relayThrough(i, &f, f.From)
	}
	return f
}

func (g *generator) aReply(i int) rules.Frame {
	t := &g.tallies[i/2]
	f := g.aHeader(i)
	if f.From >= rules.Slots && g.chance(90) {
		f.From = g.aMember()
	}
	m, h := &t.Members[f.From%rules.Slots], &t.Heard[f.From%rules.Slots]
	f.Kind = pick(g.rng, rules.KindReply, rules.KindReply, rules.KindReply, rules.KindPromise, rules.KindAnswer)
	if t.Preparing != 0 {
		f.Kind = pick(g.rng, rules.KindReply, rules.KindPromise, rules.KindPromise, rules.KindPromise, rules.KindAnswer)
	}
	f.Ballot = t.Ballot
	if g.chance(20) {
		f.Ballot = g.aBallot(t.Ballot, t.Outbid)
	}
	historyLen := 60 + uint64(g.rng.IntN(8)) // about the length of the 64-bit history
	f.Round = pick(g.rng, t.Round, t.Round, h.Round+1, g.near(h.Round), g.near(t.Round),
		h.Round-uint64(g.rng.IntN(70)), h.Round-historyLen, h.Round+historyLen)
	f.Sent = g.now - rules.Time(g.near(pick(g.rng, t.WindowNS, uint64(g.rng.IntN(int(t.WindowNS)+2)))))
	f.Reply = rules.Reply{
		Incarnation: m.Expected, Promised: t.Ballot, Committed: g.near(t.Seq), Roster: g.rng.Uint64(), SilenceUS: g.rng.Uint32(),
		Keys:        rules.KeyIDs{g.rng.Uint32(), g.rng.Uint32()},
		DaemonAgeMS: g.rng.Uint32(), Health: uint16(g.rng.Uint32()), WireMin: uint8(g.rng.IntN(3)), WireMax: uint8(g.rng.IntN(3)),
		Accepted: rules.Proposal{Ballot: t.Ballot, Seq: t.Seq, Digest: g.rng.Uint64(), Roster: g.rng.Uint64(), New: t.New, Old: t.Old},
		Below: rules.Report{
			Seq: g.rng.Uint64(), Digest: g.rng.Uint64(), Members: g.someMembers(rules.Slots),
			Generation: uint16(g.rng.Uint32()), Group: uint16(g.rng.Uint32()),
		},
	}
	if g.chance(90) {
		f.Reply.Health &^= rules.HealthFrozen
	}
	if g.chance(5) {
		f.Reply.Incarnation++
	}
	if g.chance(10) {
		f.Reply.Promised = g.aBallot(t.Ballot, t.Outbid, g.registers[i].Promised)
	}
	if g.chance(15) {
		f.Reply.Accepted.Ballot, f.Reply.Accepted.Seq = g.aBallot(t.Ballot), g.near(t.Seq)
	}
	if g.chance(25) {
		g.relayThrough(i, &f, f.To)
	}
	return f
}

// relayThrough turns a frame from or to the requester into a relayed frame.
func (g *generator) relayThrough(i int, f *rules.Frame, requester uint16) {
	r := &g.registers[i]
	f.Flags |= rules.FlagRelay
	f.Via = pick(g.rng, r.Slot, r.Slot, r.Slot, r.Slot, g.aSlot())
	if g.chance(45) {
		return // This node is the final destination.
	}
	other := f.To
	if f.To == requester {
		other = f.From
	}
	if g.chance(90) {
		others := r.Committed.Members
		others.Clear(r.Slot)
		requester = g.oneOf(others)
		others.Clear(requester)
		other = g.oneOf(others)
	}
	x := &g.relays[i/2][requester%rules.Slots]
	if wire.IsAsk(f.Kind) {
		f.From, f.To = requester, other
		f.Ballot, f.Round = r.Promised, g.near(pick(g.rng, x.Round, x.Round+1))
		return
	}
	if g.chance(80) {
		other = g.oneOf(x.Asked)
	}
	f.From, f.To = other, requester
	f.Ballot, f.Round = x.Ballot, g.near(x.Round)
}

// oneOf returns a random slot of the set, or any slot if the set is empty.
func (g *generator) oneOf(b rules.Bitmap) uint16 {
	slot := g.aMember()
	for s, n := b.First(), 1; s < rules.Slots; s, n = b.Next(s+1), n+1 {
		if g.rng.IntN(n) == 0 {
			slot = s
		}
	}
	return slot
}

// aPacket returns a packet with a frame, which may be corrupted.
func (g *generator) aPacket() []byte {
	i := g.anIndex()
	var f rules.Frame
	if g.chance(45) {
		f = g.aReply(i)
	} else {
		f = g.aRequest(i)
	}
	if g.chance(2) { // a ping, its reply, or a frame that almost is one
		f.Kind = pick(g.rng, rules.KindProbe, rules.KindProbe, rules.KindAnswer, f.Kind)
		f.Flags, f.Instance = pick(g.rng, rules.FlagPing, rules.FlagPing, rules.FlagPing|f.Flags, f.Flags), pick(g.rng, 0, 0, 0, f.Instance)
	}
	frame := wire.AppendFrame(nil, &f, &testKeys)
	g.nextRail()
	if taken := g.stats[rules.ReasonReplyTaken]; taken != g.replies || g.last != nil && g.chance(2) {
		frame, g.replies = g.last, taken // Repeat the last frame on the next rail.
	}
	g.last = frame
	if g.chance(4) { // garbage with a valid tag
		frame = g.garbled(frame)
		frame[wire.AtKey] = f.Key
		testKeys.Seal((*[wire.FrameLen]byte)(frame))
	}
	// offsets from bpf/packet/wire.h
	g.lastLevel, g.lastFrom = int(frame[6]), uint16(frame[30])<<8|uint16(frame[31])
	over := pick(g.rng, carriers...)
	if f.Flags&rules.FlagRelay != 0 && g.chance(80) {
		over = [...]carrier{overEther, overUDP4, overUDP6, overEther}[f.To%4] // see testPeer
	}
	b := packetBy(g.rail, over, frame)
	if f.Flags&rules.FlagPing != 0 && g.chance(70) || g.chance(1) {
		b = g.padded(over, frame)
	}
	if over == overEther && g.chance(50) {
		copy(b, hosts[g.rail].groupMAC[:])
	}
	switch n := g.rng.IntN(100); {
	case n < 2:
		b = g.garbled(b)
	case n < 3: // an invalid key number
		b[over.at()+wire.AtKey] = wire.KeySlots + byte(g.rng.IntN(256-wire.KeySlots))
	case n < 6: // Corrupt the headers.
		b[g.rng.IntN(over.at()+8)] = byte(g.rng.Uint32())
	case n < 7:
		shortest := 14
		if g.isTC { // The kernel would not run a TC program on a truncated IP header.
			shortest = max(shortest, over.at()-8)
		}
		b = b[:shortest+g.rng.IntN(len(b)-shortest)]
	case n < 8:
		b = append(b, make([]byte, 1+g.rng.IntN(40))...)
	case n < 9:
		b = packetBy(g.rail, over, frame[:g.rng.IntN(len(frame))])
	case n < 10:
		for range 1 + g.rng.IntN(3) {
			b = slices.Insert(b, 12, pick(g.rng, byte(0x81), 0x81, 0x88), 0x00, pick(g.rng, byte(0), 0x10, 0xe0), pick(g.rng, byte(0), 0, 1))
		}
	case n < 12:
		b[g.rng.IntN(6)]++
	case n < 13 && over == overUDP4:
		b[30+g.rng.IntN(4)]++
	case n < 15: // a further MAC address of the receiving device
		clear(b[:6])
	}
	return b
}

// nextRail selects the rail of the next packet. It usually skips the absent ones.
func (g *generator) nextRail() {
	for g.rail = (g.rail + 1) % len(hosts); g.rails[g.rail].transports == 0 && g.chance(99); {
		g.rail = (g.rail + 1) % len(hosts)
	}
}

// someRails returns a list of rails that may have gaps anywhere. One position has the receiving device.
func (g *generator) someRails() (rails [rules.RailsMax]host) {
	present, receiving := 1+g.rng.IntN(1<<len(rails)-1), g.rng.IntN(len(rails))
	for i := range rails {
		if present>>i&1 != 0 {
			rails[i] = hosts[i]
			rails[i].device = testDevice + uint32(i^receiving)
		}
	}
	return rails
}

// padded returns a packet with a padded frame. A test run takes less than a page, so longer packets are cut off, and
// only their headers state the full length.
func (g *generator) padded(over carrier, frame []byte) []byte {
	payload := make([]byte, pick(g.rng, wire.FrameLen+1+g.rng.IntN(1300), wire.FrameLen+1, wire.PaddedLenMax, wire.PaddedLenMax+1))
	if g.chance(10) {
		payload = g.garbled(payload)
	}
	copy(payload, frame)
	b := packetBy(g.rail, over, payload)
	return b[:min(len(b), 1700)]
}

func (g *generator) garbled(b []byte) []byte {
	b = slices.Clone(b)
	for range 1 + g.rng.IntN(4) {
		b[g.rng.IntN(len(b))] = pick(g.rng, 0, 1, 0xff, byte(g.rng.Uint32()))
	}
	return b
}

// incarnationOf returns the incarnation of the member in a slot.
func incarnationOf(slot int) uint64 { return 0x1000 + uint64(slot) }

// anOperation returns an operation that usually keeps the register in a group and the tally active.
func (g *generator) anOperation(i int) rules.Operation {
	r, t := &g.registers[i], &g.tallies[i/2]
	c := rules.Operation{
		Kind: pick(g.rng, rules.OperationAsk, rules.OperationHeartbeat, rules.OperationHeartbeat,
			rules.OperationHold, rules.OperationKeys, rules.OperationReport),
		Cluster: 0xc1, Instance: 3,
		Incarnation: g.rng.Uint64(), Level: uint8(i / 2), Seat: uint8(i % 2),
		Group: uint16(i), Slot: g.slotFor(i), Preparing: uint32(g.rng.IntN(4) / 3),
		Key: uint8(g.rng.IntN(wire.KeySlots)), Newest: uint8(g.rng.IntN(wire.KeySlots)), Keys: rules.KeyIDs{g.rng.Uint32(), g.rng.Uint32()},
		Seq: t.Seq + uint64(g.rng.IntN(2)), WindowNS: uint64(g.rng.IntN(5_000_000)), New: g.someMembers(r.Slot), Old: g.someMembers(r.Slot),
		Rosters: [4]uint64{g.rng.Uint64(), r.Rosters[0], r.Rosters[1], r.Rosters[2]},
		Below: rules.Report{
			Seq: g.rng.Uint64(), Digest: g.rng.Uint64(), Members: g.someMembers(r.Slot), Generation: uint16(g.rng.IntN(3)), Group: uint16(i),
		},
	}
	c.Heartbeats = rules.Heartbeats{
		Committed: c.Seq - uint64(g.rng.IntN(2)), Digest: g.rng.Uint64(), Roster: r.Rosters[0], Epoch: g.rng.Uint64(), EpochDigest: g.rng.Uint64(),
		Upper: uint32(g.rng.IntN(2)), GraceNS: uint64(time.Second), Tell: g.near(t.Round), Parted: g.someMembers(rules.Slots),
		Withheld: g.someMembers(rules.Slots), OwnSlots: g.someMembers(r.Slot), Began: uint64(g.rng.IntN(2)),
		IntervalUS: uint32(pick(g.rng, 0, 1000, 1000, 3000)), LeaseUS: pick(g.rng, uint32(g.rng.IntN(10_000)), g.rng.Uint32()),
		Rounds: uint32(g.rng.IntN(9)), StaleMS: g.rng.Uint32(), Patience: [...]uint32{0, 1, 2, 3, 64}[g.rng.IntN(5)],
		CalmUntil: g.now - rules.Time(g.near(uint64(g.rng.IntN(3_000_000)))), Key: uint8(g.rng.IntN(wire.KeySlots)),
	}
	c.Now = uint32(g.rng.IntN(2))
	if g.chance(10) {
		c.Stale, c.Heartbeats.GraceNS = g.someMembers(rules.Slots), uint64(t.Heard[r.Slot%rules.Slots].DaemonAgeMS)*uint64(time.Millisecond)
	}
	if g.chance(20) {
		c.Silent, c.Since = g.someMembers(rules.Slots), g.now-rules.Time(g.rng.IntN(3_000_000))
	}
	c.Ballot = t.Ballot
	if g.chance(20) {
		c.Ballot = g.aBallot(t.Ballot, rules.NewBallot(r.Promised.Generation(), r.Promised.Term()+1, r.Slot))
	}
	switch {
	case r.State == rules.RegisterVacant && g.chance(70):
		c.Kind = rules.OperationJoin
	case r.State == rules.RegisterOut && g.chance(60) || g.chance(3):
		c.Kind = rules.OperationVacate
	case g.chance(3):
		c.Kind = rules.OperationJoin // The register ignores this if it is not vacant.
	}
	return c
}

// slotFor returns a slot for register i: a seat if i is odd, and an ordinary slot otherwise.
func (g *generator) slotFor(i int) uint16 {
	if i%2 == 1 {
		return 248 + uint16(g.rng.IntN(8))
	}
	return pick(g.rng, 0, 1, 3, 64, 130, 200, uint16(g.rng.IntN(248)))
}
