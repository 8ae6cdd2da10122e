package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/cmd/internal/host/names"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// check fills in the derived fields of a decoded configuration and records every invalid setting.
func (p *problems) check(c *Config) {
	c.transport = c.Transport
	p.checkIdentity(c)
	p.checkTiming(c)
	checkKeys(Keys, c, p.atKey)
	p.checkDataPlane(c)
	p.checkSocket(c)
	p.checkDegraded(&c.Degraded)
	inventory := p.checkInventory(c)
	if p.purpose == forGroups {
		return
	}
	p.checkRootLoad(c)
	p.checkFounders(c, inventory)
	p.checkLeaders(c)
	p.checkNormallyOff(c)
	p.checkRPC(c)
	p.checkVirtual(c)
}

func (p *problems) checkIdentity(c *Config) {
	switch {
	case c.Cluster == "":
		p.atKey("cluster", `missing; name the cluster, for example cluster = "tofu"`)
	case len(c.Cluster) > 32 || strings.Trim(c.Cluster, "abcdefghijklmnopqrstuvwxyz0123456789-") != "":
		p.atKey("cluster", "bad name %.80q; use 1 to 32 characters from a-z, 0-9 and -", c.Cluster)
	}
	c.named = c.Node != ""
	if !c.named {
		if c.host, c.Node = hostName(); c.Node == "" {
			p.atKey("node", "this host has no name yet; set the host name, or set node")
			return
		}
	}
	if err := rules.ValidName(c.Node); err != nil {
		p.atKey("node", "%v", err)
	}
}

func (p *problems) checkTiming(c *Config) {
	i := slices.IndexFunc(profiles, func(p profile) bool { return p.name == c.Profile })
	if i < 0 {
		p.atKey("profile", "unknown profile %.80q; use safe, fast or extreme", c.Profile)
		return
	}
	if c.Interval != 0 || c.Rounds != 0 {
		c.Profile = "custom"
	}
	if c.Interval == 0 {
		c.Interval = profiles[i].interval
	}
	if c.Rounds == 0 {
		c.Rounds = profiles[i].rounds
	}
	minimum := 2 * time.Duration(c.Rounds+1) * c.Interval // No live leader is silent for this long.
	p.atLeast("found_wait", c.FoundWait, minimum)
	p.atLeast("agent_grace", c.AgentGrace, minimum)
}

func (p *problems) atLeast(key string, d, least time.Duration) {
	if d < least {
		p.atKey(key, "%v is too short for the configured interval and rounds; use at least %v", d, least)
	}
}

func (p *problems) checkDataPlane(c *Config) {
	switch {
	case len(c.Interfaces) == 0:
		p.atKey("interfaces", `missing; name the network interface or the subnet for heartbeats, for example interfaces = ["eth0"]`)
	case len(c.Interfaces) > rules.RailsMax:
		p.atKey("interfaces", "%d interfaces; at most %d are allowed", len(c.Interfaces), rules.RailsMax)
	case len(c.Addresses) > 0 && len(c.Addresses) != len(c.Interfaces):
		p.atKey("address", "%d addresses for %d interfaces; give one for each, separated by commas, or none", len(c.Addresses), len(c.Interfaces))
	}
	p.checkInterfaces(c)
	if c.Pacer == plane.PacerKernel && c.Attach == plane.AttachSocket {
		p.atKey("pacer", "attach %q loads no BPF program, so the kernel cannot send heartbeats; set pacer to %q", c.Attach, plane.PacerAuto)
	}
	switch c.EtherType {
	case 0x0800, 0x0806, 0x86dd, 0x8100, 0x88a8:
		p.atKey("ethertype", "%#04x is used by IP, ARP or VLANs; the default %#04x is reserved for local use",
			c.EtherType, plane.DefaultEtherType)
	}
}

func (p *problems) checkSocket(c *Config) {
	if len(c.Socket) > socketPathMax {
		p.atKey("socket", "the path has %d bytes; a Unix socket allows at most %d", len(c.Socket), socketPathMax)
	}
}

