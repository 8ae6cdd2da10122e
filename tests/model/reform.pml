// This is a Promela model of a group that the root has re-formed. docs/internals/safety.md explains what it proves.
//
// Unlike protocol.pml, it has the numbers of views, and a register knows only the decisions that heartbeats have
// announced to it. Each survivor begins with an accepted and a decided view of the previous generation, which may have
// continued while the appointed node 0 was slow. As in protocol.pml, the ballots run one after another.

mtype = {
	ReportOldCommit, // G1: A reply reports a decided number of the previous generation beside a view of the new one.
	AskOldRegister,  // G1: A candidate believes the decided number of a register in the previous generation.
	NoSwitch
};

#define NODES 4
#include "switches.pml"
#include "sets.pml"

#ifndef BALLOTS
#define BALLOTS 3 // BALLOTS is the number of ballots in the new generation.
#endif
#ifndef VIEWS
#define VIEWS 3 // VIEWS is the highest number of a view. The previous generation has decided that number too.
#endif

// Register is the part of a rules.Register that replies report.
typedef Register {
	unsigned ballot : 2; // ballot is that of the accepted view, or 0 if that is of the previous generation.
	unsigned seq : 2;
	unsigned view : 4;
	unsigned anchor : 4;
	unsigned committed : 2 // committed is the last number of the new generation known to be decided, or 0.
};
Register reg[NODES];

// A leader accepts its own heartbeats first, so its register holds what they announce.
byte leader;
#define present reg[leader]
#define isDecided (present.committed == present.seq)

byte decided[VIEWS + 1]; // decided holds the members of each view that some node has installed.

byte set, best, known, i; // These are scratch variables, which are zero between steps.

#define me reg[_pid]
#define isBelow(x, y) (x.ballot < y.ballot || x.ballot == y.ballot && x.seq < y.seq)

// reported is the field Committed in the reply of node n (Register.decidedSeq).
#define reportsOldNumber(n) (n != 0 && reg[n].committed == 0 && (reg[n].ballot == 0 || broken(ReportOldCommit)))
#define reported(n) (reportsOldNumber(n) -> VIEWS : reg[n].committed)

// decide installs the leader's view, which then becomes its own anchor.
inline decide() {
	printf("leader %d installs %c%c%c%c as view %d\n", leader, digits(present.view), present.seq);
	require(G1, decided[present.seq] == 0 || decided[present.seq] == present.view, "G1: two views have one number\n");
	decided[present.seq] = present.view;
	present.committed = present.seq;
	present.anchor = present.view
}

// countVotes decides the leader's view once a joint quorum has accepted it.
inline countVotes() {
	set = 0;
	for (i : 0 .. NODES - 1) {
		set = set | !isBelow(reg[i], present) << i
	}
	if
	:: !isDecided && quorum(set, present.view) && quorum(set, present.anchor) -> decide()
	:: else
	fi;
	set = 0; best = 0; known = 0; i = 0
}

// accept handles a heartbeat. A proposal reveals the previous view only within a generation (Register.learnDecided).
inline accept() {
	printf("node %d accepts view %d\n", _pid, present.seq);
	me.ballot = present.ballot; me.seq = present.seq; me.view = present.view; me.anchor = present.anchor;
	if
	:: present.committed > me.committed && (isDecided || me.committed != 0) -> me.committed = present.committed
	:: else
	fi
}

// campaign counts the promises of the set (Candidate.HighestAccepted, Candidate.KnownCommitted and Node.campaign).
#define highest reg[best]
#define outranks(x, y) (isBelow(y, x) || !isBelow(x, y) && x.view == x.anchor)
#define isAsked(n) (has(set, n) && (reg[n].ballot != 0 || broken(AskOldRegister)))
inline campaign() {
	best = _pid;
	for (i : 0 .. NODES - 1) {
		best = (has(set, i) && outranks(reg[i], highest) -> i : best);
		known = (isAsked(i) && reported(i) > known -> reported(i) : known)
	}
	if
	:: has(highest.view, _pid) && quorum(set, highest.view) && (known >= highest.seq || quorum(set, highest.anchor)) ->
		printf("%c%c%c%c elect node %d, with view %d of node %d\n", digits(set), _pid, highest.seq, best);
		me.seq = highest.seq; me.view = highest.view; me.anchor = highest.anchor;
		me.ballot = present.ballot + 1;
		leader = _pid;
		if
		:: known >= me.seq -> decide()
		:: else -> me.committed = (me.committed == 0 -> 0 : known)
		fi
	:: else
	fi
}

// A next view adds members or removes members, and keeps the leader.
#define mayPropose (leader == _pid && isDecided && me.seq < VIEWS)
#define mayFollow(s) (has(s, _pid) && s != me.view && (subset(s, me.view) || subset(me.view, s)))
inline propose() {
	me.seq++; me.view = set;
	printf("leader %d proposes %c%c%c%c as view %d\n", _pid, digits(set), me.seq)
}

#define includesMe(s) has(s, _pid)

active [NODES] proctype node() {
	do
	:: d_step { present.ballot == 0 && _pid == 0 -> me.ballot = 1; me.seq = 1; me.view = ALL; me.anchor = ALL }
	:: d_step { present.ballot != 0 -> accept(); countVotes() }
	:: atomic { mayPropose -> choose(mayFollow); d_step { propose(); countVotes() } }
	:: atomic { me.ballot != 0 && present.ballot < BALLOTS -> choose(includesMe); d_step { campaign(); countVotes() } }
	od
}
