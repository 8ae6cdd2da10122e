package awaiting

// These are all the codes. Table gives the meaning and the remedy of each.
const (
	Start         Code = "start"
	Configuration Code = "configuration"
	Interface     Code = "interface"
	Host          Code = "host"
	Disk          Code = "disk"
	NoInboundRPC  Code = "uncalled"

	Founders          Code = "founders"
	FounderLeft       Code = "founder_left"
	InstanceNotOver   Code = "instance_not_over"
	LeaderUnreachable Code = "unreachable"
	DuplicateCluster  Code = "duplicate_cluster"
	Vote              Code = "vote"

	Group      Code = "group"
	Leader     Code = "leader"
	Key        Code = "key"
	Inventory  Code = "inventory"
	NameTaken  Code = "name_taken"
	Link       Code = "link"
	Quarantine Code = "quarantine"
	FirstView  Code = "first_view"
	Seat       Code = "seat"

	Heartbeats       Code = "beats"
	HeartbeatReplies Code = "echoes"
	Roster           Code = "roster"
	View             Code = "view"
	Quorum           Code = "quorum"
	SeatsQuorum      Code = "seats_quorum"
	Isolated         Code = "isolated"

	Leave Code = "leave"
	Join  Code = "join"

	Groups     Code = "groups"
	GroupSeats Code = "group_seats"

	Other Code = "other"
)

// Section is a set of related codes in Table.
type Section struct {
	Title string
	Codes []Description
}

// Description documents one code. Meaning and Remedy are Markdown, with links relative to docs/reference.
type Description struct {
	Code            Code
	Meaning, Remedy string
}

const noActionIfBrief = "No action is needed if this lasts only a few seconds. "

