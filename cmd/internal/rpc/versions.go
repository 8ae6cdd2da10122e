package rpc

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"strconv"
	"sync"
	"time"

	"rollcall/control"
)

// versionHeader is the response header in which a daemon announces its protocol version.
const versionHeader = "Rollcall-Protocol"

var ownVersion = strconv.Itoa(int(control.ProtocolVersion))

// withVersionHeader adds versionHeader to every response.
func withVersionHeader(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(versionHeader, ownVersion)
		h.ServeHTTP(w, r)
	})
}

// possibleVersions returns the versions that the sender of a response may have, the highest first.
func possibleVersions(response *http.Response) []control.Version {
	if v, err := strconv.ParseUint(response.Header.Get(versionHeader), 10, 8); err == nil {
		return []control.Version{control.Version(v)}
	}
	return unannouncedVersions
}

// olderPeers remembers the peers whose last response announced an older version. Every message has fields that they
// would reject, so each would otherwise cost two requests during an upgrade.
type olderPeers struct {
	mu    sync.Mutex
	peers lru[string, olderPeer] // by RPC address
}

type olderPeer struct {
	version control.Version
	at      time.Time
}

// The sender remembers this many older peers, each for this time after its last response.
const (
	olderPeersMax = 4096
	olderPeerFor  = 20 * time.Second
)

// note records the version that a peer has announced.
func (o *olderPeers) note(to string, v control.Version, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.peers.remove(to); v < control.ProtocolVersion {
		o.peers.put(to, olderPeer{v, now})
		o.peers.trim(olderPeersMax)
	}
}

// versionOf returns the version of a peer, and false unless that is known to be older.
func (o *olderPeers) versionOf(to string, now time.Time) (control.Version, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	p, ok := o.peers.get(to)
	return p.version, ok && now.Sub(p.at) < olderPeerFor
}

// call sends one message in the version of the peer's last response. If a peer with an older version rejects the
// message as malformed, call converts the message to that version and sends it again.
func (s *Sender) call(ctx context.Context, to string, p *payload) error {
	if v, isOlder := s.older.versionOf(to, time.Now()); isOlder {
		if !p.message.IsKnownIn(v) {
			return nil
		}
		p = s.payloads.of(new(p.message.ForVersion(v)))
	}
	err := s.post(ctx, to, p)
	for _, v := range versionsOfRejecter(err) {
		if !p.message.IsKnownIn(v) {
			return nil
		}
		older := p.message.ForVersion(v)
		if reflect.DeepEqual(&older, &p.message) {
			continue
		}
		p = s.payloads.of(&older)
		if err = s.post(ctx, to, p); versionsOfRejecter(err) == nil {
			break
		}
	}
	return err
}

// versionsOfRejecter returns the possible versions of a peer that rejected a message as malformed. It returns nil for
// any other result.
func versionsOfRejecter(err error) []control.Version {
	if rejected := (*rejectedError)(nil); errors.As(err, &rejected) && rejected.status == http.StatusBadRequest {
		return rejected.versions
	}
	return nil
}