// checkInventory expands the node lists of all groups and identifies this node. It returns the index of each node's
// group, by node name.
func (p *problems) checkInventory(c *Config) map[string]int {
	owner := map[string]int{}
	p.hosts = names.Hosts{}
	if len(c.Groups) == 0 {
		p.atKey("group", "none; add a [[group]] with id and nodes")
		return owner
	}
	listed := 0
	for i := range c.Groups {
		g := &c.Groups[i]
		if !g.hasID {
			p.inGroup(i, "id", "missing; give the group an id from 0 to %d", GroupsMax-1)
		}
		for j := range i {
			if g.hasID && c.Groups[j].hasID && c.Groups[j].ID == g.ID {
				p.inGroup(i, "id", "%d is already the id of another group", g.ID)
			}
			if g.Name != "" && c.Groups[j].Name == g.Name {
				p.inGroup(i, "name", "%q is already the name of another group", g.Name)
			}
		}
		if g.Name != "" {
			if err := rules.ValidName(g.Name); err != nil {
				p.inGroup(i, "name", "bad name %.80q; use only letters, digits, '-', '.' and '_'", g.Name)
			}
		}
		checkKeys(groupKeys, g, func(key, format string, args ...any) { p.inGroup(i, key, format, args...) })
		// Beyond this many names, a group is too large and has been reported. Expanding more could exhaust the memory.
		if listed <= GroupsMax*GroupNodesMax {
			listed += p.checkGroupNodes(c, i, owner)
		}
	}
	c.Node = cmp.Or(p.hosts.Find(c.host), p.hosts.Find(c.Node), c.Node)
	if _, ok := owner[c.Node]; !ok && p.purpose != forNode && len(c.Groups[0].Nodes) > 0 {
		c.Node = c.Groups[0].Nodes[0]
	}
	p.checkNodeMatchesHost(c)
	if own, ok := owner[c.Node]; !ok {
		p.atKey("node", "%s is in no group; add it to the nodes of a [[group]], or set node to its name in the inventory%s",
			c.Node, p.suggestNode(c.Node))
	} else if _, set := p.flags["transport"]; !set {
		c.Transport = c.TransportOf(&c.Groups[own])
	}
	return owner
}

// checkNodeMatchesHost records a problem if the file would make this host impersonate another node. That happens on
// every host but one if a shared file sets the key node. The mismatch is accepted if the name comes from a flag, or if
// the daemon has its own socket, because several daemons may run on one host.
func (p *problems) checkNodeMatchesHost(c *Config) {
	if _, fromFlag := p.flags["node"]; fromFlag || !c.named || c.Socket != publish.DefaultSocket || p.purpose == forGroups {
		return
	}
	full, short := hostName()
	if hostNode := cmp.Or(p.hosts.Find(full), p.hosts.Find(short)); hostNode != "" && hostNode != c.Node {
		p.atKey("node",
			"this host is named %s, but would run as node %s; remove node from a file that all nodes share, or start rollcalld with --node if this is intended",
			hostNode, c.Node)
	}
}

// checkGroupNodes expands the nodes of a group, and records their group in owner. It returns the number of names.
func (p *problems) checkGroupNodes(c *Config, i int, owner map[string]int) (listed int) {
	g := &c.Groups[i]
	if g.nodes == "" {
		p.inGroup(i, "nodes", `missing; list the group's nodes, for example nodes = "cn[001-064]"`)
		return 0
	}
	var err error
	if g.Nodes, err = expand(g.nodes); err != nil {
		p.inGroup(i, "nodes", "%v", err)
		return 0
	}
	listed = len(g.Nodes)
	switch n := listed; {
	case n > GroupNodesMax:
		p.inGroup(i, "nodes", "%d nodes, but at most %d are allowed; split the group", n, GroupNodesMax)
		g.Nodes = g.Nodes[:min(n, GroupsMax*GroupNodesMax)]
	case n > GroupNodesMaxAt(c.Interval):
		p.inGroup(i, "nodes", "%d nodes, but an interval of %v allows at most %d; split the group or use a longer interval",
			n, c.Interval, GroupNodesMaxAt(c.Interval))
	}
	for _, name := range g.Nodes {
		if j, taken := owner[name]; taken && j == i {
			p.inGroup(i, "nodes", "%s is listed twice", name)
		} else if taken {
			p.inGroup(i, "nodes", "%s is already in group %d", name, c.Groups[j].ID)
		} else {
			p.nodes = append(p.nodes, name)
			p.hosts.Add(name)
		}
		owner[name] = i
	}
	return listed
}

// checkFounders expands and validates the founders. In a cluster of several groups they must be spread as evenly as
// possible, unless a majority of them survives the loss of any group, or they hold all seats.
func (p *problems) checkFounders(c *Config, inventory map[string]int) {
	if c.founders == "" {
		p.atKey("founders", `missing; list the nodes that may bootstrap the cluster, for example founders = "cn[001-003]"`)
		return
	}
	c.Founders = p.expandKnownNodes("founders", c.founders)
	most, why := record.FoundersMax, "three or five are enough"
	if len(c.Groups) > 1 {
		most, why = protocol.SeatsWanted, "each founder takes one of the seats at the top level"
	}
	if len(c.Founders) > most {
		p.atKey("founders", "%d nodes, but at most %d are allowed; %s", len(c.Founders), most, why)
		return
	}
	if len(c.Groups) < 2 && c.Seats == SeatsFounders {
		p.atKey("seats", "a cluster of one group has no seats, because all its nodes vote; give the founders a group of their own")
	}
	if len(c.Groups) < 2 || c.Seats == SeatsFounders {
		return
	}
	in := make([][]string, len(c.Groups))
	for _, name := range c.Founders {
		if group, ok := inventory[name]; ok {
			in[group] = append(in[group], name)
		}
	}
	fewest := slices.MinFunc(in, func(a, b []string) int { return len(a) - len(b) })
	for group, names := range in {
		if len(names) > len(fewest)+1 && 2*len(names) >= len(c.Founders) {
			p.atKey("founders", `%s and %s are both in group %d; choose founders from different groups, or set seats = "founders"; `+
				"in a running cluster, only its members may become founders",
				names[0], names[1], c.Groups[group].ID)
		}
	}
}

