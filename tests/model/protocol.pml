// This is a Promela model of consensus in one group: elections, changes of the members, anchors, the founders' records,
// lost registers and restarts. docs/internals/safety.md explains what it proves and what it leaves out.
//
// The model plays the ballots one after another, and has no messages. That loses no behavior, because each register
// serves ballots in ascending order, so the steps of any real run can be sorted by ballot. A lost message is a step
// that is not taken. (v, u) stands for the view v with the anchor u.

mtype = {
	ProposeWithoutOwnQuorum, // G3: A new leader goes from (v, u) to (w, u) before its own ballot has a joint quorum.
	MoveWithoutOwnQuorum,    // G3: A new leader goes from (v, u) to (v, v) before its own ballot has a joint quorum.
	MoveBeforeStored,        // G3: The anchor moves before a majority of the founders has stored the view.
	ElectWithoutAnchor,      // G1: A candidate needs no quorum of the anchor.
	ElectWithoutView,        // G1: A candidate needs no quorum of the view.
	IgnoreMovedAnchor,       // G3: A candidate may continue from (v, u) although a promise reports (v, v).
	DecideWithoutAnchor,     // G1: A decision needs no quorum of the anchor.
	LeaseWithoutAnchor,      // G3: A leader extends leases without a quorum of the anchor.
	AnyHalfIsQuorum,         // G1: Half of the voters are a quorum even without the lowest slot.
	CountNewIncarnation,     // G1: A new register counts in place of the lost one in its slot.
	RecordWithoutAnchor,     // G3: A node may record a view whose anchor it does not know.
	RecordBeforeSettled,     // G3: A node records (v, v) before a quorum has accepted it.
	RestartWithoutView,      // G3: A restart denies a quorum only to the recorded anchor, if there is one.
	ForgetVote,              // G3: The founders lose their votes for a generation that has started.
	CampaignWithOldView,     // G1: A register campaigns in a new generation with a view of an old one.
	NoSwitch
};

#include "switches.pml"
#include "state.pml"

#define me _pid // me is the slot of the node that takes a step.

// checkG1 checks that a new leader continues from the last decided view, or from a proposal that directly follows it.
// The decided views then form one chain.
inline checkG1(x) {
	require(G1, !x.superseded, "G1: the inherited view is superseded\n")
}

// checkG3 checks that the previous leader cannot complete a round without the slots in s, which have promised a higher
// ballot or voted for a new generation. It can then never extend a lease again (G3). One of those slots also received
// its last confirmed heartbeat, and has waited for the leases to end (G4).
inline checkG3(s) {
	if
	:: CHECK & G3 && leader != NONE && !has(s, leader) && extendsLeases(~s, present) ->
		printf("G3: %c%c%c%c continue without leader %d, which still has a quorum\n", digits(s), leader);
		assert(false)
	:: else
	fi
}

// countVotes decides the leader's view once a joint quorum has accepted it under the leader's ballot.
inline countVotes() {
	set = (leader == NONE -> 0 : holders(present));
	quorate = leader != NONE && decides(set, present);
	if
	:: quorate && !present.decided ->
		printf("the view is decided\n");
		evidence.latest = 0;
		for (i : 0 .. NODES - 1) {
			if
			:: has(set, i) -> reg[i].decided = 1
			:: else -> reg[i].superseded = 1
			fi
		}
	:: else
	fi
}

// offer puts the leader's changed value above all others.
inline offer() {
	present.rank = HIGHEST;
	present.lost = present.lost & (present.view | present.anchor);
	printf("leader %d offers (%c%c%c%c, %c%c%c%c)\n", leader, digits(present.view), digits(present.anchor))
}

// begin proposes set as the first view of a generation. A majority of the founders has stored that set with its votes.
#define mayBegin(s) (has(FIRST_VIEWS, s) && has(s, me))
inline begin() {
	starting = 0;
	leader = me;
	clear(present);
	present.view = set;
	present.anchor = set;
	offer();
	if
	:: FOUNDERS && !(broken(ForgetVote) && evidence.view != 0) -> evidence.view = set; evidence.settled = 1
	:: else
	fi
}

// accept handles a heartbeat (Register.handleHeartbeat). A register holds no roster that gives its slot to another
// incarnation, so it ignores a value that names one.
#define mayAccept (!equals(reg[me], present) && counted(only(me), present))
inline accept() {
	printf("node %d accepts\n", me);
	copy(reg[me], present)
}

// elect makes this node the leader with the value of register j. All sets of promises that allow this have the same
// result, so one step checks them all. Of several registers with one value, only the first is tried.
#define mayInherit(x, n) (n < NODES && x.view != 0 && counted(only(me), x) && yields(reg[me], x) && \
	(holders(x) & (only(n) - 1)) == 0)
inline elect() {
	others = notAbove(reg[j]);
	if
	:: elects(others, reg[j]) ->
		printf("node %d is elected with the value of node %d\n", me, j);
		i = holders(reg[j]);
		for (set : 1 .. ALL) {
			if
			:: subset(set, others) && has(set, me) && set & i && elects(set, reg[j]) -> checkG3(set)
			:: else
			fi
		}
		checkG1(reg[j]);
		leader = me;
		stored = 0;
		copy(present, reg[j]);
		offer()
	:: else
	fi
}

