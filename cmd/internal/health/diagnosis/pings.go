package diagnosis

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/health/prober"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// pinger sends the state machine's pings, and translates their results.
type pinger struct {
	state     *snapshot.State
	directory *directory
	plane     func() plane.Options
	prober    *prober.Prober
	peers     map[uint64]view.Identity // peers holds the destination of each outstanding ping, by ID.

	// These buffers are reused for each batch.
	pings     []prober.Ping
	collected []prober.Result
	results   []degraded.Result
}

func newPinger(state *snapshot.State, d *directory, plane func() plane.Options) *pinger {
	return &pinger{
		state: state, directory: d, plane: plane, prober: prober.New(prober.Options{Options: plane()}), peers: map[uint64]view.Identity{},
	}
}

func (p *pinger) close() { p.prober.Close() }

// send sends a batch, except for the pings to peers that would not answer or whose address is unknown.
func (p *pinger) send(ctx context.Context, batch []degraded.Ping) {
	if len(batch) == 0 {
		return
	}
	cfg := p.state.Config
	p.pings = p.pings[:0]
	for _, ping := range batch {
		if ping.IsTrial {
			p.directory.confirm(ctx, ping.Peer)
		}
		if rails := p.directory.rails(ctx, ping.Peer); int(ping.Rail) < len(rails) {
			p.peers[uint64(ping.ID)] = ping.Peer
			p.pings = append(p.pings, prober.Ping{
				ID: uint64(ping.ID), Rail: int(ping.Rail), To: rails[ping.Rail], Full: ping.Full, Flow: ping.Flow, DSCP: cfg.ProbeDSCP,
			})
		}
	}
	p.prober.Configure(prober.Options{Options: p.plane(), Key: p.state.Register().Key, Timeout: replyTimeout(cfg)})
	p.prober.Send(p.pings)
}

// withoutMissingRails removes the pings to interfaces that are known to be missing, so that one fault is one finding.
func withoutMissingRails(pings []degraded.Ping, findings []degraded.Finding, interfaces []string) []degraded.Ping {
	for _, f := range findings {
		if f.Code == degraded.Code(publish.CodeNoInterface) {
			pings = slices.DeleteFunc(pings, func(p degraded.Ping) bool {
				return interfaces[p.Rail] == f.Check && f.Degrades(p.Peer.Name)
			})
		}
	}
	return pings
}

// replyTimeout returns the time after which a ping is lost. A peer that is silent for this long leaves the view, so a
// member whose daemon answers through a socket and is only busy loses no ping.
func replyTimeout(cfg *config.Config) time.Duration {
	return max(prober.TimeoutMin, time.Duration(cfg.Rounds+2)*cfg.Interval)
}

// collect returns the results that have become final since the last call. They are valid until the next call.
func (p *pinger) collect(ctx context.Context) []degraded.Result {
	p.collected, p.results = p.prober.Collect(p.collected[:0]), p.results[:0]
	for _, r := range p.collected {
		peer, outcome := p.peers[r.ID], degraded.Skipped
		delete(p.peers, r.ID)
		switch {
		case r.Outcome == prober.Answered:
			p.directory.noteAnswer(peer)
			outcome = degraded.Answered
		case r.Outcome == prober.Lost && p.directory.noteLoss(ctx, peer):
			outcome = degraded.Lost
		}
		p.results = append(p.results, degraded.Result{ID: uint32(r.ID), Outcome: outcome})
	}
	results := p.results
	if len(p.peers) == 0 && cap(p.collected) > prober.IdleBufferMax { // A map does not shrink either.
		p.peers, p.pings, p.collected, p.results = map[uint64]view.Identity{}, nil, nil, nil
	}
	return results
}
