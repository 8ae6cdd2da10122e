// This is a Promela model of how one life of a cluster follows another: the founders' records and votes, lost disks,
// shutdowns, the leases of the last life, and the administration of founders. docs/internals/safety.md explains what it
// proves and what it leaves out.
//
// A life is an instance or a generation of the top level. The model relies on protocol.pml for consensus within a life,
// so a life is just a view, an anchor and the registers that still count. It relies on founders.pml for competing
// changes of the founders, so the list changes once and without terms. Any step may involve any nodes, which covers
// every partition. A proposal takes one step, because a founder that has voted joins no view and confirms none.

mtype = {
	CountBlankFounder,      // G1 G3: A founder without a record counts toward the majority.
	CopyStaleRecord,        // G3: A founder without a record copies that of another founder.
	CloseWithoutQuorum,     // G3: A founder closes the instance although no quorum has acknowledged the shutdown.
	CloseLaterView,         // G3: An outdated record that is closed also closes a later view with other voters.
	CloseReturnedView,      // G3: A closed record also closes a view that has returned to its voters since.
	VoteDuringLease,        // G4: A node votes while a lease runs that its previous register has extended.
	BeginDuringLease,       // G4: The life after a shutdown does not wait for leases.
	CompareIdentities,      // G3 in COPIES: A proposer merges the record of another cluster.
	StartWithoutFile,       // G3 in COPIES: A record of another cluster needs no majority of the founders in the file.
	CountByFile,            // G1 in REPLACE: A proposal needs only a majority of the founders in the proposer's file.
	ChangeWithoutOld,       // G1 in REPLACE: The list changes without a majority of the old founders.
	ChangeWithoutView,      // G1 in GROW: A founder confirms a list without the root's view.
	ForgetList,             // G3 in GROW: A node without a record ignores the list that it knows.
	CountCopy,              // G1 in COPIES: A copied record counts like an original.
	ConfirmWithCopy,        // G3 in COPIES: A founder with a copied record confirms announcements.
	CloneKeepsName,         // G1 in REPLACE: A clone counts under the name of the founder whose record it has.
	RestartFromCopy,        // G1 in ONE_HEAD: Blank founders keep the identity if registers of the instance survive.
	BeginAfreshDuringLease, // G4 in ONE_HEAD: A blank founder begins a new identity without waiting for FoundWait.
	DecideWithoutVote,      // G1 in TWO_HEADS: Either of two head nodes restarts the cluster alone.
	// The remaining switches each drop an assumption.
	LoseSecondDisk,         // G1: A founder loses its disk while another founder has no record.
	LoseDiskDuringVote,     // G3: A proposal stays open while a founder that has voted for it loses its disk.
	LoseDiskDuringChange,   // G1 in REPLACE: A founder loses its disk while another founder has an outdated list.
	NameStrangers,          // G3 in GROW: A majority of the founders in a new file has never heard of the cluster.
	NameLeftover,           // G3 in GROW: A leftover record and blank founders are a majority of a new file.
	ReinstallWithOldFile,   // G3 in GROW: A replaced single founder loses its disk, and starts with its old file.
	HideCopy,               // G1 in COPIES: A copy looks like an original, as the image of a whole disk does.
	ReinstallBesideVoters,  // G3 in ONE_HEAD: The only founder loses its disk although other nodes have votes.
	LoseDiskBesideOldRecord, // G1 in TWO_HEADS: A head node loses its disk after the other has missed a restart.
	NoSwitch
};

#define NODES 4
#include "switches.pml"
#include "sets.pml"

// Each variant defines the set OLD of the first founders, and the set NEW that a later file may ask for. Only the
// variant without a name has shutdowns, and it alone has no restored, cloned or leftover records. If the list changes,
// only the new founders may have such records, and only two nodes are voters.
#if defined(COPIES)
#define OLD 7
#elif defined(REPLACE) // Node 3 replaces founder 2.
#define OLD 7
#define NEW 11
#define SEATS 3
#elif defined(GROW) // Three founders replace a single one.
#define OLD 1
#define NEW 14
#define SEATS 3
#elif defined(ONE_HEAD) // Only founders vote. COPIES includes this layout for three founders.
#define OLD 1
#define SEATS (broken(ReinstallBesideVoters) -> ALL : OLD)
#elif defined(TWO_HEADS)
#define OLD 3
#define SEATS OLD
#define PAIR 1
#else
#define OLD 7
#define PLAIN 1
#endif
#ifndef NEW
#define NEW OLD
#endif
#ifndef SEATS
#define SEATS ALL // SEATS is the set of nodes that may be voters.
#endif
#ifndef PAIR
#define PAIR 0 // PAIR is set if one of two founders holds a deciding vote.
#endif
#ifndef PLAIN
#define PLAIN 0
#endif

