package degraded

import (
	"slices"
	"time"

	"rollcall/view"
)

const (
	tickInterval = 100 * time.Millisecond // tickInterval is the time between two batches of a trial.
	controls     = 4                      // controls is the number of peers in each cell besides the suspect's.
	// A trial sends as many pings per cell and tick as it needs to expect one loss, within these limits.
	tickPingsMin, tickPingsMax = 8, 64
	// smallPings is the number of small pings to the suspect per tick, which reveal an MTU black hole.
	smallPings = 2
	// compareAfter is the number of losses after which a trial also pings the controls. Most trials follow a stray loss
	// and end before that.
	compareAfter = 3
	// cleanLosses is the number of losses that a cell would have had at the suspect's rate before its pings may end.
	// A cell that has lost nothing needs only flawlessLosses.
	cleanLosses, flawlessLosses = 40, 16
	// flawlessWindowLosses is the same for one window, at the suspect's lowest rate, which is about half of its mean.
	flawlessWindowLosses = flawlessLosses / 2
	// similarRatio is the largest factor by which another path may lose less than the suspect's and share its fault.
	similarRatio = 4
	// lossMin is the smallest loss rate of round trips that is a fault.
	lossMin = 0.004
	// unevenFlows is the chi-squared statistic above which loss depends on the flow. Random loss gives about Flows.
	unevenFlows = 80
)

// These are the cells of a trial.
const (
	cellSuspect   = iota
	cellNear      // cellNear contains members of this node's group.
	cellNeighbors // cellNeighbors contains members of the suspect's group, if that is another group.
	cellFar       // cellFar contains members of further groups, if the suspect is in another group.
	cells
)

// trial tests whether the path to one peer loses packets steadily, and how far that loss extends.
type trial struct {
	suspicion
	self     view.Identity
	cells    [cells]cell
	small    count        // small counts the small pings to the suspect.
	flows    [Flows]count // flows counts the full-size pings to the suspect by flow.
	dark     int          // dark is the number of ticks in which the suspect answered no full-size ping.
	bright   int          // bright is the number of ticks in which the suspect answered every full-size ping.
	batches  int          // batches is the number of batches that were evaluated.
	lastSent time.Time
	turn     int // turn rotates the pings over the peers of a cell.
	ended    bool
}

// cell is a set of peers that a trial pings at the same rate as the suspect.
type cell struct {
	series
	peers  []view.Identity
	counts [controls]count
}

// nextProbes returns the pings of one tick.
func (t *trial) nextProbes() []probe {
	seen := t.cells[cellSuspect].total
	// The first losses are known only after the reply timeout. Until then, the expected loss sets the rate.
	n := tickPingsMax
	if seen.lost > 0 {
		n = seen.sent / seen.lost
	} else if t.expected > lossMin {
		n = max(int(1/t.expected), seen.sent)
	}
	n = min(max(n, tickPingsMin), tickPingsMax)
	active, small := 1, 0
	if seen.lost >= compareAfter || t.renews != nil {
		active, small = cells, smallPings
	}
	probes := make([]probe, 0, n*active+small)
	// The cells alternate, so that a queue that overflows during the batch affects all of them alike.
	for i := range n {
		for c := range active {
			if peers := t.cells[c].peers; len(peers) > 0 && !t.isSettled(c) {
				path := (t.turn + i) % len(peers)
				probes = append(probes, probe{peer: &peers[path], rail: uint8(t.rail), cell: uint8(c), path: uint8(path), full: true})
			}
		}
	}
	for range small {
		probes = append(probes, probe{peer: &t.peer, rail: uint8(t.rail)})
	}
	t.turn += n
	return probes
}

// isSettled reports whether a cell needs no further pings. A cell whose loss has paused can no longer be lossy. Light
// loss also pauses by chance, so the cell must have had enough pings to show whether it is clean.
func (t *trial) isSettled(index int) bool {
	c := &t.cells[index]
	expected := float64(c.total.sent) * t.loss()
	return c.paused && (expected >= cleanLosses || c.total.lost == 0 && expected >= flawlessLosses)
}

// isUndecidable reports whether a cell that gets no further pings is neither clean nor lossy.
func (t *trial) isUndecidable() bool {
	return slices.ContainsFunc([]int{cellNear, cellNeighbors, cellFar}, func(c int) bool {
		return t.isSettled(c) && t.grade(c, t.code()) == unclear
	})
}

// settledControl returns the control nearest to the suspect that the trial has stopped pinging, or nil.
func (t *trial) settledControl() *view.Identity {
	for _, c := range [...]int{cellNeighbors, cellNear, cellFar} {
		if t.isSettled(c) {
			return &t.cells[c].peers[0]
		}
	}
	return nil
}

