package degraded

import (
	"slices"

	"rollcall/view"
)

// ContactRate is the number of first contacts per second that the screens and TCP probes of all nodes make together.
// A node that has had no new peer for a while may be one contact ahead of its share.
//
// The first packet to a peer can cost a broadcast, which interrupts every host on the rail. On InfiniBand it always
// does, and both ends also ask the subnet manager for a path. Without a limit, 2,000 nodes that start together would
// make 380,000 first contacts in 40 s.
const ContactRate = 1000

// contactsSlack is the number of first contacts after which a node forgets the peers that have left the view.
const contactsSlack = 256

// contacts holds the peers that this node has probed, and limits how fast their number grows. A new incarnation is a
// new peer, because the outage of a link also empties the neighbor tables.
type contacts struct {
	known map[view.Identity]bool
	order []view.Identity // order lists the keys of known.
	kept  int             // kept is the length that order had after the last call of forgetAbsent.
	// credit is the number of first contacts that the node may make now. A trial can make it negative.
	credit float64
}

// refill adds this node's share of ContactRate for one screen.
func (c *contacts) refill(r *roster) {
	if r.own == nil {
		return
	}
	nodes := 0
	for _, g := range r.Groups {
		nodes += len(g.Members)
	}
	c.credit = min(c.credit, 1) + ContactRate*ScreenInterval.Seconds()/float64(nodes)
	if len(c.order) > c.kept+contactsSlack {
		c.forgetAbsent(r)
	}
}

func (c *contacts) forgetAbsent(r *roster) {
	c.order = slices.DeleteFunc(c.order, func(peer view.Identity) bool { return !r.contains(peer) })
	c.kept = len(c.order)
	c.known = make(map[view.Identity]bool, len(c.order))
	for _, peer := range c.order {
		c.known[peer] = true
	}
}

func (c *contacts) isKnown(peer view.Identity) bool { return c.known[peer] }

// admit reports whether the node may probe a peer now, and pays for a first contact.
func (c *contacts) admit(peer view.Identity) bool {
	if c.credit >= 1 {
		c.add(peer)
	}
	return c.known[peer]
}

// add pays for a first contact even without credit. A trial cannot wait, so the next screens repay the debt.
func (c *contacts) add(peer view.Identity) {
	if !c.known[peer] {
		c.known[peer] = true
		c.order = append(c.order, peer)
		c.credit--
	}
}

// preferKnown returns the known peers of a list, and as many of its other peers as are needed to reach a length of n.
func (c *contacts) preferKnown(list []view.Identity, n int) []view.Identity {
	for _, peer := range list {
		if c.known[peer] {
			n--
		}
	}
	return slices.DeleteFunc(list, func(peer view.Identity) bool {
		if c.known[peer] {
			return false
		}
		n--
		return n < 0
	})
}

// admitAll replaces each peer that the node may not contact yet with a known one, so that a screen finds a lossy link
// from the start. It returns nothing if the node knows no peer.
func (m *Machine) admitAll(peers []*view.Identity) []*view.Identity {
	const stride = 13 // Neither the near nor the far peers always come first.
	for i := range peers {
		m.contacts.admit(*peers[(m.screens+i)*stride%len(peers)])
	}
	for i, peer := range peers {
		if m.contacts.isKnown(*peer) {
			continue
		}
		lists := [2][]view.Identity{m.roster.own.Members, m.roster.farPeers()}
		if peer.Group != m.roster.self.Group {
			slices.Reverse(lists[:])
		}
		substitute, ok := m.pick(lists[0], m.contacts.isKnown)
		if !ok {
			substitute, ok = m.pick(lists[1], m.contacts.isKnown)
		}
		if !ok {
			return nil
		}
		peers[i] = &substitute
	}
	return peers
}
