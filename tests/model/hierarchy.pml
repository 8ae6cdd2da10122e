// This is a Promela model of how a group's slot at level 1 changes hands, and of how a new root learns what the last
// epoch contains. docs/internals/safety.md explains what it proves and what it leaves out.
//
// It relies on protocol.pml for consensus at both levels. A group's views and the epochs therefore each form one chain,
// and a proposal is either decided or lost with its root's term. The model follows one group. Other groups only cause
// epochs and withhold their reports. The seats need no state, because a new root may know any earlier epoch. Every
// message that was ever sent may arrive at any time, and the root may grant any request for the slot. The root may also
// use a state from any host at any time, so safety does not rest on Children.Early.

mtype = {
	ComposeWithoutReport, // G2: A root that does not know the last epoch waits for no report.
	ConfirmWithoutQuorum, // G2: A leader confirms its report although its group has not followed it.
	ConfirmOnce,          // G2: A report that was confirmed under one root also counts for the next.
	ForgetRemovedGroup,   // G2: A new root forgets the state of a group that has no slot.
	PlaceWithoutEpoch,    // V2: A root that does not know the last epoch draws up a VM table.
	NoSwitch
};

#include "switches.pml"

#ifndef HOSTS
#define HOSTS 2 // HOSTS is the number of hosts that may lead the group.
#endif
#ifndef VIEWS
#define VIEWS 3 // VIEWS is the number of views that the group decides. It must be at most 3.
#endif

// A state of the group is the number of its view, or 0 for none.

// Host is a host that leads the group, or has led it and may not know that it was replaced.
typedef Host {
	unsigned state : 2;     // state is the newest state that the host has sent. It may have sent all earlier ones too.
	unsigned confirmed : 2  // confirmed is the state that its register at level 1 reports, or 0 if that does not count.
};
Host host[HOSTS];
byte leader;     // leader is the host that has the group's highest ballot.
byte newest = 1; // newest is the group's last decided view.

// These variables describe the last decided epoch.
#define NONE HOSTS
byte holder = NONE; // holder is the host that has the slot.
#define inView (holder != NONE)
bit holderLives;    // holderLives is set while the register that the roster names exists.
bit composed = 1;   // composed is set if the digest matches a content. Otherwise the epoch is never published.
byte content;       // content is the group's state in the last composed epoch since the slot was last free.
byte highest;       // highest is the newest state in any composed epoch.

// These variables belong to the root. The names in the comments are those of groupstate.Children.
bit knowsEpoch = 1; // knowsEpoch is set if Decided is not nil.
byte lastKnown;     // lastKnown is the group's state in the newest epoch that the root knows.
byte stored;        // stored is the group's entry in States.
bit gone;           // gone is set if the group is in Gone.
byte report;        // report is the confirmed report that the tally holds under the root's ballot, or 0.
#define usable (gone -> 0 : stored)

byte s; // s is a scratch variable, which is zero between steps.
#define chooseUpTo(limit) if :: s = 0 :: limit >= 1 -> s = 1 :: limit >= 2 -> s = 2 :: limit >= 3 -> s = 3 fi

// offer stores a state unless the root has a newer one (Children.Offer).
inline offer(x) {
	gone = gone && x < stored;
	stored = (x > stored -> x : stored)
}

// mayCompose reports whether the root knows enough to keep the group in the next epoch (Children.MayBeOutdated).
#define mayCompose (!inView || knowsEpoch || report != 0 && usable >= report || broken(ComposeWithoutReport) && usable)

// decide decides an epoch that has a content. The group's state must not go back while the group has its slot. A group
// that returns must bring no older state than the last epoch that the root knows.
inline decide() {
	s = (inView -> usable : 0);
	printf("an epoch with view %d of the group is decided\n", s);
	require(G2, s >= content && (s == 0 || s >= lastKnown), "G2: the group's view goes back\n");
	content = s; lastKnown = s; composed = 1; knowsEpoch = 1; report = 0;
	highest = (s > highest -> s : highest)
}

