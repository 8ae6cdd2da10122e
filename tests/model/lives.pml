// This is a Promela model of how one life of a cluster follows another: the founders' records and votes, lost disks,
// shutdowns, and the leases of the last life. docs/internals/safety.md explains what it proves and what it leaves out.
//
// A life is an instance or a generation of the top level. The model relies on protocol.pml for consensus within a life,
// so a life is just a view, an anchor and the registers that still count. Any step may involve any nodes, which covers
// every partition. A proposal takes one step, because a founder that has voted joins no view and confirms none.

mtype = {
	CountBlankFounder,  // G1 G3: A founder without a record counts toward the majority.
	CopyStaleRecord,    // G3: A founder without a record copies that of another founder.
	CloseWithoutQuorum, // G3: A founder closes the instance although no quorum has acknowledged the shutdown.
	CloseLaterView,     // G3: An outdated record that is closed also closes a later view with other voters.
	VoteDuringLease,    // G4: A node votes while a lease runs that its previous register has extended.
	BeginDuringLease,   // G4: The life after a shutdown does not wait for leases.
	// The remaining switches each drop an assumption.
	LoseSecondDisk,     // G1: A founder loses its disk while another founder has no record.
	LoseDiskDuringVote, // G3: A proposal stays open while a founder that has voted for it loses its disk.
	ReturnToClosedView, // G3: The voters return to exactly those of an outdated record that is closed.
	NoSwitch
};

#define NODES 4
#include "switches.pml"
#include "sets.pml"

#define FOUNDERS 7 // FOUNDERS is the set of founders. Node 3 is none, and keeps no record.
#define isMajority(s) (size((s) & FOUNDERS) >= 2)

// These variables describe the latest life. Before the first one, they are empty.
byte view, anchor;
byte alive;   // alive is the set of voters whose registers still count.
byte backers; // backers is the set of voters that extended the last lease, or empty once that lease has ended.
#define runs (quorum(alive, view) && quorum(alive, anchor))

// The rank of a record replaces its instance, generation and epoch.
#define NOTHING 0
#define EARLIER_LIFE 1
#define BEFORE_ANCHOR 2
#define OF_ANCHOR 3
#define AFTER_ANCHOR 4 // The record is of the view, and lists the anchor too.

// Record is a record.InstanceRecord. A vote for a life that has begun counts as a record of its first view.
typedef Record {
	unsigned rank : 3;
	unsigned voters : 4;
	bit closed;
	bit namesInstance // namesInstance is 0 for a blank founder, even if that founder has voted.
};

// record holds the founders' records, then the evidence of a proposal, and then a scratch record.
Record record[5];
#define mine record[_pid]
#define evidence record[3]
#define heard record[4]

// These variables describe a proposal. They are zero between steps, except under LoseDiskDuringVote.
byte votes;    // votes is the set of nodes that have voted.
byte recorded; // recorded is the set of founders that were not blank when they voted.
byte bound;    // bound is the set of founders that have their votes on disk.
bit paused;    // paused is set while the proposer waits for the last vote.

byte i; // i is a scratch variable, which is zero between steps.

#define me only(_pid)
#define foundersWith(test) (test(record[0]) | test(record[1]) << 1 | test(record[2]) << 2)
#define namesAnInstance(r) r.namesInstance
#define hasTheView(r) (r.rank == AFTER_ANCHOR)

inline erase(r) {
	r.rank = NOTHING; r.voters = 0; r.closed = 0; r.namesInstance = 0
}

// learn merges o into r (InstanceRecord.Learn). The result is closed if it was closed with the newest voters.
#define closes(x, y) (x.closed && (x.rank > y.rank || x.voters == y.voters || broken(CloseLaterView)))
inline learn(r, o) {
	r.closed = closes(r, o) || closes(o, r);
	r.namesInstance = r.namesInstance || o.namesInstance;
	r.voters = (o.rank > r.rank -> o.voters : r.voters);
	r.rank = (o.rank > r.rank -> o.rank : r.rank)
}

// merge adds a view to this founder's record (RecordKeeper.Merge).
inline merge(itsRank, itsVoters) {
	heard.rank = itsRank; heard.voters = itsVoters; heard.namesInstance = 1;
	learn(mine, heard);
	erase(heard)
}

// quorumInAll and quorumInAny apply the quorum rule to the views that record.PossiblyRunning returns.
#define quorumInAll(s, r) (quorum(s, r.voters) && (!hasTheView(r) || quorum(s, anchor)))
#define quorumInAny(s, r) (!r.closed && (quorum(s, r.voters) || hasTheView(r) && quorum(s, anchor)))

// extendLeases lets a leader that has a quorum extend the leases. It follows every change of the latest life.
inline extendLeases() {
	backers = (runs -> alive : backers);
	i = 0
}

// changeView decides a view that adds or removes this node. A founder that joins reopens its record (Node.takeSlot).
#define closesNextView(r) (r.closed && r.voters == (view ^ me))
#define mayChangeView (runs && view == anchor && view != me && (has(view, _pid) || !has(bound, _pid)) && \
	((foundersWith(closesNextView) & ~(me & ~view)) == 0 || broken(ReturnToClosedView)))
inline changeView() {
	view = view ^ me;
	printf("the view %c%c%c%c is decided\n", digits(view));
	alive = alive | me & view;
	if
	:: has(view & FOUNDERS, _pid) -> mine.closed = 0
	:: else
	fi
}

inline moveAnchor() {
	printf("the view becomes the anchor\n");
	anchor = view;
	alive = alive & view;
	for (i : 0 .. 3) {
		record[i].rank = (record[i].rank >= OF_ANCHOR -> record[i].rank - 1 : record[i].rank)
	}
}

