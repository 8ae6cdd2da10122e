package degraded

import (
	"time"

	"rollcall/view"
)

// resultSlack is how long after the reply timeout a batch waits for missing results.
const resultSlack = time.Second

// batch is the pings of one screen, or of one tick of a trial. Their IDs are consecutive.
type batch struct {
	trial    *trial // trial is nil for a screen.
	sent     time.Time
	first    uint32 // first is the ID of the first ping.
	probes   []probe
	answered int // answered is the number of probes that have a result.
}

// probe is a ping that was sent, with its outcome.
type probe struct {
	peer       *view.Identity
	rail, flow uint8
	cell, path uint8 // cell and path locate the peer in the batch's trial.
	full, done bool
	outcome    Outcome
}

// transmit adds the probes to the output, and keeps them until their results are complete.
func (m *Machine) transmit(t *trial, probes []probe) {
	m.batches = append(m.batches, batch{trial: t, sent: m.now, first: m.nextID, probes: probes})
	for i := range probes {
		p := &probes[i]
		m.contacts.add(*p.peer)
		p.flow = uint8(m.random.below(Flows))
		m.out.Pings = append(m.out.Pings, Ping{ID: m.nextID, Peer: *p.peer, Rail: p.rail, Flow: p.flow, Full: p.full, IsTrial: t != nil})
		m.nextID++
	}
}

// record stores results. It ignores unknown and repeated IDs.
func (m *Machine) record(results []Result) {
	at := 0 // Results mostly arrive in order, so each search starts at the previous batch.
	for _, r := range results {
		for range m.batches {
			b := &m.batches[at]
			if i := r.ID - b.first; i < uint32(len(b.probes)) {
				if p := &b.probes[i]; !p.done {
					p.done, p.outcome = true, r.Outcome
					b.answered++
				}
				break
			}
			at = (at + 1) % len(m.batches)
		}
	}
}

// evaluateBatches passes on the batches that are complete or overdue, in the order in which they were sent.
func (m *Machine) evaluateBatches() {
	n := 0
	for ; n < len(m.batches); n++ {
		b := &m.batches[n]
		if b.answered < len(b.probes) && m.now.Sub(b.sent) < m.config.ReplyTimeout+resultSlack {
			break
		}
		if b.trial == nil {
			m.evaluateScreen(b.probes)
		} else if !b.trial.ended {
			b.trial.add(b.probes)
			m.evaluateTrial(b.trial)
		}
	}
	rest := copy(m.batches, m.batches[n:])
	clear(m.batches[rest:])
	m.batches = m.batches[:rest]
}
