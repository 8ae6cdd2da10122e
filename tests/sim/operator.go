package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file plays the operator, who shuts a cluster down, and who follows docs/troubleshoot.md after hosts are lost.

// drawShutdowns returns the options of a run in which an operator shuts the cluster down several times, mostly while
// part of it is cut off or down. The next instance is started within a moment or much later.
func drawShutdowns(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x73687574646f776e))
	o := drawSite(r, seed)
	o.Held, o.HeldMax, o.MessageLoss = pick(r, 0, 0, 0.2), 2*time.Second, pick(r, 0, 0, 0.1)
	at := 3 * time.Second
	for range 1 + r.IntN(3) {
		for range r.IntN(3) {
			o.Plan = append(o.Plan, o.drawSiteFault(r, pick(r, faultSplit, faultOust, faultOust, faultCrash, faultKill, faultStop, faultLeave), at))
			at += logUniform(r, time.Millisecond, 5*time.Second)
		}
		o.Plan = append(o.Plan, o.drawSiteFault(r, faultShutdown, at))
		at += logUniform(r, 10*time.Millisecond, 5*time.Second)
		o.Plan = append(o.Plan, o.drawSiteFault(r, pick(r, faultJoin, faultJoin, faultBlackout), at))
		at += logUniform(r, 5*time.Second, 40*time.Second)
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultRepair})
		at += logUniform(r, time.Second, 20*time.Second)
	}
	o.Safety = int(at / o.Interval)
	return o
}

// drawLosses returns the options of a run in which hosts are lost, often too many for a quorum, and an operator forces
// a recovery. Daemons restart and disks are slow meanwhile.
func drawLosses(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x6c6f73736573))
	o := drawSite(r, seed)
	const at = 5 * time.Second
	losesSeats := o.Top > 0 && seed%4 == 0
	if losesSeats { // The groups must be large enough to keep their quorums without the voters.
		o.Hosts = 5 * len(o.Groups)
	}
	founders := uint64(0)
	for rank := range o.Founders {
		founders |= 1 << o.founderID(rank)
	}
	lost := o.drawSide(r)
	lost = (lost | o.drawSide(r)) &^ (1 << o.founderID(r.IntN(o.Founders))) // One record must survive.
	if losesSeats {
		lost = 0
		o.Plan = append(o.Plan, Injection{At: at, Fault: faultLoseSeats})
	}
	o.Plan = append(o.Plan, Injection{At: at, Fault: faultLose, Which: lost})
	for range r.IntN(4) {
		m := o.drawSiteFault(r, pick(r, faultBlackout, faultBlackout, faultRestart, faultStall), at+logUniform(r, time.Millisecond, 10*time.Second))
		if m.Which &^= lost; losesSeats {
			m.Which &= founders // The plan does not know which other hosts are lost.
		}
		o.Plan = append(o.Plan, m)
	}
	if r.IntN(3) == 0 { // The operator first reboots the founders, which rejoin their groups.
		o.Plan = append(o.Plan, Injection{At: at + 3*time.Second, Fault: faultBlackout, Which: founders &^ lost, For: r.Float64() / 2})
	}
	o.Safety = int((at + 21*time.Second) / o.Interval)
	return o
}

// operatorWait is how long an operator waits for a view before the next step of a forced recovery.
const operatorWait = 20 * time.Second

// forceRecovery follows the manual until the hosts that are not lost have a view, and reports whether they have.
func (w *World) forceRecovery() bool {
	agree := func() bool {
		return w.agreed(slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.up }))
	}
	for range 4 {
		if w.Until(operatorWait, agree) {
			return true
		}
		founders := slices.DeleteFunc(slices.Clone(w.ranked[:w.Founders]), func(h *host) bool { return !h.up })
		w.followProcedure(founders)
	}
	return w.Until(w.recoveryTime(), agree)
}

// followProcedure takes the step that the manual gives for the code in the status of a running founder.
func (w *World) followProcedure(founders []*host) {
	h := founders[w.rng.IntN(len(founders))]
	code := h.status().AwaitingCode
	w.tracef(h.id, "operator", "%s", code)
	switch {
	case code == awaiting.Quorum && w.Top == 0:
		h.tryCommand(protocol.HostInput{Command: protocol.CommandShutdown, Force: true})
		w.Run(time.Second)
		w.rejoinAll()
	case code == awaiting.Quorum, code == awaiting.Isolated, code == awaiting.SeatsQuorum:
		w.removeLostVoters(h, founders)
	case code == awaiting.Vote:
		h.try(protocol.CommandRecover)
	case code == awaiting.InstanceNotOver:
		w.abandonInstance(founders)
	case code == awaiting.Founders:
		w.replaceLostFounders()
	default:
		return
	}
	w.changedAt = w.Now // The step is a repair, so the next attempt is no retry (see checkRetry).
}

// removeLostVoters runs `rollcall recover` on h, or on another host if h has no seat. If no seat remains, the instance
// must be abandoned, which takes a majority of the founders.
func (w *World) removeLostVoters(h *host, founders []*host) {
	hasSeat := func(h *host) bool {
		return h.up && h.kernel.Registers[rules.SeatAt(w.Top)].State == rules.RegisterMember
	}
	switch other := slices.IndexFunc(w.hosts, hasSeat); {
	case hasSeat(h):
		h.try(protocol.CommandRecover)
	case other >= 0:
		w.hosts[other].try(protocol.CommandRecover)
	case 2*len(founders) <= w.Founders:
		w.replaceLostFounders()
	default:
		w.abandonInstance(founders)
	}
}

func (w *World) abandonInstance(founders []*host) {
	for _, founder := range founders {
		founder.tryCommand(protocol.HostInput{Command: protocol.CommandAbandon, Abandon: w.ledger.head.instance})
	}
}

func (w *World) replaceLostFounders() {
	for _, founder := range w.ranked[:w.Founders] {
		if !founder.up {
			founder.emptyStateDir()
			founder.powerOn()
		}
	}
}

// wasShutDown reports whether the host's node has left its instance, although it was not asked to leave.
func (h *host) wasShutDown() bool {
	return h.w.hadShutdown && !h.leaving && h.daemon.state != daemonDead && h.status().AwaitingCode == awaiting.Join
}