// propose offers set as the next view (Proposer.Propose). The step from (v, u) to (w, u) stops requiring a quorum of v,
// so it needs a joint quorum under the leader's own ballot. The step from (v, v) to (w, v) drops no requirement.
#define mayPropose (has(counted(present.view, present), me) && present.decided && \
	(present.view == present.anchor || FOUNDERS && (quorate || broken(ProposeWithoutOwnQuorum))))

// A view adds members, removes members, or keeps them. It keeps the leader, and reuses no slot of the anchor. Under an
// older anchor, it must contain a quorum of that anchor (Proposer.AwaitsFounders).
#define mayFollow(s) ((has(NEXT_VIEWS, s) || s == present.view) && has(s, me) && \
	(subset(s, present.view) || subset(present.view, s)) && subset(s & present.anchor, present.view) && \
	(s == present.view || present.view == present.anchor || quorum(s, present.anchor)))
inline propose() {
	stored = stored && set == present.view;
	present.view = set;
	present.decided = 0;
	offer()
}

// moveAnchor makes the view its own anchor, which stops requiring a quorum of the old anchor. In a group without
// founders, the decision is enough.
#define mayMoveAnchor (present.decided && present.view != present.anchor && \
	(!FOUNDERS || (stored || broken(MoveBeforeStored)) && (quorate || broken(MoveWithoutOwnQuorum))))
inline moveAnchor() {
	stored = 0;
	present.anchor = present.view;
	offer()
}

// learn merges a record of the leader's decided view into the evidence (InstanceRecord.Learn). A record of the same
// epoch removes the anchor only if it is settled, and never adds one to a settled record.
inline learn(withAnchor, isSettled) {
	if
	:: isSettled || !(evidence.latest && evidence.anchor != 0 || evidence.settled && evidence.view == present.view) ->
		evidence.view = present.view;
		evidence.anchor = (withAnchor -> present.anchor : 0);
		evidence.lost = present.lost & (evidence.view | evidence.anchor);
		evidence.settled = isSettled;
		evidence.latest = broken(RecordWithoutAnchor) || broken(RecordBeforeSettled)
	:: else
	fi;
	printf("the evidence is (%c%c%c%c, %c%c%c%c)\n", digits(evidence.view), digits(evidence.anchor))
}

// record lets some nodes, or a majority of the founders, store the decided view. A record must be complete. It either
// lists the anchor, or is settled because a quorum has accepted that the view is its own anchor.
inline record() {
	if
	:: present.view != present.anchor -> learn(true, false)
	:: present.view != present.anchor -> learn(true, false); stored = 1; printf("a majority has stored it\n")
	:: present.view == present.anchor && quorate -> learn(false, true)
	:: present.view != present.anchor && broken(RecordWithoutAnchor) -> learn(false, false)
	:: present.view == present.anchor && !quorate && broken(RecordBeforeSettled) -> learn(false, false)
	:: else
	fi
}

// loseRegister stands for a reboot, and for every other reason to discard a register. The node continues as a new
// incarnation, which only later views can name.
#define lostWithMine(x) (x.lost | only(me) & (x.view | x.anchor))
inline loseRegister() {
	set = lostWithMine(evidence);
	for (i : 0 .. NODES - 1) {
		set = set | lostWithMine(reg[i])
	}
	if
	:: size(set) <= LOST ->
		printf("node %d loses its register\n", me);
		evidence.lost = lostWithMine(evidence);
		for (i : 0 .. NODES - 1) {
			reg[i].lost = lostWithMine(reg[i])
		}
		clear(reg[me]);
		reg[me].rank = 0;
		stored = stored && leader != me;
		leader = (leader == me -> NONE : leader)
	:: else
	fi
}

// restart ends the generation. It checks every set of votes that leaves no quorum in the recorded view, and none in the
// recorded anchor (Founder.Suffices). A lost register counts as a vote.
#define suffices(s) (!anchorQuorum(~s, evidence) && \
	(!viewQuorum(~s, evidence) || broken(RestartWithoutView) && evidence.anchor != 0))
inline restart() {
	printf("the founders restart the group\n");
	for (set : 0 .. ALL) {
		if
		:: suffices(set) -> checkG3(set)
		:: else
		fi
	}
	for (i : 0 .. NODES - 1) {
		reg[i].oldGeneration = 1;
		reg[i].superseded = 1
	}
	starting = 1;
	leader = NONE;
	stored = 0;
	if
	:: !broken(ForgetVote) ->
		evidence.view = 0; evidence.anchor = 0; evidence.lost = 0; evidence.settled = 0; evidence.latest = 0
	:: else
	fi
}

active [NODES] proctype node() {
	do
	:: atomic {
		if
		:: starting -> choose(mayBegin); d_step { begin() }
		:: d_step { leader != NONE && mayAccept -> accept() }
		:: if
			:: mayInherit(reg[0], 0) -> j = 0
			:: mayInherit(reg[1], 1) -> j = 1
			:: mayInherit(reg[2 % NODES], 2) -> j = 2
			:: mayInherit(reg[3 % NODES], 3) -> j = 3
			fi;
			d_step { elect() }
		:: leader == me && mayPropose -> choose(mayFollow); d_step { propose() }
		:: d_step { leader == me && mayMoveAnchor -> moveAnchor() }
		:: FOUNDERS && leader == me && present.decided -> record()
		:: d_step { LOST > 0 && !starting -> loseRegister() }
		:: d_step { FOUNDERS && !starting && me == 0 -> restart() }
		fi;
		skip; // Spin allows no jump into a d_step.
		d_step { countVotes(); normalize() }
	}
	od
}