// decideUnpublished decides an epoch whose digest matches no content (proposer.digestOfChildren).
inline decideUnpublished() {
	printf("an epoch without a content is decided\n");
	composed = 0
}

// elect starts the term of a root that knows some earlier epoch (Children.Adopt).
inline elect() {
	chooseUpTo(highest);
	printf("a new root knows an epoch with view %d of the group\n", s);
	if
	:: stored = (inView || !broken(ForgetRemovedGroup) -> s : 0)
	:: stored > s -> printf("it is the previous root, and keeps view %d\n", stored)
	fi;
	lastKnown = s; gone = !inView && stored != 0; knowsEpoch = 0; report = 0;
	for (s : 0 .. HOSTS - 1) { // State.ChildReport
		host[s].confirmed = (broken(ConfirmOnce) -> host[s].confirmed : 0)
	}
}

#define me host[_pid]

// announce passes the group's newest view to level 1 (representation.report). The report stays confirmed.
inline announce() {
	printf("host %d leads the group with view %d\n", _pid, newest);
	leader = _pid;
	me.state = newest;
	me.confirmed = (me.confirmed != 0 -> newest : me.confirmed)
}

// mayConfirm reports whether a quorum of the group can follow this host now (representation.mark).
#define mayConfirm (me.state != 0 && me.confirmed == 0 && (leader == _pid || broken(ConfirmWithoutQuorum)))

// Heartbeats go to the holder, or to a successor that the root is admitting.
#define holds (holder == _pid && holderLives)
#define mayAdmit (me.state != 0 && !holds)
#define getsHeartbeats (holds || inView && mayAdmit)

// admit proposes an epoch that gives the slot to this host, with a state that the host has sent early
// (admitter.proposeJoiners).
inline admit() {
	chooseUpTo(me.state);
	printf("the root proposes host %d as the holder, and has view %d from it\n", _pid, s);
	offer(s);
	s = mayCompose;
	if
	:: printf("the proposal is lost\n"); elect()
	:: s || !knowsEpoch ->
		holder = _pid; holderLives = 1;
		if
		:: s -> decide()
		:: else -> decideUnpublished()
		fi
	fi
}

active [HOSTS] proctype groupLeader() {
	do
	:: d_step { announce() }
	:: d_step { newest < VIEWS -> newest++; announce() }
	:: d_step { mayConfirm -> me.confirmed = me.state; printf("host %d confirms its report\n", _pid) }
	:: d_step {
		me.state != 0 -> printf("host %d discards its register at level 1\n", _pid);
		holderLives = holderLives && holder != _pid; me.confirmed = 0
	}
	:: d_step {
		!knowsEpoch && getsHeartbeats && me.confirmed != 0 ->
		report = me.confirmed; printf("the root gets a confirmed report of view %d from host %d\n", report, _pid)
	}
	:: atomic {
		chooseUpTo(me.state); // Handle.OfferGroupState
		d_step { printf("the root gets view %d from host %d\n", s, _pid); offer(s); s = 0 }
	}
	:: atomic { mayAdmit -> admit(); s = 0 }
	od
}

active proctype root() {
	do
	:: atomic { elect(); s = 0 }
	:: d_step {
		!knowsEpoch && composed -> printf("the root learns the last epoch\n"); // distributor.informRoot
		knowsEpoch = 1; report = 0; lastKnown = content; offer(content)
	}
	:: d_step { mayCompose -> decide(); s = 0 }
	:: d_step { !knowsEpoch -> decideUnpublished() }
	:: atomic {
		inView -> printf("the root removes the group\n");
		holder = NONE; holderLives = 0; content = 0; gone = stored != 0;
		if
		:: decide(); s = 0
		:: !knowsEpoch -> decideUnpublished()
		fi
	}
	:: d_step {
		inView && (knowsEpoch || broken(PlaceWithoutEpoch)) -> // Scheduler.mayPlace
		require(V2, usable >= content, "V2: the VM table rests on an outdated view of the group\n")
	}
	od
}
