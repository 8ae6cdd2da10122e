package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/cmd/internal/names"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// check completes what was decoded and says what is impossible in it.
func (p *problems) check(c *Config) {
	c.transport = c.Transport
	p.identity(c)
	p.timing(c)
	p.plane(c)
	p.paths(c)
	inventory := p.inventory(c)
	if p.use == forGroups {
		return
	}
	p.checkRootLoad(c)
	p.founders(c, inventory)
	p.leaders(c)
	p.calls(c)
	p.checkVirtual(c)
}

func (p *problems) identity(c *Config) {
	switch {
	case c.Cluster == "":
		p.at("cluster", `missing; name the cluster, for example cluster = "tofu"`)
	case len(c.Cluster) > 32 || strings.Trim(c.Cluster, "abcdefghijklmnopqrstuvwxyz0123456789-") != "":
		p.at("cluster", "bad name %.80q; 1 to 32 of a-z, 0-9 and -", c.Cluster)
	}
	c.named = c.Node != ""
	if !c.named {
		if c.host, c.Node = hostName(); c.Node == "" {
			p.at("node", "this host has no name yet; give it one, or name the node")
			return
		}
	}
	if err := control.ValidName(c.Node); err != nil {
		p.at("node", "%v", err)
	}
}

func (p *problems) timing(c *Config) {
	i := slices.IndexFunc(profiles, func(p profile) bool { return p.name == c.Profile })
	if i < 0 {
		p.at("profile", "no profile %.80q; safe, fast or extreme", c.Profile)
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
	patience := 2 * time.Duration(c.Rounds+1) * c.Interval // outlasts the silence of any leader that is not dead
	p.atLeast("found_wait", c.FoundWait, patience)
	p.atLeast("agent_grace", c.AgentGrace, patience)
	p.oneOf("on_stale", c.OnStale, "report", "remove")
	p.oneOf("log_level", c.LogLevel, "debug", "info", "warn", "error")
}

func (p *problems) atLeast(key string, d, least time.Duration) {
	if d < least {
		p.at(key, "%v is too short for these rounds; at least %v", d, least)
	}
}

func (p *problems) oneOf(key, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		p.at(key, "no such choice %.80q; one of %s", value, strings.Join(allowed, ", "))
	}
}

func (p *problems) plane(c *Config) {
	switch {
	case len(c.Interfaces) == 0:
		p.at("interfaces", `missing; name the network interface to serve, for example interfaces = ["eth0"]`)
	case len(c.Interfaces) > control.RailsMax:
		p.at("interfaces", "%d interfaces; at most %d", len(c.Interfaces), control.RailsMax)
	case len(c.Addresses) > 0 && len(c.Addresses) != len(c.Interfaces):
		p.at("address", "%d addresses for %d interfaces; give one for each, separated by commas, or none", len(c.Addresses), len(c.Interfaces))
	}
	for i, name := range c.Interfaces {
		if slices.Contains(c.Interfaces[:i], name) {
			p.at("interfaces", "%.80s is named twice; each rail is an interface of its own", name)
		}
		if err := validInterface(name); err != nil {
			p.at("interfaces", "%v", err)
		}
	}
	p.oneOf("attach", c.Attach, dataplane.AttachAuto, dataplane.AttachNative, dataplane.AttachTC, dataplane.AttachGeneric, dataplane.AttachSocket)
	p.oneOf("pacer", c.Pacer, dataplane.PacerAuto, dataplane.PacerKernel, dataplane.PacerThread)
	p.oneOf("ksoftirqd", c.Ksoftirqd, KsoftirqdAuto, KsoftirqdRaise, KsoftirqdLeave)
	if c.Pacer == dataplane.PacerKernel && c.Attach == dataplane.AttachSocket {
		p.at("pacer", "attach %q has no program that could keep the beat; choose pacer %q", c.Attach, dataplane.PacerAuto)
	}
	p.oneOf("transport", c.Transport, dataplane.TransportUDP, dataplane.TransportEther)
	switch c.EtherType {
	case 0x0800, 0x0806, 0x86dd, 0x8100, 0x88a8:
		p.at("ethertype", "%#04x is taken by IP, ARP or VLANs; the default %#04x is free for local use", c.EtherType, dataplane.DefaultEtherType)
	}
}

