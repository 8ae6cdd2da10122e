// The states of a node, in the order in which tables list them. page.css has a colour for each.
export const states = {
	unknown: 'nobody can tell here',
	alive: 'in the view; its kernel and its daemon answer',
	stale: 'its kernel answers, its daemon is silent',
	suspect: 'it missed rounds, and is still in the view',
	joining: 'about to be let in',
	gone: 'removed',
	left: 'left by order, or was switched off or rebooted',
	planned: 'absent as announced',
	absent: 'in the inventory, and in no view so far',
	quarantined: 'removed too often, and kept out',
	probation: 'removed, and asks to come back: its link is being tried',
	frozen: 'a virtual machine that is paused; its host answers for it',
};

// here are those who answer, as in the headline of rollcall tree.
export const here = ['alive', 'stale'];
