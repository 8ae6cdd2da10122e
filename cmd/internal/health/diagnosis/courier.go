package diagnosis

import (
	"context"
	"sync"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/control/rules"
)

const (
	// lettersMax is the number of messages that may wait to be sent. It has room for two verdicts from a root that also
	// leads a group.
	lettersMax = 4 * rules.Slots
	// sendersMax is the number of messages that are sent at the same time.
	sendersMax = 32
)

// letter is an encoded message with the name of its destination.
type letter struct {
	to   string
	body []byte
}

// courier sends the state machine's messages in the background, without a guarantee of delivery or order. It has no
// goroutine while it is idle.
type courier struct {
	transport Transport
	find      func(ctx context.Context, name string) (*rules.Peer, error)
	log       zerolog.Logger

	mu      sync.Mutex
	queue   []letter
	senders int
}

// send queues messages and returns immediately. If the queue is full, it drops the oldest ones, which the newer ones
// usually replace.
func (c *courier) send(ctx context.Context, sends []degraded.Send) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var body []byte
	for i, s := range sends {
		if i == 0 || s.Message != sends[i-1].Message {
			body = s.Message.Encode()
		}
		c.queue = append(c.queue[max(0, len(c.queue)+1-lettersMax):], letter{s.To, body})
		if c.senders < sendersMax {
			c.senders++
			go c.drain(ctx)
		}
	}
}

// drain sends messages until the queue is empty.
func (c *courier) drain(ctx context.Context) {
	for l, ok := c.next(); ok; l, ok = c.next() {
		peer, err := c.find(ctx, l.to)
		if err == nil {
			c.transport.AddPeer(peer)
			err = c.transport.PostDegraded(ctx, peer.RPC, l.body)
		}
		if err != nil {
			c.log.Debug().Err(err).Str("to", l.to).Msg("message about degraded nodes not delivered")
		}
	}
}

// next removes the oldest message from the queue. If there is none, the calling goroutine must end.
func (c *courier) next() (l letter, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		c.queue = nil
		c.senders--
		return letter{}, false
	}
	l, c.queue = c.queue[0], c.queue[1:]
	return l, true
}
