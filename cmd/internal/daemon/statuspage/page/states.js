// states describes each node state, in the order of view.State. page.css defines a color for each.
export const states = {
	unknown: 'this node cannot determine the state',
	alive: 'in the view; its kernel and its daemon answer',
	stale: 'its kernel answers, but its daemon does not',
	suspect: 'missed heartbeats, but is still in the view',
	joining: 'about to be admitted',
	gone: 'removed',
	left: 'left gracefully, by command, shutdown or reboot',
	planned: 'absent as announced',
	absent: 'in the configuration, but has not been in a view yet',
	quarantined: 'removed too often, and temporarily excluded',
	probation: 'removed and asking to rejoin; its link is being tested',
	frozen: 'a paused VM whose host answers for it',
};

// looks describes each way to draw a node. An alive node with a finding is drawn as degraded.
export const looks = { ...states, degraded: 'alive, but its link or its host has a fault that can stop a job' };

// here lists the states that count as present, as in the headline of rollcall tree.
export const here = ['alive', 'stale'];