// These variables describe the latest life. Before the first one, they are empty.
byte view, anchor;
byte alive;   // alive is the set of voters whose registers still count.
byte backers; // backers is the set of voters that extended the last lease, or empty once that lease has ended.
#define runs (quorum(alive, view) && quorum(alive, anchor))

// stranded is set if the leader of the previous life has a quorum of its view, and could continue if its anchor moved.
bit stranded;

// These are the values of a record.FounderList, in the order of their versions.
#define NO_LIST 0
#define OLD_LIST 1
#define JOINT_LIST 2
#define NEW_LIST 3
#define foundersIn(list) ((list == NEW_LIST -> 0 : OLD) | (list >= JOINT_LIST -> NEW : 0))

// An election passes on no list, so the root may have any value from firstList to newestList at each step.
byte firstList;  // firstList is the list with which the latest life began.
byte newestList; // newestList is the latest value that any root has proposed.
bit hasNewFile;  // hasNewFile is set once a file asks for NEW. Any node may then have either file at each step.
#define FOUNDERS (OLD | (hasNewFile -> NEW : 0))

// meets is Quorums.AreMetBy for the holders in the set s.
#define inOld(s) (((s) | (record[3].hasAlias && has(s, 3)) << 2) & OLD)
#define isOldMajority(s) (2 * size(inOld(s)) > size(OLD))
#define isNewMajority(s) (2 * size((s) & NEW) > size(NEW))
#define isMajorityOfFile(s) (isOldMajority(s) || hasNewFile && isNewMajority(s))
#define meets(s, list) ((list == NEW_LIST || isOldMajority(s)) && (list < JOINT_LIST || isNewMajority(s)))

// The rank of a record replaces its instance, generation and epoch.
#define NOTHING 0
#define EARLIER_LIFE 1
#define BEFORE_ANCHOR 2
#define OF_ANCHOR 3
#define AFTER_ANCHOR 4 // The record is of the view, and lists the anchor too.
#define LEFTOVER 5     // The record has another identity. At worst it is closed, and its own list needs no other node.

// Record is a record.InstanceRecord. A vote for a life that has begun counts as a record of its first view.
typedef Record {
	unsigned rank : 3;
	unsigned voters : 4;
	bit closed;
	unsigned closedAt : 3; // closedAt is the rank of the view that was the newest when the record was closed.
	bit namesInstance; // namesInstance is 0 for a founder that has stored no view, even if that founder has voted.
	bit copied;
	bit hasAlias; // hasAlias is set if node 3 counts as founder 2 in OLD (Holder.In).
	unsigned list : 2
};

// record holds the nodes' records, then the evidence of a proposal, and then a scratch record. A node that is no
// founder keeps only a list.
Record record[NODES + 2];
#define mine record[_pid]
#define evidence record[NODES]
#define heard record[NODES + 1]

// These variables describe a proposal. They are zero between steps, except under LoseDiskDuringVote.
byte votes;    // votes is the set of nodes that have voted.
byte voting;   // voting is the set of those that have voted as founders.
byte recorded; // recorded is the set of founders that were not blank when they voted.
byte bound;    // bound is the set of founders that have their votes on disk.
bit paused;    // paused is set while the proposer waits for the last vote.

byte i, set; // i and set are scratch variables, which are zero between steps.

#define me only(_pid)
#define nodesWith(test) (test(record[0]) | test(record[1]) << 1 | test(record[2]) << 2 | test(record[3]) << 3)
#define namesAnInstance(r) r.namesInstance
#define isOriginal(r) (r.namesInstance && !r.copied)
#define counts(r) (r.namesInstance && (!r.copied || broken(CountCopy)))
#define confirms(r) (r.namesInstance && (!r.copied || broken(ConfirmWithCopy)))
#define isLeftover(r) (r.rank == LEFTOVER)
#define hasTheView(r) (r.rank == AFTER_ANCHOR)
#define knowsAList(r) (r.list != NO_LIST)

inline erase(r) {
	r.rank = NOTHING; r.voters = 0; r.closed = 0; r.closedAt = 0;
	r.namesInstance = 0; r.copied = 0; r.hasAlias = 0; r.list = NO_LIST
}

