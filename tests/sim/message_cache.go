package sim

import (
	"bytes"
	"encoding/json"
	"fmt"

	"rollcall/control/protocol"
)

// messageCache holds the decoded form of each message body. Most messages are repeated or go to several hosts, and
// decoding every copy would take a fifth of a run's time. The receivers of one body share its roster and other parts,
// so verify checks that no daemon has changed them.
type messageCache map[string]*protocol.Message

// decode returns a copy of the valid message that the body encodes.
func (c messageCache) decode(body []byte) (*protocol.Message, error) {
	m := c[string(body)]
	if m == nil {
		m = new(protocol.Message)
		if err := json.Unmarshal(body, m); err != nil {
			return nil, fmt.Errorf("cannot decode %s: %w", clip(body), err)
		}
		if err := m.Validate(); err != nil {
			return nil, fmt.Errorf("received a message that is not valid: %w", err)
		}
		c[string(body)] = m
	}
	own := *m
	return &own, nil
}

// verify returns an error if a cached message no longer matches its body.
func (c messageCache) verify() error {
	for body, m := range c {
		if now, err := json.Marshal(m); err != nil || !bytes.Equal(now, []byte(body)) {
			return fmt.Errorf("a daemon changed the received message %s to %s", clip([]byte(body)), clip(now))
		}
	}
	return nil
}
