package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// LookupTimeout bounds one lookup. With the defaults of resolv.conf, each name that is tried costs 5 s for every dead
	// name server.
	LookupTimeout = time.Minute

	// freshWithin is how long after the start of a lookup callers wait for it if an earlier answer is known.
	freshWithin = 100 * time.Millisecond

	maxLookups = 1024    // maxLookups limits the lookups that run at the same time.
	maxAnswers = 1 << 16 // maxAnswers limits the answers that are remembered.
)

// Resolver resolves host names for callers whose deadlines are shorter than the time that a dead name server costs. A
// lookup continues after its caller has given up, and its answer serves the next caller. Every call still starts or
// joins a lookup, so a changed address is noticed. The zero value is ready to use, from any goroutine.
type Resolver struct {
	// Source looks up a name. If it is nil, the system's resolver does.
	Source func(ctx context.Context, host string) ([]netip.Addr, error)

	mu      sync.Mutex
	running map[string]*lookup
	answers map[string][]netip.Addr // answers holds the last answer for each name.
}

// lookup is one query in progress. addresses and err are valid once done is closed.
type lookup struct {
	began     time.Time
	done      chan struct{}
	addresses []netip.Addr
	err       error
}

// Lookup returns the addresses of host, which may also be an IP address. If the name servers are slow or fail, it
// returns their last answer. The caller must not change the result.
func (r *Resolver) Lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address}, nil
	}
	l, last := r.start(host)
	var tooSlow <-chan time.Time
	switch {
	case l == nil && last == nil:
		return nil, fmt.Errorf("resolve %s: %d other names are waiting for the name servers", host, maxLookups)
	case l == nil:
		return last, nil
	case last != nil:
		tooSlow = time.After(freshWithin - time.Since(l.began))
	}
	select {
	case <-l.done:
		return l.addresses, l.err
	case <-tooSlow:
		return last, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("resolve %s: no answer yet from the name servers in /etc/resolv.conf: %w", host, ctx.Err())
	}
}

// start returns the running lookup of host, which it starts if necessary, and the last answer. The lookup is nil if too
// many are running.
func (r *Resolver) start(host string) (*lookup, []netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running == nil {
		r.running, r.answers = map[string]*lookup{}, map[string][]netip.Addr{}
	}
	l := r.running[host]
	if l == nil && len(r.running) < maxLookups {
		l = &lookup{began: time.Now(), done: make(chan struct{})}
		r.running[host] = l
		go r.run(host, l)
	}
	return l, r.answers[host]
}

func (r *Resolver) run(host string, l *lookup) {
	defer close(l.done)
	ctx, cancel := context.WithTimeout(context.Background(), LookupTimeout)
	defer cancel()
	source := r.Source
	if source == nil {
		source = System
	}
	l.addresses, l.err = source(ctx, host)

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.running, host)
	var dns *net.DNSError
	switch last := r.answers[host]; {
	case l.err == nil:
		if last == nil && len(r.answers) >= maxAnswers {
			clear(r.answers)
		}
		r.answers[host] = l.addresses
	case errors.As(l.err, &dns) && dns.IsNotFound:
		delete(r.answers, host)
	case last != nil:
		l.addresses, l.err = last, nil
	}
}

// System looks up a name with the system's resolver, which reads /etc/hosts and asks the name servers.
func System(ctx context.Context, host string) ([]netip.Addr, error) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range found {
		found[i] = found[i].Unmap()
	}
	return found, err
}
