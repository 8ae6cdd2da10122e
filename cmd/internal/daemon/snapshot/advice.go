package snapshot

import (
	"fmt"
	"net/netip"
	"strings"

	"rollcall/view/publish"
)

// nextCheck returns what an operator should check first for a finding.
func nextCheck(f *publish.Finding) string {
	switch {
	case f.Code == publish.CodeCheckFailed:
		return fmt.Sprintf("run `rollcall doctor` on %s, which repeats the check", f.Subject())
	case f.Code == publish.CodeCheckHung:
		return fmt.Sprintf("look for tasks in state D in `ps -eLo stat,wchan:30,comm` on %s, over its console if logins hang; "+
			"then look for I/O errors in `dmesg`, and repeat the check with `rollcall doctor`", f.Subject())
	case f.Code == publish.CodeNoInterface:
		return fmt.Sprintf("run `rollcall doctor` on %s; if the host has no such network, acknowledge this with "+
			"`rollcall expect --finding %s --for 365d --reason unused`", f.Subject(), f.ID)
	case f.Code == publish.CodeNoTCP:
		return fmt.Sprintf("check the firewall with `nft list ruleset` on %s, over its console if logins hang", f.Subject())
	case f.Code == publish.CodeUnsteady:
		return fmt.Sprintf("look for reboots and lost links in the system log of %s, at the times that `rollcall events` lists", f.Subject())
	case f.Scope == publish.ScopeNode:
		return nextCheckOfLink(f)
	}
	switch where := equipment(f); f.Code {
	case publish.CodeMTU:
		return "compare the hosts' MTU with that of " + where
	case publish.CodeFlows:
		return "look for a dead member of a link aggregation or an ECMP route in " + where
	case publish.CodeUnreachable:
		return "check that the hosts' firewalls accept UDP from Rollcall's port as the source port, " +
			"then the routes, VLANs and packet filters of " + where
	default:
		return "check the error, discard and link-state counters of " + where
	}
}

// nextCheckOfLink is nextCheck for a fault of one node's link.
func nextCheckOfLink(f *publish.Finding) string {
	node, show := f.Subject(), showInterface(f.Rail)
	switch f.Code {
	case publish.CodeMTU:
		return fmt.Sprintf("compare the MTU in `ip %s` on %s with that of its switch port", show, node)
	case publish.CodeFlows:
		return fmt.Sprintf("check each member of the bond in /proc/net/bonding on %s, and the matching switch ports", node)
	case publish.CodeUnreachable:
		return fmt.Sprintf("check the carrier in `ip %s` on %s, then its packet filter and its switch port's traffic classes", show, node)
	}
	return fmt.Sprintf("read the error and carrier counters in `ip -s -s %s` on %s, then check its cable and switch port", show, node)
}

// showInterface returns the arguments with which ip shows the interface of a rail on any host.
func showInterface(rail string) string {
	if _, err := netip.ParsePrefix(rail); err == nil {
		return "address show to " + rail
	}
	if rail == "" || strings.Contains(rail, " ") { // This node's configuration lacks the rail, so it has only a number.
		return "link show"
	}
	return "link show " + rail
}

// equipment names the network equipment that a finding blames, unless it blames a node.
func equipment(f *publish.Finding) string {
	switch f.Scope {
	case publish.ScopeGroup:
		return "the switch in the " + f.Subject()
	case publish.ScopeUplink:
		return "the ports at both ends of the " + f.Subject()
	case publish.ScopeFabric:
		return "the switches that all nodes share"
	}
	return "the switches on the " + f.Subject()
}
