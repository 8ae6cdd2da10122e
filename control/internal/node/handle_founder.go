package node

import (
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// FounderHandle is what a host may see of its node's part in bootstrapping.
type FounderHandle struct{ node *Node }

// Founder returns the handle for bootstrapping. It is meaningful for the host's voter at the top level.
func (h *Handle) Founder() FounderHandle { return FounderHandle{h.node} }

// Overhear records how many correctly signed frames the data plane has dropped for lack of a register.
func (f FounderHandle) Overhear(now rules.Time, count uint64) {
	f.node.Founder.Overhear(f.node.ForBootstrap(), now, count)
}

// HasYielded reports whether the node's last step gave up the host's registers for a new instance.
func (f FounderHandle) HasYielded() bool { return f.node.yielded }

// Abandoned returns the highest instance that was declared dead in the present outage, or 0 if none was.
func (f FounderHandle) Abandoned() uint32 { return f.node.Founder.Abandoned }

// RecordedInstance returns the instance in the founder's record, which has ended all earlier ones. It returns 0 if the
// node is no founder. The record may come from an earlier cluster of the same name, so the result is also 0 during the
// node's first FoundWait, and while another node reports a leader.
func (f FounderHandle) RecordedInstance(now rules.Time) uint32 {
	if n := f.node; !n.Cfg.IsFounder() || now.Since(n.Since) < n.Cfg.FoundWait || f.DescribeRunningInstance(now) != "" {
		return 0
	}
	return f.node.Record.Instance
}

// VotedInstance returns the latest instance for which this node, or a node that answers it, has voted. It returns 0
// while another node reports a leader.
func (f FounderHandle) VotedInstance(now rules.Time) uint32 {
	if f.DescribeRunningInstance(now) != "" {
		return 0
	}
	return f.node.Founder.VotedInstance(f.node.ForBootstrap())
}

// Sought returns the voters that do not answer the node's queries, or nil if there are none.
func (f FounderHandle) Sought(now rules.Time) *record.BootstrapState {
	return f.node.Founder.Sought(now)
}

// DetectsDuplicate reports whether another cluster with the same name and key prevents bootstrapping.
func (f FounderHandle) DetectsDuplicate(now rules.Time) bool {
	return f.node.Founder.Duplicate.IsDetected(now)
}

// DescribeRunningInstance describes an instance that is running without this node. It returns "" if none is known.
func (f FounderHandle) DescribeRunningInstance(now rules.Time) string {
	return f.node.Founder.DescribeRunningInstance(now, f.node.Founder.LeaderReports)
}

// Awaiting returns why there is no cluster yet, and how many nodes wait for one.
func (f FounderHandle) Awaiting(now rules.Time) (why string, waiting int) {
	return f.node.Founder.NoClusterAnswer(f.node.ForBootstrap(), now)
}

// Waiting returns how many nodes besides the founders wait for a cluster.
func (f FounderHandle) Waiting(now rules.Time) int {
	return f.node.Founder.WaitingAt(f.node.ForBootstrap(), now)
}

// Proposer returns the address of the founder that should propose the first instance. It returns "" if that is this
// node, or if that founder is silent.
func (f FounderHandle) Proposer() string { return f.node.Founder.Proposer(f.node.ForBootstrap()) }

// CountGroup counts the waiting nodes in a relay's report. If a node of lower rank already speaks for the group,
// CountGroup returns that node's address instead.
func (f FounderHandle) CountGroup(now rules.Time, g protocol.GroupReport) (relay string) {
	return f.node.Founder.Waiting.CountGroup(f.node.ForBootstrap(), now, g)
}

// CountRequest counts the sender of a join request as waiting. If the request contains a group's report, the result is
// that of CountGroup.
func (f FounderHandle) CountRequest(now rules.Time, m *protocol.Message) (relay string) {
	f.node.Founder.NoteJoinRequest(m)
	if report, ok := protocol.GroupReportIn(m); ok {
		return f.CountGroup(now, report)
	}
	f.node.Founder.CountWaiting(f.node.ForBootstrap(), now, m.From.Name)
	return ""
}

// SkipInstance keeps the node from beginning an instance up to the given one.
func (f FounderHandle) SkipInstance(instance uint32) { f.node.Founder.SkipInstance(instance) }

// LatestInstance returns the highest instance that the node has heard of.
func (f FounderHandle) LatestInstance() uint32 {
	return f.node.Founder.LatestInstance(f.node.ForBootstrap())
}