// learn merges o into r (InstanceRecord.Learn). The result is closed if it was closed with the newest voters, and
// not before the newest view (record.mergeShutdowns).
#define precedes(y, x) (y.rank <= x.closedAt || y.rank == x.rank || broken(CloseReturnedView))
#define closes(x, y) (x.closed && (x.rank > y.rank || x.voters == y.voters && precedes(y, x) || broken(CloseLaterView)))
#define closesAt(x, y) (closes(x, y) -> x.closedAt : 0)
inline learn(r, o) {
	r.closedAt = (closesAt(r, o) > closesAt(o, r) -> closesAt(r, o) : closesAt(o, r));
	r.closed = closes(r, o) || closes(o, r);
	r.namesInstance = r.namesInstance || o.namesInstance;
	r.list = (o.list > r.list -> o.list : r.list);
	r.voters = (o.rank > r.rank -> o.voters : r.voters);
	r.rank = (o.rank > r.rank -> o.rank : r.rank)
}

// merge adds a view and a list to this founder's record (RecordKeeper.Merge).
inline merge(itsRank, itsVoters, itsList) {
	heard.rank = itsRank; heard.voters = itsVoters; heard.list = itsList; heard.namesInstance = 1;
	learn(mine, heard);
	erase(heard)
}

// quorumInAll and quorumInAny apply the quorum rule to the views that record.PossiblyRunning returns.
#define quorumInAll(s, r) (quorum(s, r.voters) && (!hasTheView(r) || quorum(s, anchor)))
#define quorumInAny(s, r) (!r.closed && (quorum(s, r.voters) || hasTheView(r) && quorum(s, anchor)))

// extendLeases lets a leader that has a quorum extend the leases. It follows every change of the latest life. The
// variants in which the list changes omit leases.
inline extendLeases() {
	backers = (runs && OLD == NEW -> alive : backers);
	i = 0
}

// changeView decides a view that adds or removes this node. A founder that joins reopens its record (Node.takeSlot).
#define mayJoin (has(SEATS & ~bound, _pid) && !isLeftover(mine))
#define mayChangeView (runs && view == anchor && view != me && (has(view, _pid) || mayJoin))
inline changeView() {
	view = view ^ me;
	printf("the view %c%c%c%c is decided\n", digits(view));
	alive = alive | me & view;
	if
	:: has(view, _pid) -> mine.closed = 0; mine.closedAt = 0
	:: else
	fi
}

// isStored reports whether enough founders confirm the view for a root with the given list. A confirmation contains the
// founder's list, so the root counts none by an earlier list (Node.reportOf).
#define confirmsTheView(r) (confirms(r) && hasTheView(r))
#define upTo(l) ((record[0].list <= l) | (record[1].list <= l) << 1 | \
	(record[2].list <= l) << 2 | (record[3].list <= l) << 3)
#define isStored(l) (firstList <= l && l <= newestList && meets(nodesWith(confirmsTheView) & upTo(l), l))
#define mayMoveAnchor (view != anchor && quorum(alive, view) && \
	(isStored(OLD_LIST) || isStored(JOINT_LIST) || isStored(NEW_LIST)))
#define confirmsEarlierLife(r) (confirms(r) && r.rank == EARLIER_LIFE)

// holdsDecidingVote reports whether the set s is one of two head nodes that may act alone, by the record r
// (RecordKeeper.HasDecidingVote).
#define holdsDecidingVote(s, r) (PAIR && size(s) == 1 && subset(s, nodesWith(isOriginal)) && \
	(quorumInAll(s, r) || broken(DecideWithoutVote)))

// moveAnchor makes the view the anchor. Without shutdowns, a record of an earlier view drops its voters. It then
// prevents no proposal, which only adds behavior and saves most states. A deciding vote needs those voters.
inline moveAnchor() {
	printf("the view becomes the anchor\n");
	anchor = view;
	alive = alive & view;
	for (i : 0 .. NODES - 1) {
		record[i].rank = record[i].rank - (record[i].rank == OF_ANCHOR || hasTheView(record[i]));
		record[i].closedAt = record[i].closedAt - (record[i].closedAt >= OF_ANCHOR);
		record[i].voters = (PLAIN || PAIR || record[i].rank != BEFORE_ANCHOR -> record[i].voters : 0)
	}
}

