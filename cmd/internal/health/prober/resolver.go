package prober

import (
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/host/quiet"
)

const (
	// neighborLife is the time after which Linux may forget an unused neighbor (the default of gc_stale_time).
	neighborLife = time.Minute
	// routeLife is the time after which the route to a peer that is still being pinged is looked up again.
	routeLife = time.Hour
	// arpReplyWait is the shortest time that Send waits for the replies to ARP requests.
	arpReplyWait = 2 * time.Millisecond
	// resolveTimeout is the longest time for which Send waits for the resolver.
	resolveTimeout = 250 * time.Millisecond
)

// resolver sends, together with a batch of pings, the requests that those pings would make the kernel send.
//
//   - The kernel would broadcast an ARP request for each new peer, so a full group that starts would send 32,640 of them
//     to every host. The resolver instead sends the request to the hardware address in the peer's endpoint. IPv6 does
//     not need that, because it solicits a neighbor through a multicast group that few hosts join.
//   - The kernel would verify a stale neighbor 5 s after a ping, which interrupts the jobs of both hosts once more. The
//     resolver instead follows the ping with the same unicast request, to the hardware address in the kernel's entry.
//
// The resolver writes no hardware address to the neighbor table and confirms no entry, because a wrong one would cut
// off jobs. Only a reply from the neighbor's IP stack does so. After any failure, the kernel resolves and verifies its
// neighbors as usual, so errors are ignored.
type resolver struct {
	routes map[neighbor]route     // routes holds the route to each peer that was pinged recently.
	asked  map[neighbor]time.Time // asked holds the time of the last request to the next hop of each route.
	busy   atomic.Bool            // busy is true while a goroutine answers queries.
	open   func(needsRoutes bool) (querier, error)
	after  func(time.Duration, func()) (stop func())
}

// querier is implemented by tables.
type querier interface {
	answer([]query)
	close()
}

func newResolver() *resolver {
	return &resolver{routes: map[neighbor]route{}, asked: map[neighbor]time.Time{}, open: openTables, after: quiet.AfterFunc}
}

// neighbor identifies a host by the index of a device and an address.
type neighbor struct {
	device  int
	address netip.Addr
}

// route is the resolver's knowledge of the way to a peer. An outdated route only verifies an entry needlessly.
type route struct {
	hop     netip.Addr // hop is the peer or its gateway. It is the zero address if the kernel must verify that neighbor.
	pinged  time.Time
	retryAt time.Time // retryAt is when the lookup is repeated.
}

// query holds what the kernel's tables must reveal about one ping of a batch.
type query struct {
	ping       int // ping is an index into the batch.
	device     int
	name       string // name is that of the device.
	from, peer netip.Addr
	// needsRoute is true if the query looks up hop, and resolves a new peer. Otherwise it prepares the verification of hop.
	needsRoute bool
	hop        netip.Addr
	// fromMAC and toMAC are the hardware addresses for an ARP request. If either is zero, no request may be sent.
	fromMAC, toMAC [6]byte
	err            error // err is the reason why the route could not be looked up.
}

// prepare resolves the new peers of a batch, and returns the queries for which rail.solicit must follow the ping.
func (r *resolver) prepare(rails []rail, pings []Ping, now time.Time) []query {
	queries := r.resolve(r.queriesFor(rails, pings, now))
	if slices.ContainsFunc(queries, needsRoute) {
		r.learnRoutes(queries, now)
		for i := range rails {
			rails[i].verifyAfter = rails[i].readVerifyAfter()
		}
	}
	return slices.DeleteFunc(queries, needsRoute)
}

func needsRoute(q query) bool { return q.needsRoute }

// queriesFor records the peers of a batch. It returns a query for each unknown route, and for each next hop that is due
// to be verified.
func (r *resolver) queriesFor(rails []rail, pings []Ping, now time.Time) (queries []query) {
	for i := range pings {
		p := &pings[i]
		if p.Rail < 0 || p.Rail >= len(rails) || !rails[p.Rail].canSolicit(p) {
			continue
		}
		on := &rails[p.Rail]
		peer := neighbor{on.device.index, p.To.UDP.Addr().Unmap()}
		way := r.routes[peer]
		q := query{ping: i, device: peer.device, name: on.Interface, from: on.Address.Unmap(), peer: peer.address}
		if hop := (neighbor{peer.device, way.hop}); !now.Before(way.retryAt) || now.Sub(way.pinged) >= neighborLife {
			way = route{retryAt: now.Add(neighborLife)}
			q.needsRoute, q.toMAC = true, p.To.MAC
			queries = append(queries, q)
		} else if way.hop.IsValid() && now.Sub(r.asked[hop]) >= on.verifyAfter {
			r.asked[hop] = now
			q.hop = way.hop
			queries = append(queries, q)
		}
		way.pinged = now
		r.routes[peer] = way
	}
	if slices.ContainsFunc(queries, needsRoute) {
		r.forgetUnused(now)
	}
	return queries
}

// canSolicit reports whether the resolver knows the requests for a ping's network. It leaves IPv4 without Ethernet, as
// on InfiniBand, to the kernel.
func (r *rail) canSolicit(p *Ping) bool {
	address := p.To.UDP.Addr().Unmap()
	if !r.usesUDP || !r.Address.IsValid() || r.device.index == 0 {
		return false
	}
	if r.isIPv4() {
		return address.Is4() && p.To.MAC != [6]byte{}
	}
	return address.Is6()
}

func (r *resolver) forgetUnused(now time.Time) {
	maps.DeleteFunc(r.routes, func(_ neighbor, way route) bool { return now.Sub(way.pinged) >= neighborLife })
	used := map[neighbor]bool{}
	for peer, way := range r.routes {
		used[neighbor{peer.device, way.hop}] = true
	}
	maps.DeleteFunc(r.asked, func(hop neighbor, _ time.Time) bool { return !used[hop] })
}

func (r *resolver) learnRoutes(queries []query, now time.Time) {
	for _, q := range queries {
		if !q.needsRoute || q.err != nil {
			continue
		}
		r.routes[neighbor{q.device, q.peer}] = route{hop: q.hop, pinged: now, retryAt: now.Add(routeLife)}
		if hop := (neighbor{q.device, q.hop}); r.asked[hop].IsZero() {
			r.asked[hop] = now
		}
	}
}

// resolve returns the queries with their answers, or nil. The kernel's tables need its RTNL lock, which a stuck driver
// can hold, so a goroutine does the work. While that goroutine is stuck, resolve returns immediately.
func (r *resolver) resolve(queries []query) []query {
	if !slices.ContainsFunc(queries, func(q query) bool { return q.needsRoute || q.hop.Is4() }) {
		return queries
	}
	if r.busy.Load() {
		return nil
	}
	kernel, err := r.open(slices.ContainsFunc(queries, needsRoute))
	if err != nil {
		return nil
	}
	r.busy.Store(true)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer r.busy.Store(false)
		defer kernel.close()
		kernel.answer(queries)
	}()
	timeout := make(chan struct{})
	defer r.after(resolveTimeout, func() { close(timeout) })()
	select {
	case <-done:
		return queries
	case <-timeout:
		return nil
	}
}
