// This is a Promela model of the consensus on the list of founders (record.FounderList and leader/founders.go).
// docs/internals/safety.md explains what it proves and what it leaves out.
//
// Roots of several terms change the list at the same time, and each may ask for node 0, node 1 or all nodes. A root
// stays active after its successor is elected. A root may learn any value, and may act on a confirmation or a report at
// any later time. A founder stores only the values that it confirms. Storing others could only keep it from confirming
// or voting, so that adds no behavior.
//
// One root decides a view, which all later roots inherit. Once that view has become the anchor, no set of founders
// that could restart the cluster may be unaware of it. lives.pml relies on that.

mtype = {
	SkipPromise,        // G3: A root proposes a value before the founders have promised its term.
	IgnorePromise,      // G3: A founder confirms a root's list although it has promised a later term.
	FinishInherited,    // G3: A root finishes an inherited change without proposing it again in its own term.
	FinishWithoutOld,   // G3: A joint list needs no majority of the old founders.
	FinishWithoutNew,   // G3: A joint list needs no majority of the new founders.
	CountOtherView,     // G3: A root counts the confirmation of a founder that has stored another view.
	ReportWithoutList,  // G3: A founder that reports a stored view does not reveal its list.
	NoSwitch
};

#define NODES 3
#include "switches.pml"
#include "sets.pml"

#ifndef TERMS
#define TERMS 3
#endif
#define VALUES (6 - TERMS) // VALUES limits how many values the roots propose in all.

// Value is a FounderList without its promise. The value with index 0 is the first list, and has term 0.
typedef Value {
	unsigned names : 3 = ALL;
	unsigned next : 3;
	unsigned madeIn : 2 // madeIn is the term of the root that proposed the value.
};
Value value[5];
byte last; // last is the index of the value that was proposed last.

// A root proposes its values in order, so the index replaces Stamp.Serial.
#define isOlder(a, b) (value[a].madeIn < value[b].madeIn || value[a].madeIn == value[b].madeIn && a < b)

// meets is Quorums.AreMetBy.
#define isMajority(s, all) (2 * size((s) & (all)) > size(all))
#define meets(s, v) (isMajority(s, value[v].names) && (value[v].next == 0 || isMajority(s, value[v].next)))

// These variables describe the founders' disks.
byte stored[NODES];   // stored is the index of the founder's value.
byte promised[NODES]; // promised is the term that the founder has promised.
byte reported[NODES]; // reported is the index of the value that the founder had when it stored and reported the view.
byte informed;        // informed is the set of founders that have stored the view.

// Root is the state of the root of one term. A root that learns of a later promise or value changes the list no more.
typedef Root {
	unsigned list : 3;
	unsigned holders : 3 // holders is the set of founders that have confirmed the list.
};
Root root[TERMS];
#define term (_pid + 1)
#define own root[_pid]

// latest is the term of the root that was elected last. Three roots are all elected from the start, so that only the
// last one can decide the view.
byte latest = (TERMS == 3) * TERMS;

byte decidedIn; // decidedIn is the term in which the view was decided, or 0.
bit isAnchor;   // isAnchor is set once the view has become the anchor.
#define hasTheView(t) (decidedIn != 0 && (t) >= decidedIn)

byte i, set; // i and set are scratch variables, which are zero between steps.

// upTo returns the founders whose entry in an array is no later value than v.
#define upTo(array, v) (!isOlder(v, array[0]) | !isOlder(v, array[1]) << 1 | !isOlder(v, array[2]) << 2)

// A root merges the list in a report before it counts the report.
#define reportsFor(v) (informed & (broken(ReportWithoutList) -> ALL : upTo(reported, v)))

// checkRestarts requires that the founders without the view cannot restart the cluster. A proposal counts by a value
// that is no older than that of any voter.
inline checkRestarts() {
	for (i : 0 .. last) {
		require(G3, !isAnchor || !meets(upTo(stored, i) & ~informed, i), "G3: a restart can overlook the anchor\n")
	}
	i = 0
}