// A blank founder must get the view as a member, or from a leader that has a lease and an up-to-date record
// (bootstrap.Learn). It may copy a record only if its vote began a life. Other founders may copy any record, which is
// the same as storing that view in time. A copied record also learns any view, but then remains a copy.
#define mayWrite (has(FOUNDERS & ~bound, _pid) && !isLeftover(mine))
#define isVouchedFor (has(alive & view, _pid) || runs)
#define mayStore (mayWrite && view != 0 && (mine.namesInstance || isVouchedFor))
#define hasOnlyVoted (!mine.namesInstance && mine.rank != NOTHING)
#define mayCopy(n) ((hasOnlyVoted || broken(CopyStaleRecord)) && mayWrite && n != _pid && record[n].namesInstance)
inline copy(n) {
	printf("founder %d copies the record of founder %d\n", _pid, n);
	merge(record[n].rank, record[n].voters, record[n].list)
}

// mayClose reports whether this founder may record a shutdown (Node.countShutdown). Every node whose register no longer
// counts may have acknowledged one.
#define mayClose (PLAIN && mayWrite && !has(alive, _pid) && mine.namesInstance && mine.rank > EARLIER_LIFE && \
	!mine.closed && (quorumInAll(~alive, mine) || broken(CloseWithoutQuorum)))

// A founder may lose its record only if all founders have an original one and the newest list. A founder that the list
// no longer names needs only that list. GROW has no such losses. The proposer has the lowest slot of the founders that
// vote. Its proposal would end with its disk. Of two head nodes, both must also have records of the latest life.
#define isUpToDate(r) (r.list == newestList || broken(LoseDiskDuringChange))
#define hasNewList(r) (r.list == NEW_LIST)
#define intact (nodesWith(isOriginal) & nodesWith(isUpToDate) | nodesWith(hasNewList) & ~NEW)
#define missedALife(r) (r.rank == EARLIER_LIFE)
#define mayLoseDisk (has(FOUNDERS & ~alive, _pid) && (votes & -votes) != me && \
	(!PAIR || nodesWith(missedALife) == 0 || broken(LoseDiskBesideOldRecord)) && \
	((OLD & NEW) != 0 || broken(ReinstallWithOldFile) && OLD == me) && \
	(subset(FOUNDERS, intact) || broken(LoseSecondDisk)))

// A disk gets another record only if it may be lost, or before its node becomes a founder.
#define mayReplaceDisk (!PLAIN && OLD == NEW && mayLoseDisk || has(NEW & ~FOUNDERS & ~alive, _pid) && view != 0)

// restore gives this founder a backup from an earlier life, and clone gives it the present record of founder n.
inline restore() {
	printf("founder %d is restored from a backup of an earlier life\n", _pid);
	erase(mine);
	merge(EARLIER_LIFE, 0, OLD_LIST);
	mine.copied = !broken(HideCopy)
}

#define mayClone(n) (mayReplaceDisk && (OLD == NEW || _pid == 3) && n != _pid && record[n].namesInstance)
inline clone(n) {
	printf("node %d is cloned from founder %d\n", _pid, n);
	erase(mine);
	merge(record[n].rank, record[n].voters, record[n].list);
	mine.copied = !broken(HideCopy);
	mine.hasAlias = _pid == 3 && n == 2 && broken(CloneKeepsName)
}

// A founder without a register forgets a leftover record for the cluster that runs. A blank one forgets its list, its
// votes and a copied record as soon as it hears a founder in its file that has another identity (Host.screen).
// Blank founders and leftover records must therefore be no majority of a file.
#define hearsLeftover(file) (has(file, _pid) && (nodesWith(isLeftover) & file) != 0)
#define mayForget (!has(alive, _pid) && !isOriginal(mine) && \
	(hearsLeftover(OLD) || hasNewFile && hearsLeftover(NEW)) && \
	(isLeftover(mine) || !isMajorityOfFile(~nodesWith(isOriginal)) || broken(NameLeftover)))

// A node keeps only the list from its record if neither that list nor its file names it (member.Recall).
#define mayRetire (mine.rank != NOTHING && knowsAList(mine) && !has(foundersIn(mine.list), _pid))
inline retire() {
	printf("node %d starts as an ordinary node\n", _pid);
	i = mine.list; erase(mine); mine.list = i; i = 0
}

#define mayLearnList (!PLAIN && has(OLD | NEW, _pid) && mine.list < newestList && !isLeftover(mine))

