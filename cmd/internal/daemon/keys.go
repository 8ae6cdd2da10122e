package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// withdrawalDelay is how long a key is still accepted after it was removed from the key file. The leader switches to a
// key once all members have reported that they hold it, so it needs time to learn that a member has dropped one.
const withdrawalDelay = 10 * time.Second

// keyring applies the key file to the data plane and to the RPC transport. If the file cannot be applied, it is
// rejected as a whole and the current keys stay in use.
type keyring struct {
	file         string
	log          zerolog.Logger
	register     func() rules.Register
	setFrameKeys func(context.Context, *wire.Keys) error // replaces the keys that sign frames
	setRPCKeys   func(key.Ring) error                    // replaces the keys that authenticate RPCs
	wait         time.Duration                           // withdrawalDelay, except in tests

	mu      sync.Mutex
	held    key.Ring // the accepted keys: first those in the file, then those being withdrawn
	reloads int      // the number of successful reloads
}

// reload reads the key file and applies it.
func (k *keyring) reload(ctx context.Context) error {
	ring, err := key.Load(k.file)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	held := slices.Clone(ring)
	if k.register().State != rules.RegisterVacant { // No peer relies on the keys of a node that is in no group.
		for _, old := range k.held {
			if !slices.Contains(ring, old) {
				held = append(held, old)
			}
		}
	}
	frames, err := held.FrameKeys()
	if err != nil {
		return fmt.Errorf("%s: %w; replace one key at a time, and wait %v between changes", k.file, err, k.wait)
	}
	advertised, err := ring.FrameKeys()
	if err != nil {
		return err
	}
	frames.IDs, frames.First, frames.Newest = advertised.IDs, advertised.First, advertised.Newest
	if err := k.use(ctx, held, frames); err != nil {
		return err
	}
	k.reloads++
	if reads := k.reloads; len(held) > len(ring) {
		time.AfterFunc(k.wait, func() { k.withdraw(ctx, ring, advertised, reads, k.log) })
	}
	k.log.Info().Strs("keys", ring.IDs()).Msg("reloaded the key file")
	return nil
}

// withdraw drops the keys that are not in ring, unless the file has been reloaded meanwhile. It retries until it
// succeeds, and reports only its first failure, to the logger failures.
func (k *keyring) withdraw(ctx context.Context, ring key.Ring, frames *wire.Keys, reads int, failures zerolog.Logger) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.reloads != reads {
		return
	}
	gone := k.held[len(ring):].IDs()
	if err := k.use(ctx, ring, frames); err != nil {
		if ctx.Err() == nil {
			failures.Warn().Err(err).Strs("keys", gone).
				Msg("failed to withdraw keys that were removed from the key file; they are still accepted until a retry succeeds")
			time.AfterFunc(k.wait, func() { k.withdraw(ctx, ring, frames, reads, zerolog.Nop()) })
		}
		return
	}
	k.log.Info().Strs("keys", gone).Msg("withdrew keys")
}

// use installs the keys in both the data plane and the RPC transport, or in neither.
func (k *keyring) use(ctx context.Context, ring key.Ring, frames *wire.Keys) error {
	both := slices.Concat(k.held, ring) // Accept both sets during the switch, so that no peer is rejected.
	if err := k.setRPCKeys(both); err != nil {
		return err
	}
	if err := k.setFrameKeys(ctx, frames); err != nil {
		return errors.Join(fmt.Errorf("apply %s: %w", k.file, err), k.setRPCKeys(k.held))
	}
	k.held = ring
	return k.setRPCKeys(ring)
}

// reloadOnSignal calls reload for each SIGHUP until ctx ends.
func (k *keyring) reloadOnSignal(ctx context.Context, hangups <-chan os.Signal, reload func() error) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangups:
			if err := reload(); err != nil {
				k.log.Error().Err(err).Msg("failed to reload the key file")
			}
		}
	}
}
