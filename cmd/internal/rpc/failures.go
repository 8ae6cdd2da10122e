package rpc

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"rollcall/control"
)

// Failing describes a peer that was unreachable or that rejected a message.
type Failing struct {
	Address string
	Why     string    // Why is the error of the last RPC, with a hint for the operator.
	Since   time.Time // Since is the time of the first failure after the last success.
	last    time.Time
}

// failureTable records the peers whose RPCs fail. An entry expires if the peer is no longer tried.
type failureTable struct {
	mu sync.Mutex
	at lru[string, *Failing] // in the order of the last failure
}

const (
	// failingFor counts from the last attempt. It is long because waiting nodes retry rarely.
	failingFor = 30 * time.Second
	failingMax = 2 * control.Slots
)

// record stores the result of an RPC. A nil error means success and removes the entry.
func (f *failureTable) record(address string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if err == nil {
		f.at.remove(address)
		return
	}
	f.expire(now)
	of, ok := f.at.get(address)
	if !ok {
		if f.at.len() >= failingMax {
			return
		}
		of = &Failing{Address: address, Since: now}
	}
	of.Why, of.last = err.Error(), now
	f.at.put(address, of)
}

// expire forgets the addresses that have not been tried for failingFor. The caller must hold f.mu.
func (f *failureTable) expire(now time.Time) {
	for f.at.len() > 0 {
		address, of := f.at.oldest()
		if now.Sub(of.last) <= failingFor {
			return
		}
		f.at.remove(address)
	}
}

// makeRoom forgets the oldest address if the table is full and does not contain this one.
func (f *failureTable) makeRoom(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.at.get(address); !ok {
		f.at.trim(failingMax - 1)
	}
}

// why returns the error of the last RPC to an address, or "" if none has failed recently.
func (f *failureTable) why(address string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(time.Now())
	if of, ok := f.at.get(address); ok {
		return of.Why
	}
	return ""
}

// list returns the entries, sorted by address.
func (f *failureTable) list() (l []Failing) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(time.Now())
	for at := range f.at.values {
		l = append(l, *at)
	}
	slices.SortFunc(l, func(a, b Failing) int { return cmp.Compare(a.Address, b.Address) })
	return l
}

// alertNoCommonKey is the TLS alert that a server sends if it has no certificate that the client would trust. It is
// internal_error in RFC 8446.
const alertNoCommonKey = tls.AlertError(80)

// explain adds a hint for the operator to the error of an RPC. It also reports whether the error needs the operator's
// attention. An unreachable peer does not, because nodes are expected to fail.
func explain(err error) (explained error, needsOperator bool) {
	if call := (*url.Error)(nil); errors.As(err, &call) {
		err = call.Err // The address is logged separately.
	}
	var verify *tls.CertificateVerificationError
	var alert *net.OpError // The type of a TLS alert in OpError.Err is not exported.
	alerted := errors.As(err, &alert) && alert.Op == "remote error"
	if alerted && alert.Err.Error() == alertNoCommonKey.Error() {
		return errors.New("the peer has none of the keys in this node's key file; copy the cluster's current key file to this node, then run `rollcall key reload`"), true
	}
	if errors.As(err, &verify) || alerted {
		return fmt.Errorf("%w; check that both nodes have the same cluster key and correct clocks", err), true
	}
	if refusal := (*rejectedError)(nil); errors.As(err, &refusal) && refusal.status == http.StatusBadRequest {
		return fmt.Errorf("%w; check whether the peer runs a different version of rollcalld", err), true
	}
	return err, false
}

// unreachedHeader is a response header that tells the client why the server cannot connect to it. Replies to messages
// are separate RPCs, so the client would otherwise never learn why they do not arrive.
const unreachedHeader = "Rollcall-Unreached"

// setUnreachedHeader adds unreachedHeader to the response if RPCs to the message's sender fail.
func (s *Server) setUnreachedHeader(w http.ResponseWriter, sender string) {
	if s.LastError == nil {
		return
	}
	if why := s.LastError(sender); why != "" {
		w.Header().Set(unreachedHeader, strings.ToValidUTF8(strings.Join(strings.Fields(why[:min(len(why), errorTextMax)]), " "), ""))
	}
}

// readUnreachedHeader records whether the peer that received a message can connect to this daemon.
func (s *Sender) readUnreachedHeader(to string, answer *http.Response) {
	if why := answer.Header.Get(unreachedHeader); why != "" {
		s.inboundFailures.record(to, errors.New(why[:min(len(why), errorTextMax)]))
	} else {
		s.inboundFailures.record(to, nil)
	}
}

// LastError returns the error of the last RPC to an address. It returns "" if that RPC succeeded or if none was sent
// recently.
func (s *Sender) LastError(address string) string { return s.failing.why(address) }

// InboundFailures lists the peers that receive this daemon's messages but report that they cannot connect back to it.
func (s *Sender) InboundFailures() []Failing { return s.inboundFailures.list() }