active [NODES] proctype node() {
	do
	:: d_step { mayClone(2) -> clone(2) }
	:: d_step { mayClone(1) -> clone(1) }
	:: d_step { mayClone(0) -> clone(0) }
	:: d_step { mayChangeView -> changeView(); extendLeases() }
	:: d_step {
		has(alive, _pid) -> printf("node %d gives up its register\n", _pid);
		alive = alive & ~me; extendLeases()
	}
	:: d_step {
		mayStore -> printf("founder %d stores the view\n", _pid);
		merge((view == anchor -> OF_ANCHOR : AFTER_ANCHOR), view, firstList);
		mine.copied = mine.copied && !isVouchedFor
	}
	:: d_step { mayCopy(0) -> copy(0) }
	:: d_step { mayCopy(1) -> copy(1) }
	:: d_step { mayCopy(2) -> copy(2) }
	:: d_step { mayCopy(3) -> copy(3) }
	:: d_step {
		mayClose -> printf("founder %d closes the instance\n", _pid);
		mine.closed = 1; mine.closedAt = (view == anchor -> OF_ANCHOR : AFTER_ANCHOR)
	}
	:: d_step { mayLoseDisk -> printf("founder %d loses its disk\n", _pid); erase(mine); bound = bound & ~me }
	:: d_step { mayReplaceDisk && OLD == NEW -> restore() }
	:: d_step {
		mayReplaceDisk -> printf("node %d gets the record of another cluster\n", _pid);
		erase(mine); mine.rank = LEFTOVER; mine.closed = 1
	}
	:: d_step { mayForget -> printf("founder %d forgets its cluster\n", _pid); erase(mine) }
	:: d_step { mayRetire -> retire() }
	:: d_step { mayLearnList -> mine.list = newestList; printf("node %d learns list %d\n", _pid, mine.list) }
	od
}

// propose collects the votes of the founders in the set votes. The evidence covers their records (Founder.storeVote),
// and perhaps those of the other founders. Records of different identities never meet.
inline propose(answers) {
	voting = votes; bound = votes;
	recorded = votes & nodesWith(counts);
	for (i : 0 .. NODES - 1) {
		if
		:: has(answers, i) && (!isLeftover(record[i]) || has(votes, i) || broken(CompareIdentities)) ->
			learn(evidence, record[i])
		:: else
		fi
	}
	evidence.list = (broken(ForgetList) && !evidence.namesInstance -> NO_LIST : evidence.list);
	i = 0
}

// mayPropose reports whether the founders in the set s are a majority of some file, and can exchange messages.
#define mayPropose(s) (subset(s, FOUNDERS & ~alive) && \
	((s & nodesWith(isLeftover)) == 0 || (s & nodesWith(knowsAList)) == 0) && \
	(isMajorityOfFile(s) || PAIR && subset(s, nodesWith(isOriginal)) || broken(StartWithoutFile) && subset(s, nodesWith(isLeftover))))

// A node votes only if its register no longer counts, and after the leases that it has extended
// (Founder.oldLeaseMayRun). A register that promises the next generation is the same as one that was lost.
#define skipsLease (evidence.closed || broken(VoteDuringLease) || \
	broken(BeginAfreshDuringLease) && evidence.rank == NOTHING)
#define mayVote(s) (((s) & alive) == 0 && (((s) & backers) == 0 || skipsLease))

// A node that some file does not name may vote without a record. It then counts for no majority of founders.
#define mayVoteAsOther(n) (!has(OLD & NEW, n) && record[n].rank == NOTHING && mayVote(only(n))) << n

// suffices is Founder.Suffices with Founder.coversLastMajority.
#define covers(all, voters, records) (subset(all, voters) || 2 * size((records) & all) >= size(all))
#define coversLastMajority ((evidence.list == NEW_LIST || covers(OLD, inOld(voting), inOld(recorded))) && \
	(evidence.list < JOINT_LIST || covers(NEW, voting, recorded)))
#define suffices ((!quorumInAny(~votes, evidence) || broken(DecideWithoutVote)) && \
	(!knowsAList(evidence) || holdsDecidingVote(voting, evidence) || broken(CountByFile) && recorded == voting || \
	meets(voting, evidence.list) && (!evidence.namesInstance || coversLastMajority || broken(CountBlankFounder))))

// hasOtherIdentity reports whether the next life begins or continues another cluster (Founder.FirstFounders).
#define hasOtherIdentity (evidence.rank == NOTHING || isLeftover(evidence) || \
	recorded == 0 && evidence.namesInstance && !broken(RestartFromCopy))