func (p *problems) paths(c *Config) {
	for _, at := range []struct{ key, path string }{
		{"key_file", c.KeyFile}, {"socket", c.Socket}, {"state_dir", c.StateDir}, {"pin_dir", c.PinDir}, {"hooks", c.Hooks},
	} {
		if !filepath.IsAbs(at.path) || strings.ContainsRune(at.path, 0) {
			p.at(at.key, "%.80q is not an absolute path", at.path)
		}
	}
	if len(c.Socket) > publish.SocketPathMax {
		p.at("socket", "path of %d bytes; a unix socket's has at most %d", len(c.Socket), publish.SocketPathMax)
	}
}

// inventory expands the groups and returns the group of each node, by name.
func (p *problems) inventory(c *Config) map[string]int {
	owner := map[string]int{}
	p.hosts = names.Hosts{}
	if len(c.Groups) == 0 {
		p.at("group", "none; add a [[group]] with id and nodes")
		return owner
	}
	for i := range c.Groups {
		g := &c.Groups[i]
		if !g.numbered {
			p.in(i, "id", "missing; number the group, 0 to %d", GroupsMax-1)
		}
		for j := range i {
			if g.numbered && c.Groups[j].numbered && c.Groups[j].ID == g.ID {
				p.in(i, "id", "%d is the id of an earlier group too", g.ID)
			}
			if g.Name != "" && c.Groups[j].Name == g.Name {
				p.in(i, "name", "%q is the name of an earlier group too", g.Name)
			}
		}
		if g.Name != "" {
			if err := control.ValidName(g.Name); err != nil {
				p.in(i, "name", "bad name %.80q; letters, digits, '-', '.', '_' only", g.Name)
			}
		}
		if g.Transport != "" && g.Transport != dataplane.TransportUDP && g.Transport != dataplane.TransportEther {
			p.in(i, "transport", "no such choice %.80q; one of udp, ether", g.Transport)
		}
		p.members(c, i, owner)
	}
	c.Node = cmp.Or(p.hosts.Find(c.host), p.hosts.Find(c.Node), c.Node)
	if _, ok := owner[c.Node]; !ok && p.use != forNode && len(c.Groups[0].Nodes) > 0 {
		c.Node = c.Groups[0].Nodes[0]
	}
	p.impostor(c)
	if own, ok := owner[c.Node]; !ok {
		p.at("node", "%s is in no group; add it to the nodes of a [[group]], or name the node as the inventory does%s", c.Node, p.like(c.Node))
	} else if _, set := p.flags["transport"]; !set {
		c.Transport = c.TransportOf(&c.Groups[own])
	}
	return owner
}

// impostor says when the file would have this host take the place of another node, as it does on all hosts but one
// where a file for all of them names a node. Whoever means it says so with a flag, or has several daemons on this host,
// each with a name and a socket of its own.
func (p *problems) impostor(c *Config) {
	if _, meant := p.flags["node"]; meant || !c.named || c.Socket != publish.DefaultSocket || p.use == forGroups {
		return
	}
	full, short := hostName()
	if is := cmp.Or(p.hosts.Find(full), p.hosts.Find(short)); is != "" && is != c.Node {
		p.at("node", "this host is %s by its name, and would take the place of %s; leave node out of a file for all nodes, or start rollcalld with --node where it is meant", is, c.Node)
	}
}

func (p *problems) members(c *Config, i int, owner map[string]int) {
	g := &c.Groups[i]
	if g.nodes == "" {
		p.in(i, "nodes", `missing; name the group's nodes, for example nodes = "cn[001-064]"`)
		return
	}
	var err error
	if g.Nodes, err = expand(g.nodes); err != nil {
		p.in(i, "nodes", "%v", err)
		return
	}
	switch n := len(g.Nodes); {
	case n > GroupNodesMax:
		p.in(i, "nodes", "%d nodes, at most %d; split the group", n, GroupNodesMax)
	case n > membersQuick && c.Interval < quick:
		p.in(i, "nodes", "%d nodes, with rounds every %v at most %d; split the group or choose profile fast", n, c.Interval, membersQuick)
	}
	for _, name := range g.Nodes {
		if j, taken := owner[name]; taken && j == i {
			p.in(i, "nodes", "%s is named twice", name)
		} else if taken {
			p.in(i, "nodes", "%s is in group %d already", name, c.Groups[j].ID)
		} else {
			p.nodes = append(p.nodes, name)
			p.hosts.Add(name)
		}
		owner[name] = i
	}
}

