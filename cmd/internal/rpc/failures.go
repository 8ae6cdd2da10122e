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

	"rollcall/control/rules"
)

// Failing describes a peer that was unreachable or that rejected a message.
type Failing struct {
	Address string
	Why     string    // Why is the error of the last RPC, with a hint for the operator.
	Cause   Cause     // Cause classifies that error.
	Since   time.Time // Since is the time of the first failure after the last success.
	Last    time.Time // Last is the time of the latest failure.
}

// failureTable records the peers whose RPCs fail. An entry expires if the peer is no longer tried.
type failureTable struct {
	mu sync.Mutex
	at lru[string, *Failing] // in the order of the last failure
}

const (
	// failingFor counts from the last attempt. It is long because waiting nodes retry rarely.
	failingFor = 30 * time.Second
	failingMax = 2 * rules.Slots
)

// clear removes the entry of an address after an RPC has succeeded.
func (f *failureTable) clear(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at.remove(address)
}

// record stores the error of an RPC.
func (f *failureTable) record(address, why string, cause Cause) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	f.expire(now)
	of, ok := f.at.get(address)
	if !ok {
		if f.at.len() >= failingMax {
			return
		}
		of = &Failing{Address: address, Since: now}
	}
	of.Why, of.Cause, of.Last = why, cause, now
	f.at.put(address, of)
}

// expire forgets the addresses that have not been tried for failingFor. The caller must hold f.mu.
func (f *failureTable) expire(now time.Time) {
	for f.at.len() > 0 {
		address, of := f.at.oldest()
		if now.Sub(of.Last) <= failingFor {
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
func (f *failureTable) why(address string) (string, Cause) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(time.Now())
	if of, ok := f.at.get(address); ok {
		return of.Why, of.Cause
	}
	return "", CauseUnknown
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

// alertCorrupted is the TLS alert that a peer sends if data was changed in transit. It is bad_record_mac in RFC 8446.
const alertCorrupted = tls.AlertError(20)

// remoteAlert returns the text of the TLS alert that the peer sent, or "" if err is not such an alert.
func remoteAlert(err error) string {
	var alert *net.OpError // The type of a TLS alert in OpError.Err is not exported.
	if errors.As(err, &alert) && alert.Op == "remote error" {
		return alert.Err.Error()
	}
	return ""
}

// explain adds a hint for the operator to the error of an RPC. It also reports whether the error needs the operator's
// attention. An unreachable peer does not, because nodes are expected to fail.
func explain(err error) (explained error, needsOperator bool) {
	if call, ok := errors.AsType[*url.Error](err); ok {
		err = call.Err // The address is logged separately.
	}
	var verify *tls.CertificateVerificationError
	switch alert := remoteAlert(err); {
	case alert == alertCorrupted.Error():
		return fmt.Errorf("%w; a link or switch probably corrupts packets", err), true
	case alert == alertNoCommonKey.Error():
		return errors.New("the peer has none of the keys in this node's key file; " +
			"copy the cluster's current key file to this node, then run `rollcall key reload`"), true
	case alert != "" || errors.As(err, &verify):
		return fmt.Errorf("%w; check that both nodes have the same cluster key and correct clocks", err), true
	}
	if refusal, ok := errors.AsType[*rejectedError](err); ok && refusal.status == http.StatusBadRequest {
		return fmt.Errorf("%w; check whether the peer runs a different version of rollcalld", err), true
	}
	return err, false
}

// unreachedHeader is a response header that tells the client why the server cannot connect to it. Replies to messages
// are separate RPCs, so the client would otherwise never learn why they do not arrive.
const unreachedHeader = "Rollcall-Unreached"

// unreachedCauseHeader holds the Cause of the error in unreachedHeader. Without it, the cause is CauseUnknown.
const unreachedCauseHeader = "Rollcall-Unreached-Cause"

// setUnreachedHeader adds unreachedHeader to the response if RPCs to the message's sender fail.
func (s *Server) setUnreachedHeader(w http.ResponseWriter, sender string) {
	if s.LastError == nil {
		return
	}
	if why, cause := s.LastError(sender); why != "" {
		w.Header().Set(unreachedCauseHeader, string(cause))
		w.Header().Set(unreachedHeader, strings.ToValidUTF8(strings.Join(strings.Fields(why[:min(len(why), errorTextMax)]), " "), ""))
	}
}

// readUnreachedHeader records whether the peer that received a message can connect to this daemon.
func (s *Sender) readUnreachedHeader(to string, answer *http.Response) {
	if why := answer.Header.Get(unreachedHeader); why != "" {
		s.inboundFailures.record(to, why[:min(len(why), errorTextMax)], Cause(answer.Header.Get(unreachedCauseHeader)))
	} else {
		s.inboundFailures.clear(to)
	}
}

// LastError returns the error of the last RPC to an address, and its cause. The error is "" if that RPC succeeded or if
// none was sent recently.
func (s *Sender) LastError(address string) (why string, cause Cause) { return s.failing.why(address) }

// InboundFailures lists the peers that receive this daemon's messages but report that they cannot connect back to it.
func (s *Sender) InboundFailures() []Failing { return s.inboundFailures.list() }