// begin starts the next life, whose number follows the newest one in the evidence. After a shutdown, the proposer first
// waits for the length of a lease (Founder.shouldWaitForOthers). Another identity may replace the cluster only if no
// record of that cluster is left that could restart it. If the list changes, the voters store the first view
// immediately.
inline begin() {
	printf("%c%c%c%c begin a life\n", digits(votes));
	backers = (evidence.closed && !runs && !broken(BeginDuringLease) -> 0 : backers);
	require(G1, hasOtherIdentity || evidence.rank > EARLIER_LIFE, "G1: an earlier life has the same number\n");
	require(G3, !hasOtherIdentity || nodesWith(isOriginal) == 0, "G3: a second cluster begins\n");
	require(G3, !runs, "G3: the previous life still has a quorum\n");
	require(G4, backers == 0 || runs, "G4: a lease of the previous life still runs\n");
	stranded = !PLAIN && OLD == NEW && quorum(alive, view);
	for (i : 0 .. NODES - 1) { // A record that becomes outdated keeps its voters only if they give its owner a deciding vote.
		record[i].voters = (PAIR && quorumInAll(only(i), record[i]) -> record[i].voters : 0)
	}
	view = ((votes & SEATS) != 0 -> votes & SEATS : SEATS); anchor = view; alive = view;
	firstList = (knowsAList(evidence) -> evidence.list : OLD_LIST);
	newestList = (newestList == NO_LIST -> OLD_LIST : newestList);
	for (i : 0 .. NODES - 1) {
		if
		:: has(bound, i) ->
			record[i].rank = OF_ANCHOR; record[i].voters = view; record[i].copied = 0;
			record[i].closed = 0; record[i].closedAt = 0;
			record[i].list = (PLAIN -> record[i].list : (OLD == NEW -> evidence.list : firstList));
			record[i].namesInstance = record[i].namesInstance || OLD != NEW
		:: !has(bound, i) && record[i].rank != NOTHING && !isLeftover(record[i]) ->
			record[i].rank = EARLIER_LIFE; record[i].closed = 0; record[i].closedAt = 0
		:: else
		fi
	}
	extendLeases()
}

// The operator may ask for new founders unless a majority of them has never heard of the cluster.
#define mayChangeFiles (OLD != NEW && !hasNewFile && nodesWith(isOriginal) != 0 && \
	(!isNewMajority(~nodesWith(knowsAList)) || broken(NameStrangers)))

// The root finishes a change once majorities of both lists have stored it together with its settled view
// (proposer.advanceFounders). It needs no lease for that.
#define holdsJointList(r) (r.list == JOINT_LIST && (confirms(r) && r.rank == OF_ANCHOR || broken(ChangeWithoutView)))
#define mayFinishChange (newestList == JOINT_LIST && view == anchor && \
	meets(nodesWith(holdsJointList), (broken(ChangeWithoutOld) -> NEW_LIST : JOINT_LIST)))

active proctype cluster() {
	do
	:: d_step { mayMoveAnchor -> moveAnchor(); extendLeases() }
	:: d_step {
		stranded && isOldMajority(nodesWith(confirmsEarlierLife)) ->
		require(G3, false, "G3: the previous life moves its anchor, and has a quorum again\n")
	}
	:: d_step { !runs && backers != 0 -> printf("the last lease ends\n"); backers = 0 }
	:: d_step { paused -> paused = 0 }
	:: d_step { mayChangeFiles -> printf("some files ask for the founders %c%c%c%c\n", digits(NEW)); hasNewFile = 1 }
	:: d_step { hasNewFile && newestList == OLD_LIST -> printf("the root proposes the joint list 2\n"); newestList++ }
	:: d_step { mayFinishChange -> printf("the root proposes the new list 3\n"); newestList++ }
	od
}

active proctype proposer() {
	do
	:: atomic {
		choose(mayPropose);
		if
		:: d_step { votes = set; set = 0; propose(votes) }
		:: d_step { set != FOUNDERS -> votes = set; set = 0; propose(FOUNDERS) }
		fi;
		if
		:: mayVote(votes) ->
			if
			:: broken(LoseDiskDuringVote) -> printf("%c%c%c%c vote\n", digits(votes)); paused = 1; !paused
			:: else
			fi;
			d_step {
				votes = votes | mayVoteAsOther(0) | mayVoteAsOther(1) | mayVoteAsOther(2) | mayVoteAsOther(3);
				if
				:: suffices -> begin()
				:: else
				fi
			}
		:: else
		fi;
		skip; // Spin allows no jump into a d_step.
		d_step { erase(evidence); votes = 0; voting = 0; recorded = 0; bound = 0 }
	}
	od
}
