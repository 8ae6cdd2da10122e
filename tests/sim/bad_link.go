package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// BadLink describes a host's network port that works only in part, on all rails.
type BadLink struct {
	// Inbound and Outbound are the probabilities that the port drops a packet in each direction.
	Inbound  float64 `json:",omitempty"`
	Outbound float64 `json:",omitempty"`
	// Flap is the time for which the port is alternately up and down. If it is 0, the port stays up.
	Flap time.Duration `json:",omitempty"`
	// NoRoute makes the host drop everything that it sends to other groups.
	NoRoute bool `json:",omitempty"`
}

// String describes the link for traces.
func (b BadLink) String() string {
	return fmt.Sprintf("loss %.2f in and %.2f out, flap %v, no route %v", b.Inbound, b.Outbound, b.Flap, b.NoRoute)
}

func (b *BadLink) isDown(now time.Duration) bool { return b.Flap != 0 && now/b.Flap%2 == 1 }

// isSevere reports whether the link is so bad that its host must not keep leading.
func (b *BadLink) isSevere(interval time.Duration) bool {
	return b.Flap >= 2*interval || b.Inbound+b.Outbound >= 0.4
}

// portsDrop decides at random whether the port of either host drops a packet between them.
func (w *World) portsDrop(from, to *host) bool {
	return from != to && (from.link.isDown(w.Now) || to.link.isDown(w.Now) || w.chance(from.link.Outbound) || w.chance(to.link.Inbound))
}

// retransmissionDelay draws the time that TCP loses at bad ports until a message gets through.
func (w *World) retransmissionDelay(from, to *host) (delay time.Duration) {
	if from.link.isDown(w.Now) || to.link.isDown(w.Now) {
		delay = max(from.link.Flap, to.link.Flap)
	}
	for backoff := backoffMin; backoff <= backoffMax && (w.chance(from.link.Outbound) || w.chance(to.link.Inbound)); backoff *= 2 {
		delay += backoff
	}
	return delay
}

// handOverWithin bounds the time for which a host with a severely bad link may keep leading. It includes the 10 s for
// which an idle daemon may sleep.
const handOverWithin = 15 * time.Second

// damageLeader gives the leader of a group a bad link until the network is healed.
func (w *World) damageLeader(group uint16, link BadLink) {
	h := w.leaderOf(0, group)
	if h == nil {
		return
	}
	w.tracef(h.id, "bad link", "%v", link)
	h.link, h.hadBadLink = link, true
	if link.NoRoute {
		w.cutFromOtherGroups(h)
	}
	w.After(handOverWithin, func() {
		if h.link == link && link.isSevere(w.Interval) && w.leaderOf(0, group) == h {
			w.fail("liveness", "%s leads its group %v after its link went bad (%v)", h.name, handOverWithin, link)
		}
	})
}

// cutFromOtherGroups drops everything that a host sends to other groups.
func (w *World) cutFromOtherGroups(h *host) {
	for _, other := range w.hosts {
		if other.group != h.group {
			w.cut(h.id, other.id, true)
		}
	}
}

// drawBadLinks returns the options of a run in which the link of a group's leader loses packets or flaps. The group has
// up to 256 hosts. In a quarter of the runs it is one of three groups, and its leader may lack a route instead.
func drawBadLinks(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x6261646c696e6b))
	size := pick(r, 4, 8, 16, 32, 48, 64, 64, 96, 128)
	if r.IntN(50) == 0 {
		size = 256
	}
	o, victim := layout(size), 0
	if r.IntN(4) == 0 {
		sizes, large := []int{3, 3, 3}, r.IntN(3)
		sizes[large] = min(size, 64)
		o, victim = layout(sizes...), 3*large
	}
	o.Seed, o.Class, o.Founders, o.Contacts, o.Quarantine = seed, BadLinks, 3, 3, 3
	o.Kernel, o.Multicast, o.Jitter = r.IntN(4) > 0, r.IntN(2) == 0, o.Latency
	if _, _, name := o.identify(victim); r.IntN(3) == 0 {
		o.Prefer = []string{name}
	}
	loss := 0.1 + 0.3*r.Float64()
	link := pick(r, BadLink{Inbound: loss, Outbound: loss}, BadLink{Inbound: loss, Outbound: loss}, BadLink{Inbound: 2 * loss},
		BadLink{Outbound: 2 * loss}, BadLink{Flap: logUniform(r, o.Interval/2, 6*o.Interval)})
	at := logUniform(r, time.Second, 5*time.Second)
	if len(o.Groups) > 1 && r.IntN(4) == 3 {
		link = BadLink{NoRoute: true}
	}
	o.Plan, o.Safety = []Injection{{At: at, Fault: faultBadLink, A: victim, Link: &link}}, int((at+handOverWithin)/o.Interval)+10
	return o
}