// add counts the outcomes of one tick.
func (t *trial) add(probes []probe) {
	if t.cells[cellSuspect].total.lost == 0 && slices.ContainsFunc(probes, isLostToSuspect) {
		t.discardEvidence()
	}
	var tick [cells]count
	for i := range probes {
		p := &probes[i]
		c := count{sent: 1}
		if p.outcome == Lost {
			c.lost = 1
		} else if p.outcome != Answered {
			continue
		}
		if !p.full {
			t.small.add(c)
			continue
		}
		tick[p.cell].add(c)
		t.cells[p.cell].counts[p.path].add(c)
		if p.cell == cellSuspect {
			t.flows[p.flow].add(c)
		}
	}
	for c := range t.cells {
		t.cells[c].add(tick[c])
	}
	if c := tick[cellSuspect]; c.sent > 0 && c.lost == c.sent {
		t.dark++
	} else if c.sent > 0 && c.lost == 0 {
		t.bright++
	}
	t.batches++
}

func isLostToSuspect(p probe) bool { return p.full && p.cell == cellSuspect && p.outcome == Lost }

// discardEvidence makes the evidence begin with the first loss. A stray loss may have started the trial just before a
// fault, and the healthy ticks would then distort the symptom and count toward the fault's duration.
func (t *trial) discardEvidence() {
	t.small, t.flows, t.bright = count{}, [Flows]count{}, 0
	for i := range t.cells {
		t.cells[i] = cell{peers: t.cells[i].peers}
	}
}

// ticks returns the length of the evidence about the suspect.
func (t *trial) ticks() int { return t.cells[cellSuspect].ticks }

// loss returns the loss rate of the path to the suspect.
func (t *trial) loss() float64 { return t.cells[cellSuspect].total.rate() }

// isRefuted reports whether the loss has paused, or the suspect cannot be pinged.
func (t *trial) isRefuted() bool {
	return t.cells[cellSuspect].paused || t.ticks() == 0 && t.batches >= windowTicks
}

// claim returns what the evidence so far shows. The result is false if the evidence fits no single explanation.
func (t *trial) claim() (claim, bool) {
	code := t.code()
	c := claim{Symptom: Symptom{Code: code, Rail: t.rail, Loss: t.loss()}, Extent: t.extent(code), Node: t.self.Name, Count: 1}
	switch c.Extent {
	case extentPeer:
		c.Peer, c.PeerGroup = t.peer.Name, t.peer.Group
	case extentGroup:
		c.PeerGroup = t.peer.Group
	}
	return c, c.Extent != "" && c.Loss >= lossMin
}

func (t *trial) code() Code {
	loss := t.loss()
	switch {
	case loss > 0.9 && t.small.sent > 0 && t.small.rate() < 0.5:
		return CodeMTU
	case loss > 0.99:
		return CodeUnreachable
	case t.unevenness() > unevenFlows:
		return CodeFlows
	case min(t.dark, t.bright)*16 >= t.ticks():
		return CodeFlapping
	}
	return CodeLoss
}

// unevenness returns the chi-squared statistic for the hypothesis that all flows have the same loss rate.
func (t *trial) unevenness() (sum float64) {
	p := t.loss()
	for _, f := range t.flows {
		if variance := float64(f.sent) * p * (1 - p); variance > 0 {
			excess := float64(f.lost) - float64(f.sent)*p
			sum += excess * excess / variance
		}
	}
	return sum
}

// extent returns how far the loss reaches, or an empty string if that is unclear.
func (t *trial) extent(code Code) extent {
	near, neighbors, far := t.grade(cellNear, code), t.grade(cellNeighbors, code), t.grade(cellFar, code)
	switch {
	case near == lossy:
		return extentAll
	case near == unclear || neighbors == unclear:
		return ""
	case neighbors == clean:
		return extentPeer
	case far == unclear:
		return ""
	case far == lossy && near == empty:
		return extentAll
	case far == lossy:
		return extentFar
	case neighbors == lossy:
		return extentGroup
	}
	return extentPeer
}

// wasCleanForWindow reports whether a cell lost nothing for a whole window, while the suspect lost too much in every
// window for that to be chance. Any other loss of the cell is then a burst, which has another cause.
func (t *trial) wasCleanForWindow(c *cell) bool {
	return float64(c.flawless)*t.cells[cellSuspect].low >= flawlessWindowLosses
}

// grade is the result of comparing a cell with the suspect.
type grade int

const (
	empty grade = iota // The cluster has no such peers.
	clean
	lossy
	unclear
)

// grade compares a cell with the suspect. A control may have a fault of its own, so a cell is lossy only if all of its
// peers are, and clean if half of them are. If the loss depends on the flow, a control may instead escape the fault by
// chance, so the two requirements are exchanged.
func (t *trial) grade(index int, code Code) grade {
	c := &t.cells[index]
	if len(c.peers) == 0 {
		return empty
	}
	threshold := t.loss() / similarRatio
	if code == CodeFlows {
		threshold /= 2
	}
	measured, affected := 0, 0
	for _, path := range c.counts {
		if path.sent > 0 {
			measured++
			if path.rate() >= threshold {
				affected++
			}
		}
	}
	isLossy, isClean := affected == measured, 2*affected <= measured
	if code == CodeFlows {
		isLossy, isClean = !isClean, affected == 0
	}
	switch {
	case measured > 0 && isClean, t.wasCleanForWindow(c):
		return clean
	case measured > 0 && isLossy && !c.paused:
		return lossy
	}
	return unclear
}
