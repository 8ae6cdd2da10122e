package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"rollcall/control/protocol"
)

// payload is a message and its encoded form. Outboxes that hold the same message share one payload.
type payload struct {
	message protocol.Message

	once       sync.Once
	body       []byte
	compressed bool
	err        error
}

// request returns the HTTP request that sends the message. The first call encodes it.
func (p *payload) request(ctx context.Context, to string) (*http.Request, error) {
	p.once.Do(func() {
		p.body, p.err = json.Marshal(&p.message)
		p.body, p.compressed = compress(p.body)
	})
	if p.err != nil {
		return nil, fmt.Errorf("encode message: %w", p.err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to+Path, bytes.NewReader(p.body))
	if err != nil {
		return nil, fmt.Errorf("RPC to %s: %w", to, err)
	}
	r.Header.Set("Content-Type", "application/json")
	if p.compressed {
		r.Header.Set("Content-Encoding", "gzip")
	}
	return r, nil
}

// holds reports whether the payload contains a message equal to m. Rosters are compared by pointer, because a leader
// sends the same one to all members.
func (p *payload) holds(m *protocol.Message) bool {
	if a, b := p.message.GroupState, m.GroupState; a != nil && b != nil && a.Seq != b.Seq {
		return false // Reflection over the earlier epochs in the cache would delay each new one.
	}
	return p.message.Kind == m.Kind && p.message.Roster == m.Roster && reflect.DeepEqual(&p.message, m)
}

// These limits apply to the cache of payloads. It has room for all parts of the largest view.
const (
	payloadsMax = 32
	payloadsFor = 5 * time.Second // after the last use of the cache
)

// payloads caches the payloads of recent messages that carry a roster or a group state, so that each is encoded and
// compressed once for all its receivers.
type payloads struct {
	mu     sync.Mutex
	recent []*payload // most recently used first
	usedAt time.Time
}

// of returns the payload of a message.
func (ps *payloads) of(m *protocol.Message) *payload {
	if m.Roster == nil && m.GroupState == nil {
		return &payload{message: *m}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var p *payload
	if i := slices.IndexFunc(ps.recent, func(p *payload) bool { return p.holds(m) }); i >= 0 {
		p = ps.recent[i]
		ps.recent = slices.Delete(ps.recent, i, i+1)
	} else {
		p = &payload{message: *m}
	}
	ps.recent = slices.Insert(ps.recent[:min(len(ps.recent), payloadsMax-1)], 0, p)
	ps.usedAt = time.Now()
	return p
}

// expire empties the cache if it has not been used for payloadsFor.
func (ps *payloads) expire(now time.Time) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if now.Sub(ps.usedAt) >= payloadsFor {
		ps.recent = nil
	}
}