// A blank founder must get the view as a member, or from a leader that has a lease and an up-to-date record
// (bootstrap.Learn). It may copy a record only if its vote began a life. Other founders may copy any record, which is
// the same as storing that view in time.
#define mayWrite (has(FOUNDERS & ~bound, _pid))
#define mayStore (mayWrite && view != 0 && (mine.namesInstance || has(alive & view, _pid) || runs))
#define hasOnlyVoted (!mine.namesInstance && mine.rank != NOTHING)
#define mayCopy(n) ((hasOnlyVoted || broken(CopyStaleRecord)) && mayWrite && record[n].namesInstance)
inline copy(n) {
	printf("founder %d copies the record of founder %d\n", _pid, n);
	merge(record[n].rank, record[n].voters)
}

// mayClose reports whether this founder may record a shutdown (Node.countShutdown). Every node whose register no longer
// counts may have acknowledged one.
#define mayClose (mayWrite && !has(alive, _pid) && mine.namesInstance && mine.rank > EARLIER_LIFE && !mine.closed && \
	(quorumInAll(~alive, mine) || broken(CloseWithoutQuorum)))

// The proposer has the lowest slot of the founders that vote. Its proposal would end with its disk.
#define mayLoseDisk (has(FOUNDERS & ~alive, _pid) && (votes & -votes) != me && \
	(foundersWith(namesAnInstance) == FOUNDERS || broken(LoseSecondDisk)))

active [NODES] proctype node() {
	do
	:: d_step { mayChangeView -> changeView(); extendLeases() }
	:: d_step {
		has(alive, _pid) -> printf("node %d gives up its register\n", _pid);
		alive = alive & ~me; extendLeases()
	}
	:: d_step {
		mayStore -> printf("founder %d stores the view\n", _pid);
		merge((view == anchor -> OF_ANCHOR : AFTER_ANCHOR), view)
	}
	:: d_step { mayCopy((_pid + 1) % 3) -> copy((_pid + 1) % 3) }
	:: d_step { mayCopy((_pid + 2) % 3) -> copy((_pid + 2) % 3) }
	:: d_step { mayClose -> printf("founder %d closes the instance\n", _pid); mine.closed = 1 }
	:: d_step { mayLoseDisk -> printf("founder %d loses its disk\n", _pid); erase(mine); bound = bound & ~me }
	od
}

// propose collects the votes of the founders in the set votes. The evidence covers their records (Founder.storeVote),
// and perhaps that of the third founder.
inline propose(answers) {
	bound = votes;
	recorded = votes & foundersWith(namesAnInstance);
	for (i : 0 .. 2) {
		if
		:: has(answers, i) -> learn(evidence, record[i])
		:: else
		fi
	}
	i = 0
}

// A node votes only if its register no longer counts, and after the leases that it has extended
// (Founder.oldLeaseMayRun). A register that promises the next generation is the same as one that was lost.
#define mayVote(s) (((s) & alive) == 0 && (((s) & backers) == 0 || evidence.closed || broken(VoteDuringLease)))

// suffices is Founder.Suffices with Founder.coversLastMajority.
#define suffices (!quorumInAny(~votes, evidence) && \
	(!evidence.namesInstance || subset(FOUNDERS, votes) || isMajority(recorded) || broken(CountBlankFounder)))

// begin starts the next life, whose number follows the newest one in the evidence. After a shutdown, the proposer first
// waits for the length of a lease (Founder.shouldWaitForOthers).
inline begin() {
	printf("%c%c%c%c begin a life\n", digits(votes));
	backers = (evidence.closed && !runs && !broken(BeginDuringLease) -> 0 : backers);
	require(G1, view == 0 || evidence.rank > EARLIER_LIFE, "G1: an earlier life has the same number\n");
	require(G3, !runs, "G3: the previous life still has a quorum\n");
	require(G4, backers == 0 || runs, "G4: a lease of the previous life still runs\n");
	view = votes; anchor = votes; alive = votes;
	for (i : 0 .. 2) {
		record[i].rank = (has(bound, i) -> OF_ANCHOR : (record[i].rank == NOTHING -> NOTHING : EARLIER_LIFE));
		record[i].voters = (has(bound, i) -> votes : 0);
		record[i].closed = 0
	}
	extendLeases()
}

active proctype cluster() {
	do
	:: d_step { runs && isMajority(foundersWith(hasTheView)) -> moveAnchor(); extendLeases() }
	:: d_step { !runs && backers != 0 -> printf("the last lease ends\n"); backers = 0 }
	:: d_step { paused -> paused = 0 }
	od
}

active proctype proposer() {
	do
	:: atomic {
		if
		:: !(alive & 3) -> votes = 3
		:: !(alive & 5) -> votes = 5
		:: !(alive & 6) -> votes = 6
		:: !(alive & 7) -> votes = 7
		fi;
		if
		:: d_step { propose(votes) }
		:: d_step { votes != FOUNDERS -> propose(FOUNDERS) }
		fi;
		if
		:: mayVote(votes) ->
			if
			:: broken(LoseDiskDuringVote) -> printf("%c%c%c%c vote\n", digits(votes)); paused = 1; !paused
			:: else
			fi;
			d_step {
				votes = votes | mayVote(only(3)) << 3;
				if
				:: suffices -> begin()
				:: else
				fi
			}
		:: else
		fi;
		skip; // Spin allows no jump into a d_step.
		d_step { erase(evidence); votes = 0; recorded = 0; bound = 0 }
	}
	od
}