// Table documents every code, in the order of the manual.
var Table = []Section{
	{"Problems on this host", []Description{
		{Start, "The daemon has just started and has not yet read the node's state.", "No action is needed."},
		{Configuration, "The daemon cannot read its configuration or key file, or the configuration is invalid.",
			"Fix the problem that the message names. The daemon continues automatically."},
		{Interface, "Every configured network interface is missing or has no address.",
			"Bring an interface up. The daemon continues automatically."},
		{Host,
			"Something else on the host prevents the daemon from starting. For example, its port is in use, or the key file lacks the key that the node's group uses.",
			"Fix the problem that the message names. The daemon retries every ten seconds."},
		{Disk,
			"This node is a founder (bootstrap node) and cannot write its record to disk. It remains a member, but it cannot admit nodes or leave.",
			"Free up space in `state_dir`, or repair the disk. The daemon continues automatically."},
		{NoInboundRPC, "This daemon can reach another daemon, which cannot connect back to it. The fault can be at either end.",
			"Run `rollcall ping` to the node that the message names. If it loses packets, repair the link. Otherwise check this node's address, and that its RPC port (TCP 7746 by default) is open."},
	}},
	{"Bootstrapping a cluster", []Description{
		{Founders, "No cluster exists yet, or this node cannot find it. A majority of founders must be running to bootstrap a cluster.",
			"Start `rollcalld` on the founders. If it is already running, the `unreached` lines of `rollcall status` show which connections fail. After a timeout, test the path with `rollcall ping`."},
		{FounderLeft, "The node has found no cluster, and at least one founder has left at an operator's request.",
			"Run `rollcall join` on the founders that the message names."},
		{InstanceNotOver,
			"The previous instance (lifetime) of the cluster may still be running on nodes that do not answer, or only those nodes know whether it is. The founders therefore do not bootstrap another.",
			"Start the nodes that the message names. If they are lost permanently, see [Force a recovery](../recover.md)."},
		{LeaderUnreachable, "Other nodes report that the cluster is running, but this node cannot reach its leader.",
			"Repair the network between this node and the leader that the message names."},
		{DuplicateCluster, "Another cluster with the same name and key is running on this network.",
			"If they are meant to be one cluster, end one of them, as docs/troubleshoot.md describes. Otherwise rename one."},
		{Vote,
			"The cluster is running, but this node has voted for a restart whose proposer does not answer. The node cannot be a top-level voter meanwhile.",
			"A node that is no founder drops its vote soon after `found_wait`. Otherwise, start the founder that the message names. " +
				"If it is lost permanently, [cancel the vote](../recover.md#cancel-a-vote)."},
	}},
	{"Joining a cluster", []Description{
		{Group, "The cluster is running, but this node's group has not been formed yet.",
			"No action is needed. The cluster leader forms the group when it receives this node's join request."},
		{Leader, "The group leader has received the join request, but has not admitted the node. The message gives the leader's reason.",
			noActionIfBrief + "Otherwise check the daemons and disks of the nodes that the message names."},
		{Key, "This node's key file does not contain the key that its group uses to sign frames.",
			"Copy the current key file to this node and run `rollcall key reload`."},
		{Inventory, "A leader's configuration lacks this node or its group, or only one of the two files has several groups.",
			"Copy the new configuration to all nodes, and restart their daemons."},
		{NameTaken, "A member with the same name as this node is still answering heartbeats.", "Rename one of the two nodes."},
		{Link, "The node was removed, and too many probes were lost when the leader tested its link again (probation).",
			"Repair the link. Then wait for the next test, or run `rollcall readmit NODE`."},
		{Quarantine,
			"The node was removed too often, so it may not rejoin for now. The first quarantine lasts 10 minutes, and further ones double in length.",
			"Find out why the node was removed. Then wait, or run `rollcall readmit NODE`."},
		{FirstView, "The node has been given a slot and is waiting for the first view that includes it.", "No action is needed."},
		{Seat, "The node was invited to take a seat (a voting slot above the groups), and its request has not been answered yet.",
			"No action is needed."},
	}},
	{"A member without a valid view", []Description{
		{Heartbeats, "The node is not receiving heartbeats from a leader that has a quorum.",
			noActionIfBrief + "Otherwise check this node's network link."},
		{HeartbeatReplies, "The node receives heartbeats, but the leader does not count its replies.",
			"Check whether the link is slow, or whether the daemon was unresponsive for too long."},
		{Roster, "The group has decided a view, but this node has not received the roster (the table of slots and nodes) for it.",
			noActionIfBrief + "Otherwise check that this daemon and the leader's daemon can connect to each other."},
		{View, "The node's lease has just expired, or its daemon has not received the latest view.",
			noActionIfBrief + "Otherwise check that this daemon and the leader's daemon can connect to each other."},
		{Quorum, "The group has no leader, and too few members answer to elect one.",
			"Restart the missing nodes of the group, or repair the network between them. If the message names head nodes, check that they run."},
		{SeatsQuorum, "The cluster has no leader, and too few of the voters above the groups answer to elect one.",
			"Restart the missing voters, or repair the network. If they are lost permanently, see [Force a recovery](../recover.md)."},
		{Isolated, "The group has a leader, but cannot reach the cluster leader. No view is valid in this group.",
			"If the message names head nodes, check that they run. Otherwise, or if other groups have valid views, check the group's uplink."},
	}},
	{"Leaving a cluster", []Description{
		{Leave, "The node was asked to leave and is still a member.",
			noActionIfBrief + "Otherwise check the founders, which must store the last view first."},
		{Join, "The node has left, or the cluster was shut down.", "Run `rollcall join` on the node when it should rejoin."},
	}},
	{"A healthy node in an incomplete cluster", []Description{
		{Groups, "Some configured groups are not in the view. A group is no longer reported once its nodes are shown as `gone`.",
			"Start the nodes of the groups that the message names."},
		{GroupSeats, "Seats are free, and some groups have no voter yet.",
			"No action is needed. The cluster leader assigns the seats within seconds."},
	}},
	{"Other reasons", []Description{
		{Other, "Another daemon passed on a reason that has no code of its own.", "Follow the advice in the message."},
	}},
}
