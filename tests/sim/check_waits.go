package sim

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"

	"rollcall/control/record"
	"rollcall/tests/world"
	"rollcall/view/hostlist"
)

// This file judges a core that has not agreed in time, and so waits for the missing hosts. The judgment rests on the
// disks and the ledger. It calls no rule of the protocol, and knows none of the exceptions that the manual lists.

// judgeWait returns the outcome of a run whose core did not agree. The wait is excused if the core is too small for
// G8, or if the missing hosts could be running. Any other wait is needless, and fails the run unless it may be counted.
// In every case, all hosts must agree once the missing ones are back.
func (w *World) judgeWait(core []*host, required, overlapped bool) Outcome {
	missing := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return slices.Contains(core, h) })
	what := fmt.Sprintf("%v did not agree", namesOfHosts(core))
	if w.failure != nil || w.ServiceNodes { // The guarantee for head nodes has no exceptions.
		return w.failToAgree(what)
	}
	if !required || w.mayRunElsewhere(missing) {
		return w.endWait(Excused)
	}
	if !w.CountsWaits || !overlapped || len(missing) == 0 {
		return w.failToAgree(what)
	}
	reporter := slices.IndexFunc(core, func(h *host) bool { return h.statusNamesAny(missing) })
	if reporter < 0 {
		return w.failToAgree(fmt.Sprintf("no status names any of the missing hosts %v, and %s", namesOfHosts(missing), what))
	}
	h := core[reporter]
	wait := &Violation{
		Guarantee: "liveness", At: w.Now,
		What: fmt.Sprintf("%s without %v; %s awaits %q", what, namesOfHosts(missing), h.name, h.status().Awaiting),
	}
	outcome := w.endWait(Waited)
	if outcome == Waited {
		w.countedWait = wait
	}
	return outcome
}

// endWait brings all hosts back, and returns the given outcome if they agree in time.
func (w *World) endWait(outcome Outcome) Outcome {
	w.tracef(-1, "recovery", "%s; all hosts return", outcome)
	w.repair()
	w.founderLacksFrames = false
	w.changedAt = w.Now
	if !w.awaitSteadyView(w.hosts, w.Now+w.recoveryTime()) {
		return w.failToAgree("all hosts did not agree after a wait")
	}
	if w.vmChecker.CheckConfirmed(w.hosts[0].machines); w.failure != nil {
		return Safety
	}
	return outcome
}

// mayRunElsewhere reports whether the missing hosts could be running a later life than the last decided one, behind a
// partition. One of them must have begun that life, or have proposed it with the votes of a possible majority of the
// founders. The missing hosts must also be a quorum of its voters.
func (w *World) mayRunElsewhere(missing []*host) bool {
	couldRun := func(instance uint32, generation uint16, voters []record.Voter) bool {
		return w.isLaterLife(instance, generation) && w.areQuorum(missing, voters)
	}
	for _, h := range w.ranked[:w.Founders] {
		r := h.record()
		if slices.Contains(missing, h) && couldRun(r.Instance, r.Generation, r.Voters) {
			return true
		}
		for _, v := range r.Votes {
			proposerIsMissing := slices.Contains(missing, w.hostNamed(v.Proposer))
			if proposerIsMissing && w.mayHaveMajority(v, missing) && couldRun(v.Instance, v.Generation, v.Voters) {
				return true
			}
		}
	}
	return false
}

// isLaterLife reports whether a life comes after that of the last decided view.
func (w *World) isLaterLife(instance uint32, generation uint16) bool {
	if instance == 0 {
		return false
	}
	return w.ledger.head == nil || w.ledger.head.life().Before(world.Life{Instance: instance, Generation: generation})
}

// areQuorum reports whether the hosts are more than half of the voters, or exactly half including the first voter.
func (w *World) areQuorum(hosts []*host, voters []record.Voter) bool {
	names := slices.DeleteFunc(namesOf(voters), func(name string) bool { return !slices.Contains(hosts, w.hostNamed(name)) })
	if 2*len(names) == len(voters) {
		return len(voters) > 0 && slices.Contains(names, voters[0].Name)
	}
	return 2*len(names) > len(voters)
}

// mayHaveMajority reports whether a majority of the founders has either stored the vote or is missing.
func (w *World) mayHaveMajority(vote record.BootstrapVote, missing []*host) bool {
	count := 0
	for _, h := range w.ranked[:w.Founders] {
		hasVoted := slices.ContainsFunc(h.record().Votes, func(v record.BootstrapVote) bool { return reflect.DeepEqual(v, vote) })
		if hasVoted || slices.Contains(missing, h) {
			count++
		}
	}
	return 2*count > w.Founders
}

// nodeSet matches a word that may be a node's name, or a set of names such as n[00-02,05].
var nodeSet = regexp.MustCompile(`\w+(\[[\d,-]+\]\w*)*`)

// statusNamesAny reports whether the reason in the host's status names one of the given hosts.
func (h *host) statusNamesAny(hosts []*host) bool {
	for _, word := range nodeSet.FindAllString(h.status().Awaiting, -1) {
		names, _ := hostlist.Expand(word) // A word that is no node set names no host.
		if slices.ContainsFunc(hosts, func(o *host) bool { return slices.Contains(names, o.name) }) {
			return true
		}
	}
	return false
}
