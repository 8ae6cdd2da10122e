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

// Failing is an address that could not be called, or that did not take what it was sent.
type Failing struct {
	Address string
	Why     string    // of the last call, and what to look at
	Since   time.Time // of the first that failed since one got through
	last    time.Time
}

// failing remembers which addresses cannot be called, for as long as they are tried.
type failing struct {
	mu sync.Mutex
	at lru[string, *Failing] // in the order of the last failure
}

const (
	failingFor = 30 * time.Second // after the last try: nodes that wait ask seldom
	failingMax = 2 * control.Slots
)

// note records how a call went; nil: it got through.
func (f *failing) note(address string, err error) {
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
func (f *failing) expire(now time.Time) {
	for f.at.len() > 0 {
		address, of := f.at.oldest()
		if now.Sub(of.last) <= failingFor {
			return
		}
		f.at.remove(address)
	}
}

// makeRoom forgets the oldest address if the table is full and does not contain this one.
func (f *failing) makeRoom(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.at.get(address); !ok {
		f.at.trim(failingMax - 1)
	}
}

// why returns the error of the last call to an address, or "" if none has failed recently.
func (f *failing) why(address string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(time.Now())
	if of, ok := f.at.get(address); ok {
		return of.Why
	}
	return ""
}

// list has the addresses in order.
func (f *failing) list() (l []Failing) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expire(time.Now())
	for at := range f.at.values {
		l = append(l, *at)
	}
	slices.SortFunc(l, func(a, b Failing) int { return cmp.Compare(a.Address, b.Address) })
	return l
}

// refusedKeys is what a daemon says that cannot choose a certificate which its caller would believe: internal_error of
// RFC 8446.
const refusedKeys = tls.AlertError(80)

// explain adds to why a call failed what to look at, and reports whether that is the operator's to mend: a peer that is
// not there is no news.
func explain(err error) (explained error, wrong bool) {
	if call := (*url.Error)(nil); errors.As(err, &call) {
		err = call.Err // the address is told beside it
	}
	var verify *tls.CertificateVerificationError
	var alert *net.OpError // whose Err has no exported type
	alerted := errors.As(err, &alert) && alert.Op == "remote error"
	if alerted && alert.Err.Error() == refusedKeys.Error() {
		return errors.New("it holds none of the keys in this node's key file: bring the cluster's current one here, then run `rollcall key reload`"), true
	}
	if errors.As(err, &verify) || alerted {
		return fmt.Errorf("%w; is its cluster key the same, and are the clocks right?", err), true
	}
	if refusal := (*notTaken)(nil); errors.As(err, &refusal) && refusal.status == http.StatusBadRequest {
		return fmt.Errorf("%w; does it run another version of rollcalld?", err), true
	}
	return err, false
}

// unreachedHeader tells a daemon that calls why it cannot be called itself: answers to what it asks come by calls of
// their own, so it would never know.
const unreachedHeader = "Rollcall-Unreached"

// tellBack says in the answer to a message whether its sender can be called.
func (s *Server) tellBack(w http.ResponseWriter, sender string) {
	if s.Unreached == nil {
		return
	}
	if why := s.Unreached(sender); why != "" {
		w.Header().Set(unreachedHeader, strings.ToValidUTF8(strings.Join(strings.Fields(why[:min(len(why), complaintMax)]), " "), ""))
	}
}

// heedBack notes whether who took a message can call this daemon.
func (s *Sender) heedBack(to string, answer *http.Response) {
	if why := answer.Header.Get(unreachedHeader); why != "" {
		s.deaf.note(to, errors.New(why[:min(len(why), complaintMax)]))
	} else {
		s.deaf.note(to, nil)
	}
}

// Unreached is why an address cannot be called of late; empty: it can, or nobody tried.
func (s *Sender) Unreached(address string) string { return s.failing.why(address) }

// Deaf lists the daemons that take this one's calls and cannot call it, by the address where it calls them.
func (s *Sender) Deaf() []Failing { return s.deaf.list() }
