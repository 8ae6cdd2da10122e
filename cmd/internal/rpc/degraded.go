package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"syscall"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/control"
)

// DegradedPath is the path to which the messages of package degraded are posted. They bypass the event loop and the
// protocol's queues. The releases lack this path, so they never decode such a message.
const DegradedPath = "/rpc/v1/degraded"

// PostDegraded sends one encoded message of package degraded, and waits until the peer has accepted it.
func (s *Sender) PostDegraded(ctx context.Context, to string, message []byte) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to+DegradedPath, bytes.NewReader(message))
	if err != nil {
		return fmt.Errorf("RPC to %s: %w", to, err)
	}
	_, err = roundTrip[none](s, request{Request: r, responseMax: errorTextMax, repeatable: true})
	return err
}

// receiveDegraded handles DegradedPath.
func (s *Server) receiveDegraded(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, degraded.MessageMax))
	var m *degraded.Message
	if err == nil {
		m, err = degraded.Decode(body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if err := s.DeliverDegraded(m); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	reply(w, none{})
}

// TargetsPath is the path of the query for the members of a group that answer pings.
const TargetsPath = "/rpc/v1/targets"

// targetsMax is the size limit of a response, in bytes. It has room for a whole group with four rails.
const targetsMax = 256 << 10

// TargetQuery selects members that answer pings. Only the leader of their group can answer it.
type TargetQuery struct {
	Group uint16
	Slots control.Bitmap // Slots contains the slots of the selected members.
	Key   uint32         // Key is the ID of the key that signs the pings.
	Hops  uint8          // Hops is the number of daemons that have forwarded the query.
}

// QueryTargets returns the selected members that answer pings, with their addresses.
func (s *Sender) QueryTargets(ctx context.Context, to string, q TargetQuery) ([]control.Peer, error) {
	peers, err := elements(targetsQuery.send(ctx, s, to, q))
	for i := range peers {
		if err := peers[i].Validate(); err != nil {
			return nil, fmt.Errorf("read the response from %s: %w", to, err)
		}
	}
	return peers, err
}

var targetsQuery = query[TargetQuery, []control.Peer]{
	path: TargetsPath, responseMax: targetsMax, params: TargetQuery.params, parse: targetQueryOf,
	answer: func(ctx context.Context, s *Server, q TargetQuery) (*[]control.Peer, error) {
		peers, err := s.Targets(ctx, q)
		return &peers, err
	},
}

func (q TargetQuery) params() url.Values {
	slots, _ := json.Marshal(q.Slots) // Numbers can always be encoded.
	return url.Values{"group": {fmt.Sprint(q.Group)}, "slots": {string(slots)}, "key": {fmt.Sprint(q.Key)}, "hops": {fmt.Sprint(q.Hops)}}
}

func targetQueryOf(r *http.Request) (TargetQuery, error) {
	values := r.URL.Query()
	group, badGroup := strconv.ParseUint(values.Get("group"), 10, 16)
	key, badKey := strconv.ParseUint(values.Get("key"), 10, 32)
	hops, badHops := strconv.ParseUint(values.Get("hops"), 10, 8)
	var slots control.Bitmap
	if errors.Join(badGroup, badKey, badHops, json.Unmarshal([]byte(values.Get("slots")), &slots)) != nil {
		return TargetQuery{}, fmt.Errorf("invalid query %.80q: want numbers for group, slots, key and hops", r.URL.RawQuery)
	}
	return TargetQuery{uint16(group), slots, uint32(key), uint8(hops)}, nil
}

// AcceptsTCP reports whether a peer's host accepts a connection to its daemon's port on any rail before ctx ends. It
// returns an error if this host could not even try. The peer's daemon notices the connection only if wake is true,
// because its listener waits for data.
func (s *Sender) AcceptsTCP(ctx context.Context, address string, wake bool) (accepted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addresses := s.rails.addresses(address)
	results := make(chan error, len(addresses))
	for _, at := range addresses {
		go func() {
			c, err := (&net.Dialer{LocalAddr: s.rails.local, KeepAlive: -1}).DialContext(ctx, "tcp", at)
			if err == nil {
				if wake {
					_, _ = c.Write([]byte{0})
				}
				_ = c.(*net.TCPConn).SetLinger(0) // After a reset, the peer does not report a failed TLS handshake.
				c.Close()
			}
			results <- err
		}()
	}
	for range addresses {
		failure := <-results
		if failure == nil {
			return true, nil
		}
		isRefused := isNoRoute(failure) || errors.Is(failure, syscall.ECONNREFUSED) || errors.Is(failure, syscall.EACCES)
		if isLate := os.IsTimeout(failure) || errors.Is(failure, context.Canceled); !isRefused && !isLate {
			err = failure
		}
	}
	return false, err
}
