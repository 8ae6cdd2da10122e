package prober

import (
	"maps"
	"sync/atomic"
	"time"
)

const (
	// neighborLife is the time after which Linux may forget an unused neighbor (the default of gc_stale_time).
	neighborLife = time.Minute
	// arpReplyWait is the shortest time that Send waits for the replies to ARP requests.
	arpReplyWait = 2 * time.Millisecond
	// resolveTimeout is the longest time for which Send waits for the resolver.
	resolveTimeout = 250 * time.Millisecond
)

// resolver makes the kernel learn the hardware addresses of new peers without broadcasts. The kernel would broadcast
// one ARP request for each pair of nodes, so a full group that starts would send 32,640 of them to every host. The
// resolver instead sends each request to the hardware address in the peer's endpoint.
//
// The resolver writes no hardware address to the neighbor table, because a wrong one would cut off jobs. The kernel
// learns it from the peer's reply. After any failure, the kernel broadcasts as usual, so errors are ignored.
//
// IPv6 needs no resolver, because it solicits a neighbor through a multicast group that few hosts join.
type resolver struct {
	pinged map[neighbor]time.Time // pinged holds the time of the last ping to each recent peer.
	busy   atomic.Bool            // busy is true while a goroutine sends requests.
	open   func() (requestSender, error)
}

// requestSender is implemented by arpSender.
type requestSender interface {
	sendAll([]arpRequest) (sent bool)
	close()
}

func newResolver() *resolver {
	return &resolver{pinged: map[neighbor]time.Time{}, open: func() (requestSender, error) { return openARPSender() }}
}

// neighbor identifies a peer by the index of a device and an IPv4 address.
type neighbor struct {
	device  int
	address [4]byte
}

// requestsFor records the peers of a batch, and returns a request for each one that has not been pinged recently.
func (r *resolver) requestsFor(rails []rail, pings []Ping, now time.Time) (requests []arpRequest) {
	for _, p := range pings {
		address := p.To.UDP.Addr().Unmap()
		if p.Rail < 0 || p.Rail >= len(rails) || !rails[p.Rail].usesUDP || !rails[p.Rail].isIPv4() {
			continue
		}
		if !address.Is4() || p.To.MAC == [6]byte{} {
			continue
		}
		peer := neighbor{rails[p.Rail].device.index, address.As4()}
		if now.Sub(r.pinged[peer]) >= neighborLife {
			requests = append(requests, arpRequest{peer.device, rails[p.Rail].Address.Unmap(), p.To})
		}
		r.pinged[peer] = now
	}
	if len(requests) > 0 {
		maps.DeleteFunc(r.pinged, func(_ neighbor, at time.Time) bool { return now.Sub(at) >= neighborLife })
	}
	return requests
}

// resolve sends the requests and leaves time for the replies. Netlink takes the kernel's RTNL lock, which a stuck
// driver can hold, so a goroutine does the work. While that goroutine is stuck, resolve returns immediately.
func (r *resolver) resolve(requests []arpRequest) {
	if len(requests) == 0 || r.busy.Load() {
		return
	}
	sender, err := r.open()
	if err != nil {
		return
	}
	r.busy.Store(true)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer r.busy.Store(false)
		defer sender.close()
		if sender.sendAll(requests) {
			time.Sleep(arpReplyWait)
		}
	}()
	select {
	case <-done:
	case <-time.After(resolveTimeout):
	}
}