// checkLeaders expands prefer and avoid, which must not overlap.
func (p *problems) checkLeaders(c *Config) {
	c.Prefer = p.expandKnownNodes("prefer", c.prefer)
	c.Avoid = p.expandKnownNodes("avoid", c.avoid)
	preferred := map[string]bool{}
	for _, name := range c.Prefer {
		preferred[name] = true
	}
	for _, name := range c.Avoid {
		if preferred[name] {
			p.atKey("avoid", "%s is also in prefer; remove it from one of the two", name)
		}
	}
}

// checkNormallyOff expands normally_off.
func (p *problems) checkNormallyOff(c *Config) {
	c.NormallyOff = map[string]bool{}
	for _, name := range p.expandKnownNodes("normally_off", c.normallyOff) {
		c.NormallyOff[name] = true
	}
}

// expandKnownNodes expands the hostlist of a key. Every name must be in the inventory, and is returned as the inventory
// spells it.
func (p *problems) expandKnownNodes(key, given string) []string {
	if given == "" {
		return nil
	}
	list, err := expand(given)
	if err != nil {
		p.atKey(key, "%v", err)
		return nil
	}
	seen := map[string]bool{}
	for i, name := range list {
		node := p.hosts.Find(name)
		if node == "" {
			p.atKey(key, "%s is in no group%s", name, p.suggestNode(name))
			node = name
		}
		if seen[node] {
			p.atKey(key, "%s is listed twice", name)
		}
		seen[node], list[i] = true, node
	}
	return list
}

// suggestNode returns a "did you mean" suffix for an unknown node name. It skips the search if the problem would not be
// shown anyway.
func (p *problems) suggestNode(name string) string {
	if len(p.found) >= problemsMax {
		return ""
	}
	return names.Suggest(name, p.nodes)
}

// checkRPC parses this daemon's RPC address and the contacts, which default to the founders.
func (p *problems) checkRPC(c *Config) {
	host, port, err := splitHostPort(c.rpc)
	if err != nil {
		p.atKey("rpc", "%v", err)
		return
	}
	var addr netip.Addr
	if host != "" {
		if addr, err = netip.ParseAddr(host); err != nil || addr.Zone() != "" || addr.IsUnspecified() {
			p.atKey("rpc", `bad address %.80q; give an IP address of this host, or only a port, as in ":7746"`, host)
			return
		}
	}
	c.RPC = netip.AddrPortFrom(addr.Unmap(), port)
	p.checkHTTP(c)
	c.Contacts = slices.Clone(c.contacts)
	for _, contact := range c.contacts {
		host, _, err := splitHostPort(contact)
		if err != nil {
			p.atKey("contacts", "%v", err)
			continue
		}
		if _, err := netip.ParseAddr(host); err == nil {
			continue
		}
		if p.hosts.Find(host) == "" {
			p.atKey("contacts", "%.80s is neither a node of any group nor an IP address%s", contact, p.suggestNode(host))
		}
	}
	if len(c.contacts) == 0 {
		for _, name := range c.Founders {
			c.Contacts = append(c.Contacts, net.JoinHostPort(name, strconv.Itoa(int(port))))
		}
	}
}

// checkHTTP validates the address of the read-only HTTP server. It does not check that this host has the address,
// because only some hosts may have it.
func (p *problems) checkHTTP(c *Config) {
	if c.HTTP == "" {
		return
	}
	host, port, err := splitHostPort(c.HTTP)
	if err == nil && host != "" {
		var addr netip.Addr
		if addr, err = netip.ParseAddr(host); err == nil && addr.Zone() != "" {
			err = errors.New("a zone")
		}
	}
	switch {
	case err != nil:
		p.atKey("http", `bad address %.80q; give an IP address of this host and a port, as in "10.0.0.1:7747", or only a port, as in ":7747"`, c.HTTP)
	case port == c.RPC.Port():
		p.atKey("http", "port %d is already used by rpc; choose another port", port)
	}
}

func splitHostPort(s string) (host string, port uint16, err error) {
	host, digits, err := net.SplitHostPort(s)
	if err == nil {
		var n uint64
		n, err = strconv.ParseUint(digits, 10, 16)
		port = uint16(n)
	}
	if err != nil || port == 0 || len(s) > rules.RPCMax {
		return "", 0, fmt.Errorf("bad address %.80q; write HOST:PORT, for example cn001:%d", s, plane.DefaultPort)
	}
	return host, port, nil
}

// expand expands a hostlist. It fails if the list is empty or contains an invalid name.
func expand(list string) ([]string, error) {
	names, err := hostlist.Expand(list)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, errors.New("the list contains no node")
	}
	for _, name := range names {
		if err := rules.ValidName(name); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// socketPathMax is the maximum length of the path of a Unix socket, in bytes.
const socketPathMax = 107
