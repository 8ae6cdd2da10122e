package prober

import (
	"maps"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/quiet"
)

const (
	// neighborLife is the time after which Linux may forget an unused neighbor (the default of gc_stale_time).
	neighborLife = time.Minute
	// routeLife is the time after which the route to a peer that is still being pinged is looked up again.
	routeLife = time.Hour
	// renewWithin is the longest time between two requests to a neighbor that is pinged. A packet does not count as a use
	// of an entry that has not expired, so Linux could otherwise forget the neighbor between two pings.
	renewWithin = neighborLife - 5*time.Second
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
//     resolver instead follows the batch with the same unicast request, to the hardware address in the kernel's entry.
//     It lets the entry expire first if possible, because an early renewal delays the discovery of a lost address.
//
// The resolver writes no hardware address to the neighbor table and confirms no entry, because a wrong one would cut
// off jobs. Only a reply from the neighbor's IP stack does so. After any failure, the kernel resolves and verifies its
// neighbors as usual, so errors are ignored.
type resolver struct {
	routes map[neighbor]route   // routes holds the route to each peer that was pinged recently.
	hops   map[neighbor]nextHop // hops holds the next hop of each route.
	busy   atomic.Bool          // busy is true while a goroutine answers queries.
	open   func(needsRoutes bool) (querier, error)
	after  func(time.Duration, func()) (stop func())
}

// querier is implemented by tables.
type querier interface {
	answer([]query)
	close()
}

func newResolver() *resolver {
	return &resolver{routes: map[neighbor]route{}, hops: map[neighbor]nextHop{}, open: openTables, after: quiet.AfterFunc}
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

// nextHop is the resolver's knowledge of a neighbor through which pings leave.
type nextHop struct {
	rail   int
	pinged time.Time
	gap    time.Duration // gap is the time between the last two batches that used the neighbor.
	asked  time.Time     // asked is the time of the last request, or else of the first ping.
}

// query asks the kernel's tables about a new peer or about a next hop.
type query struct {
	rail       int
	device     int
	name       string // name is that of the device.
	from, peer netip.Addr
	// needsRoute is true if the query looks up hop, and resolves a new peer. Otherwise it reads the entry of hop.
	needsRoute bool
	hop        netip.Addr
	state      uint16 // state is that of the entry of hop.
	// fromMAC and toMAC are the hardware addresses for an ARP request. If either is zero, no request may be sent.
	fromMAC, toMAC [6]byte
	err            error // err is the reason why the route could not be looked up.
}

func newQuery(rails []rail, index int) query {
	on := &rails[index]
	return query{rail: index, device: on.device.index, name: on.Interface, from: on.Address.Unmap()}
}

// prepare records the peers of a batch, and resolves the new ones.
func (r *resolver) prepare(rails []rail, pings []Ping, now time.Time) {
	queries := r.resolve(r.routeQueries(rails, pings, now))
	if len(queries) == 0 {
		return
	}
	r.learnRoutes(queries, now)
	for i := range rails {
		rails[i].trustedFor = rails[i].readTrustedFor()
	}
}

// verify sends the requests that are due after the pings of a batch. now is the time that prepare got.
func (r *resolver) verify(rails []rail, now time.Time) {
	for _, q := range r.resolve(r.entryQueries(rails, now)) {
		at := neighbor{q.device, q.hop}
		// Without a reply, the kernel verifies the neighbor itself.
		if hop := r.hops[at]; hop.needsRequest(q.state, now) && rails[q.rail].solicit(&q) == nil {
			hop.asked = now
			r.hops[at] = hop
		}
	}
}

// needsRequest reports whether the kernel is about to verify the neighbor, or could forget it before the next ping.
func (h *nextHop) needsRequest(state uint16, now time.Time) bool {
	return state == unix.NUD_DELAY || state == unix.NUD_REACHABLE && now.Sub(h.asked)+h.gap >= renewWithin
}

// entryQueries returns a query for each next hop of the batch whose entry may have expired.
func (r *resolver) entryQueries(rails []rail, now time.Time) (queries []query) {
	for at, hop := range r.hops {
		if on := &rails[hop.rail]; hop.pinged.Equal(now) && on.hasSent && now.Sub(hop.asked) >= on.trustedFor {
			q := newQuery(rails, hop.rail)
			q.hop = at.address
			queries = append(queries, q)
		}
	}
	return queries
}

// routeQueries records the peers of a batch, and returns a query for each unknown route.
func (r *resolver) routeQueries(rails []rail, pings []Ping, now time.Time) (queries []query) {
	for i := range pings {
		p := &pings[i]
		if p.Rail < 0 || p.Rail >= len(rails) || !rails[p.Rail].canSolicit(p) {
			continue
		}
		peer := neighbor{rails[p.Rail].device.index, p.To.UDP.Addr().Unmap()}
		way := r.routes[peer]
		if !now.Before(way.retryAt) || now.Sub(way.pinged) >= neighborLife {
			way = route{retryAt: now.Add(neighborLife)}
			q := newQuery(rails, p.Rail)
			q.needsRoute, q.peer, q.toMAC = true, peer.address, p.To.MAC
			queries = append(queries, q)
		}
		way.pinged = now
		r.use(peer, way, p.Rail)
	}
	if len(queries) > 0 {
		maps.DeleteFunc(r.routes, func(_ neighbor, way route) bool { return now.Sub(way.pinged) >= neighborLife })
		maps.DeleteFunc(r.hops, func(_ neighbor, hop nextHop) bool { return now.Sub(hop.pinged) >= neighborLife })
	}
	return queries
}

// use records the route of a ping.
func (r *resolver) use(peer neighbor, way route, rail int) {
	if r.routes[peer] = way; !way.hop.IsValid() {
		return
	}
	at := neighbor{peer.device, way.hop}
	switch hop, known := r.hops[at]; {
	case !known:
		r.hops[at] = nextHop{rail: rail, pinged: way.pinged, asked: way.pinged}
	case way.pinged.After(hop.pinged):
		r.hops[at] = nextHop{rail: rail, pinged: way.pinged, gap: way.pinged.Sub(hop.pinged), asked: hop.asked}
	}
}

// forget must follow a change of the rails, on which the routes and next hops depend.
func (r *resolver) forget() {
	clear(r.routes)
	clear(r.hops)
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

func (r *resolver) learnRoutes(queries []query, now time.Time) {
	for _, q := range queries {
		if q.err == nil {
			r.use(neighbor{q.device, q.peer}, route{hop: q.hop, pinged: now, retryAt: now.Add(routeLife)}, q.rail)
		}
	}
}

// resolve returns queries of one kind with their answers, or nil. The kernel's tables need its RTNL lock, which a stuck
// driver can hold, so a goroutine does the work. While that goroutine is stuck, resolve returns immediately.
func (r *resolver) resolve(queries []query) []query {
	if len(queries) == 0 || r.busy.Load() {
		return nil
	}
	kernel, err := r.open(queries[0].needsRoute)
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
