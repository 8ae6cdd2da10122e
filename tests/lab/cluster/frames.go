package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/lab/netlab"
)

// CapturedFrame is a protocol frame that was captured on the bridge.
type CapturedFrame struct {
	Node  string // Node is the node from whose port the frame arrived.
	At    rules.Time
	Frame rules.Frame
}

// Frames is a recording of the protocol frames that cross the bridge.
type Frames struct {
	stop func() (uint32, error)

	mu   sync.Mutex
	seen []CapturedFrame
}

// Record starts recording frames. The caller must call Stop.
func (c *Cluster) Record() (*Frames, error) {
	f := new(Frames)
	var err error
	f.stop, err = c.capture(func(s CapturedFrame) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.seen = append(f.seen, s)
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Sample captures frames until it has limit of them or the timeout expires. Unlike Record, it tolerates gaps in the
// capture.
func (c *Cluster) Sample(ctx context.Context, limit int, timeout time.Duration) ([]CapturedFrame, error) {
	var seen []CapturedFrame
	full := make(chan struct{})
	stop, err := c.capture(func(s CapturedFrame) {
		if len(seen) == limit {
			return
		}
		if seen = append(seen, s); len(seen) == limit {
			close(full)
		}
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-full:
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	if _, err := stop(); err != nil {
		return nil, err
	}
	return seen, ctx.Err()
}

// capture calls handle for each protocol frame, in order, until the caller calls stop.
func (c *Cluster) capture(handle func(CapturedFrame)) (stop func() (lost uint32, err error), err error) {
	keys, err := c.Keys()
	if err != nil {
		return nil, err
	}
	return c.network.Capture(func(p netlab.Packet) {
		// Ignore all other traffic.
		if frame, why := wire.ParseFrame(payload(p.Data), keys); why == rules.ReasonNone {
			handle(CapturedFrame{Node: p.Node, At: rules.Time(p.At), Frame: frame})
		}
	})
}

// Stop ends the recording. It returns an error if the capture missed any frames.
func (f *Frames) Stop() error {
	lost, err := f.stop()
	if err == nil && lost > 0 {
		err = fmt.Errorf("the capture missed %d frames", lost)
	}
	return err
}

// All returns the frames recorded so far, in order.
func (f *Frames) All() []CapturedFrame {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seen[:len(f.seen):len(f.seen)]
}

// payload returns the part of an Ethernet packet that would contain a protocol frame.
func payload(b []byte) []byte {
	const ethernet, ipv4, ipv6, udp = 14, 20, 40, 8
	if len(b) < ethernet {
		return nil
	}
	skip := ethernet
	switch binary.BigEndian.Uint16(b[12:]) {
	case 0x0800:
		skip += ipv4 + udp
	case 0x86dd:
		skip += ipv6 + udp
	case plane.DefaultEtherType:
	default:
		return nil
	}
	return b[min(skip, len(b)):]
}

// Exchange counts the frames that were needed to commit one view.
type Exchange struct {
	Rounds   int // Rounds counts the rounds of prepares and of heartbeats that carried the proposal.
	Prepares int // Prepares counts Paxos prepare frames.
	// Promises counts Paxos promise frames.
	Promises   int
	Heartbeats int // Heartbeats counts heartbeats that carried the proposal.
	Replies    int // Replies counts heartbeat replies that voted for the proposal.
}

// Exchange counts the recorded frames that committed view seq under the given ballot. This includes the election of the
// ballot's leader if it happened during the recording.
//
// Rounds after the one that completed a quorum are not counted. The leader's BPF program keeps sending the proposal
// until its daemon is scheduled and announces the commit.
func (f *Frames) Exchange(ballot string, seq uint64) (x Exchange) {
	type round struct {
		kind   rules.Kind
		number uint64
	}
	var frames []*rules.Frame
	for _, s := range f.All() {
		if s.Frame.Ballot.String() == ballot {
			frames = append(frames, &s.Frame)
		}
	}
	rounds, last := map[round]bool{}, quorumRound(frames, seq)
	for _, m := range frames {
		switch {
		case m.Kind == rules.KindPrepare:
			x.Prepares++
			rounds[round{m.Kind, m.Round}] = true
		case m.Kind == rules.KindPromise:
			x.Promises++
		case m.Round > last:
		case proposes(m, seq):
			x.Heartbeats++
			rounds[round{m.Kind, m.Round}] = true
		case votes(m, seq):
			x.Replies++
		}
	}
	x.Rounds = len(rounds)
	return x
}

// quorumRound returns the last round that contributed a necessary vote for view seq, or math.MaxUint64 if the votes do
// not form a joint quorum.
func quorumRound(frames []*rules.Frame, seq uint64) (round uint64) {
	var voters rules.Bitmap
	var beat *rules.Frame
	for _, m := range frames {
		switch {
		case proposes(m, seq):
			beat = m
		case beat == nil || !votes(m, seq):
			continue
		}
		if !voters.Has(m.From) { // A heartbeat counts as the vote of the leader that sent it.
			voters.Set(m.From)
			round = max(round, m.Round)
		}
		if rules.Decides(m.Level, voters, beat.Ask.New) && rules.Decides(m.Level, voters, beat.Ask.Old) {
			return round
		}
	}
	return math.MaxUint64
}

func proposes(m *rules.Frame, seq uint64) bool {
	return m.Kind == rules.KindHeartbeat && m.Ask.Seq == seq && m.Ask.Committed < seq
}

func votes(m *rules.Frame, seq uint64) bool {
	return m.Kind == rules.KindReply && m.Reply.Accepted.Ballot == m.Ballot && m.Reply.Accepted.Seq == seq
}

// String lists the numbers of frames.
func (e Exchange) String() string {
	s := fmt.Sprintf("%d heartbeats with the proposal, %d replies with a vote", e.Heartbeats, e.Replies)
	if e.Prepares > 0 {
		s = fmt.Sprintf("%d prepares, %d promises, ", e.Prepares, e.Promises) + s
	}
	return s
}