// founders of a cluster of several groups are spread over them as evenly as can be: one group must not take away more
// of them than has to be.
func (p *problems) founders(c *Config, inventory map[string]int) {
	if c.founders == "" {
		p.at("founders", `missing; name the nodes that may found the cluster, for example founders = "cn[001-003]"`)
		return
	}
	c.Founders = p.listed("founders", c.founders)
	most, why := control.FoundersMax, "three or five are enough"
	if len(c.Groups) > 1 {
		most, why = control.SeatsWanted, "each takes a seat above the groups"
	}
	if len(c.Founders) > most {
		p.at("founders", "%d nodes, at most %d; %s", len(c.Founders), most, why)
		return
	}
	if len(c.Groups) < 2 {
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
		if len(names) > len(fewest)+1 {
			p.at("founders", "%s and %s are both in group %d; choose founders of different groups", names[0], names[1], c.Groups[group].ID)
		}
	}
}

// leaders settles who should lead and who should not.
func (p *problems) leaders(c *Config) {
	c.Prefer = p.listed("prefer", c.prefer)
	c.Avoid = p.listed("avoid", c.avoid)
	preferred := map[string]bool{}
	for _, name := range c.Prefer {
		preferred[name] = true
	}
	for _, name := range c.Avoid {
		if preferred[name] {
			p.at("avoid", "%s is in prefer too; leave it out of one", name)
		}
	}
}

// listed expands the hostlist of a key, whose names must be in the inventory, and are given as they are there.
func (p *problems) listed(key, given string) []string {
	if given == "" {
		return nil
	}
	list, err := expand(given)
	if err != nil {
		p.at(key, "%v", err)
		return nil
	}
	seen := map[string]bool{}
	for i, name := range list {
		node := p.hosts.Find(name)
		if node == "" {
			p.at(key, "%s is in no group%s", name, p.like(name))
			node = name
		}
		if seen[node] {
			p.at(key, "%s is named twice", name)
		}
		seen[node], list[i] = true, node
	}
	return list
}

// like ends what is said of a name that no node has. Few problems are told, so few names are looked for.
func (p *problems) like(name string) string {
	if len(p.found) >= problemsMax {
		return ""
	}
	return names.Suggest(name, p.nodes)
}

// calls settles where daemons are called: this one, and those to ask first.
func (p *problems) calls(c *Config) {
	host, port, err := splitHostPort(c.rpc)
	if err != nil {
		p.at("rpc", "%v", err)
		return
	}
	var addr netip.Addr
	if host != "" {
		if addr, err = netip.ParseAddr(host); err != nil || addr.Zone() != "" || addr.IsUnspecified() {
			p.at("rpc", `bad address %.80q; an address of this host, or none, as in ":7746", for the interface's`, host)
			return
		}
	}
	c.RPC = netip.AddrPortFrom(addr.Unmap(), port)
	p.http(c)
	c.Contacts = slices.Clone(c.contacts)
	for _, contact := range c.contacts {
		host, _, err := splitHostPort(contact)
		if err != nil {
			p.at("contacts", "%v", err)
			continue
		}
		if _, err := netip.ParseAddr(host); err == nil {
			continue
		}
		if p.hosts.Find(host) == "" {
			p.at("contacts", "%.80s is in no group and no address%s", contact, p.like(host))
		}
	}
	if len(c.contacts) == 0 {
		for _, name := range c.Founders {
			c.Contacts = append(c.Contacts, net.JoinHostPort(name, strconv.Itoa(int(port))))
		}
	}
}

// http settles where anybody may read. It may be an address that only some of the hosts have.
func (p *problems) http(c *Config) {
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
		p.at("http", `bad address %.80q; an address of this host and a port, as in "10.0.0.1:7747", or the port alone, as in ":7747"`, c.HTTP)
	case port == c.RPC.Port():
		p.at("http", "port %d is that of rpc; choose another", port)
	}
}

func splitHostPort(s string) (host string, port uint16, err error) {
	host, digits, err := net.SplitHostPort(s)
	if err == nil {
		var n uint64
		n, err = strconv.ParseUint(digits, 10, 16)
		port = uint16(n)
	}
	if err != nil || port == 0 || len(s) > control.RPCMax {
		return "", 0, fmt.Errorf("bad address %.80q; write HOST:PORT, for example cn001:%d", s, dataplane.DefaultPort)
	}
	return host, port, nil
}

// expand gives the valid names of a hostlist.
func expand(list string) ([]string, error) {
	names, err := hostlist.Expand(list)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, errors.New("names no node")
	}
	for _, name := range names {
		if err := control.ValidName(name); err != nil {
			return nil, err
		}
	}
	return names, nil
}
