package vmd

import (
	"sync"
	"time"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/rpc"
)

// keyCheckInterval is the minimum time between two reads of the key file.
const keyCheckInterval = time.Second

// identityCache holds the credentials with which this host proves that it has the cluster key.
type identityCache struct {
	node, cluster, keyFile string

	mu       sync.Mutex
	identity *rpc.Identity
	err      error // err is the result of the latest read of the key file.
	readAt   time.Time
}

// get returns the credentials. It reads the key file again from time to time, because the key may have been rotated,
// but derives certificates only for new keys.
func (c *identityCache) get() (*rpc.Identity, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= keyCheckInterval {
		c.err, c.readAt = c.read(), time.Now()
	}
	return c.identity, c.err
}

func (c *identityCache) read() error {
	ring, err := key.Load(c.keyFile)
	if err != nil {
		return err
	}
	if c.identity != nil {
		return c.identity.Use(ring)
	}
	c.identity, err = rpc.NewIdentity(ring, c.cluster, c.node)
	return err
}
