// A switch breaks one rule of the protocol. Spin must then find a violation of the guarantee that the comment names,
// which shows that the rule is needed and that the model can fail. check.sh reads this list.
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

#ifndef SWITCH
#define SWITCH NoSwitch
#endif
#define broken(rule) (SWITCH == rule)
