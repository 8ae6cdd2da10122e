// This file defines the state of protocol.pml, and the quorum rules that read it.

#ifndef NODES
#define NODES 4 // NODES is the number of slots. It must be at most 4.
#endif
#ifndef FOUNDERS
#define FOUNDERS 1 // FOUNDERS is 1 for the top level, and 0 for a group below it.
#endif
#ifndef LOST
#define LOST NODES // LOST is the largest number of slots in which a value or the record names a lost register.
#endif
#ifndef FIRST_VIEWS
#define FIRST_VIEWS 65535 // FIRST_VIEWS has bit s set if a generation may begin with the set s.
#endif
#ifndef NEXT_VIEWS
#define NEXT_VIEWS 65535 // NEXT_VIEWS has bit s set if a leader may change the members to the set s.
#endif
#ifndef KEEP
#define KEEP broken(CountNewIncarnation) // KEEP is 1 if normalize must not discard values (see there).
#endif

#define ANY_HALF broken(AnyHalfIsQuorum)
#include "sets.pml"

// Value is the proposal that a register has accepted (rules.Proposal).
typedef Value {
	// rank is the position in the order of ballot, number and "is its own anchor". An empty register has rank 0.
	unsigned rank : 3;
	unsigned view : 4;
	unsigned anchor : 4;
	// lost is the set of slots whose incarnation in the view or the anchor has lost its register.
	unsigned lost : 4;
	// decided is set if the view is decided. Nodes may act on that immediately, although real nodes learn it later.
	bit decided;
	// superseded is set if another view has been decided, or a generation has started, since the value was accepted.
	// Only the check of G1 reads it.
	bit superseded;
	// oldGeneration is set if a later generation has started.
	bit oldGeneration
};

// Record is a founders' record (record.InstanceRecord). An anchor of 0 means that the record lists none.
typedef Record {
	unsigned view : 4;
	unsigned anchor : 4;
	unsigned lost : 4;
	bit settled;
	// latest is set if the record has the epoch of the last decided view. It is tracked only under the switches that
	// allow incomplete records, because complete records of one epoch list the same anchor.
	bit latest
};

Value reg[NODES];

// evidence is the merged record on which the next restart will rest. That restart hears a majority of the founders, so
// a record that a majority has stored always reaches the evidence. Any other record may reach it.
Record evidence;

// leader is the slot of the leader with the highest ballot. It is NONE if that leader has lost its register, and while
// a generation starts. A leader accepts its own proposals first, so its register holds its present value.
#define NONE NODES
#define present reg[leader]
byte leader = NONE;

bit quorate;      // quorate is set if a joint quorum has accepted the present value under the leader's own ballot.
bit stored;       // stored is set if a majority of the founders has confirmed the present voters to this leader.
bit starting = 1; // starting is set between the votes for a generation and the proposal of its first view.

// These are scratch variables, which are zero between steps.
byte set, others, i, j;

// A slot counts for a value or record x only while it holds the incarnation that x names.
#define counted(s, x) (broken(CountNewIncarnation) -> (s) : (s) & ~x.lost)
#define viewQuorum(s, x) quorum(counted(s, x), x.view)
#define anchorQuorum(s, x) quorum(counted(s, x), x.anchor)

// decides reports whether the votes of s decide x (Tally.countHeartbeatReply).
#define decides(s, x) (viewQuorum(s, x) && (anchorQuorum(s, x) || broken(DecideWithoutAnchor)))

// extendsLeases reports whether the replies of s let a leader with the value x extend leases (Tally.leasesToExtend).
#define extendsLeases(s, x) (viewQuorum(s, x) && (anchorQuorum(s, x) || broken(LeaseWithoutAnchor)))

// elects reports whether the promises of s elect a candidate, if x is the highest value among them (Node.campaign).
#define elects(s, x) (x.view != 0 && (!x.oldGeneration || broken(CampaignWithOldView)) && \
	(viewQuorum(s, x) || broken(ElectWithoutView)) && \
	(anchorQuorum(s, x) || !FOUNDERS && x.decided || broken(ElectWithoutAnchor)))

// slotsWhere returns the set of slots whose value y satisfies test(y, x).
#define slotIf(n, test, x) ((n < NODES && test(reg[n % NODES], x)) << n)
#define slotsWhere(test, x) (slotIf(0, test, x) | slotIf(1, test, x) | slotIf(2, test, x) | slotIf(3, test, x))

// holders returns the slots that hold x. notAbove returns the slots whose promises do not override x.
#define equals(y, x) (y.rank == x.rank)
#define isMoved(y, x) (y.rank == x.rank + 1 && y.view == x.view && y.anchor == y.view && y.decided && x.decided)
#define yields(y, x) (y.rank <= x.rank || broken(IgnoreMovedAnchor) && isMoved(y, x))
#define holders(x) slotsWhere(equals, x)
#define notAbove(x) slotsWhere(yields, x)

// HIGHEST is a rank above all ranks that exist between steps.
#define HIGHEST (NODES + 1)

inline clear(x) {
	x.view = 0; x.anchor = 0; x.lost = 0; x.decided = 0; x.superseded = 0; x.oldGeneration = 0
}

inline copy(x, y) {
	x.view = y.view; x.anchor = y.anchor; x.lost = y.lost; x.decided = y.decided; x.superseded = y.superseded;
	x.oldGeneration = y.oldGeneration; x.rank = y.rank
}

// normalize makes the state space finite and small without changing any behavior. The rank of a register that counts
// for a value only grows, so a value that cannot win an election now never will, and only its rank still matters. Below
// the lowest value that can win, not even the ranks matter. The remaining ranks are renumbered from 1.
//
// With KEEP, a value stays even if higher values override it, so that the search does not rely on this argument.
inline normalize() {
	j = HIGHEST + 1;
	for (i : 0 .. NODES - 1) {
		set = (KEEP -> ALL : notAbove(reg[i]));
		if
		:: leader != NONE && equals(reg[i], present) || elects(set, reg[i]) -> j = (reg[i].rank < j -> reg[i].rank : j)
		:: else -> clear(reg[i])
		fi
	}
	others = 0; // Bit r is set if a register keeps rank r + 1.
	for (i : 0 .. NODES - 1) {
		reg[i].rank = (reg[i].rank < j -> 0 : reg[i].rank);
		others = others | only(reg[i].rank) >> 1
	}
	for (i : 0 .. NODES - 1) {
		set = others & (only(reg[i].rank) - 1);
		reg[i].rank = size(set) + has(set, 4)
	}
	set = 0; others = 0; i = 0; j = 0
}