// propose makes a new value the root's list.
inline propose(itsNames, itsNext) {
	last++;
	value[last].names = itsNames; value[last].next = itsNext; value[last].madeIn = term;
	printf("root %d proposes value %d: %c%c%c%c, next %c%c%c%c\n", term, last, digits(itsNames), digits(itsNext));
	own.list = last; own.holders = 0;
	for (i : 0 .. TERMS - 1) { // The roots' state is of no use after the last value.
		root[i].list = root[i].list * (last < VALUES); root[i].holders = root[i].holders * (last < VALUES)
	}
	checkRestarts()
}

// mayAdvance is the condition for the steps of FounderList.Advance that follow the promise.
#define current value[own.list]
#define isOwn (current.madeIn == term)
#define isHeld (meets(own.holders, own.list) || broken(SkipPromise) && !isOwn || \
	broken(FinishWithoutOld) && isMajority(own.holders, current.next) || \
	broken(FinishWithoutNew) && isMajority(own.holders, current.names))
#define isActive (term <= latest && last < VALUES)
#define mayAdvance (isActive && (isAnchor || !hasTheView(term)) && isHeld)
#define isOtherList(s) (s != current.names && (s == ALL || s == only(0) || s == only(1)))

// confirm lets founder n store the root's announcement, and confirm it if both then have the same list and voters.
#define mayConfirm(n) (isActive && has(current.names | current.next, n) && !has(own.holders, n) && \
	!isOlder(own.list, stored[n]) && (promised[n] <= term || broken(IgnorePromise)) && \
	(has(informed, n) == hasTheView(term) || broken(CountOtherView)))
inline confirm(n) {
	printf("founder %d confirms value %d to root %d\n", n, own.list, term);
	stored[n] = own.list;
	promised[n] = (promised[n] < term -> term : promised[n]);
	own.holders = own.holders | only(n)
}

#define mayLearn(v) (isActive && v <= last && value[v].madeIn < term && isOlder(own.list, v))
inline learn(v) {
	printf("root %d learns value %d\n", term, v);
	own.list = v; own.holders = 0
}

active [TERMS] proctype roots() {
end:
	do
	:: d_step { term == latest + 1 -> printf("root %d is elected\n", term); latest++ }
	:: d_step {
		term == latest && decidedIn == 0 -> printf("root %d decides the view\n", term);
		decidedIn = term; own.holders = 0
	}
	:: d_step { mayConfirm(0) -> confirm(0) }
	:: d_step { mayConfirm(1) -> confirm(1) }
	:: d_step { mayConfirm(2) -> confirm(2) }
	:: d_step { mayLearn(1) -> learn(1) }
	:: d_step { mayLearn(2) -> learn(2) }
	:: d_step { mayLearn(3) -> learn(3) }
	:: atomic {
		mayAdvance && current.next == 0 -> choose(isOtherList);
		skip; // Spin allows no jump into a d_step.
		d_step { propose(current.names, set); set = 0 }
	}
	:: d_step { mayAdvance && current.next != 0 && !isOwn -> propose(current.names, current.next) }
	:: d_step { mayAdvance && current.next != 0 && (isOwn || broken(FinishInherited)) -> propose(current.next, 0) }
	od
}

active [NODES] proctype founder() {
end:
	do
	:: d_step {
		decidedIn != 0 && !has(informed, _pid - TERMS) -> printf("founder %d stores the view\n", _pid - TERMS);
		informed = informed | only(_pid - TERMS); reported[_pid - TERMS] = (isAnchor -> 0 : stored[_pid - TERMS])
	}
	od
}

// The root that moves the anchor may have any value.
#define isStored(v) (v <= last && meets(reportsFor(v), v))
active proctype anchor() {
end:
	do
	:: d_step {
		!isAnchor && (isStored(0) || isStored(1) || isStored(2) || isStored(3) || isStored(4)) ->
		printf("the view becomes the anchor\n");
		isAnchor = 1; reported[0] = 0; reported[1] = 0; reported[2] = 0;
		checkRestarts()
	}
	od
}
