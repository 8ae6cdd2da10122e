package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
)

// Options describes a cluster. A zero field selects the default.
type Options struct {
	Lab string `json:"lab"`
	// Nodes is the number of nodes. With several groups, it is divided among them unless PerGroup is set.
	Nodes int `json:"nodes"`
	// Groups is the number of groups (default 1). Each has a bridge, and a router connects them.
	Groups int `json:"groups"`
	// PerGroup is the number of nodes in each group. It overrides Nodes.
	PerGroup int `json:"per_group"`
	// Heads is the number of head nodes, from 0 to 3. They are the first nodes and the only founders, form group 0, and
	// hold all seats. Nodes and Groups include them, so Groups is at least 2. PerGroup applies to the other groups.
	Heads int `json:"heads,omitempty"`
	// Interval is the time between heartbeat rounds. See defaultInterval.
	Interval time.Duration `json:"interval_ns"`
	// Rounds is the number of missed rounds after which a node is removed (default 5).
	Rounds int `json:"rounds"`
	// Attach is the daemons' attach setting (default native). AttachOf overrides it for single nodes.
	Attach string `json:"attach"`
	// Pacer is the daemons' pacer setting, which selects what sends a leader's heartbeats.
	Pacer string `json:"pacer,omitempty"`
	// Transport is the daemons' transport setting (default udp).
	Transport string `json:"transport"`
	// FoundWait is the daemons' found_wait setting. See defaultFoundWait.
	FoundWait  time.Duration `json:"found_wait_ns"`
	AgentGrace time.Duration `json:"agent_grace_ns"` // DaemonGrace is the daemons' agent_grace setting.
	// Quarantine is the number of removals after which a node is quarantined.
	Quarantine int  `json:"quarantine"`
	IPv6       bool `json:"ipv6"` // IPv6 makes the nodes send frames over IPv6.
	// Rails is the number of interfaces of each node (default 1).
	Rails    int               `json:"rails"`
	AttachOf map[string]string `json:"attach_of,omitempty"`
	// EtherOf lists the groups that use raw Ethernet although Transport is udp.
	EtherOf []int `json:"ether_of,omitempty"`
	// Extra is inserted at the top of every configuration file.
	Extra  string `json:"extra,omitempty"`
	Daemon string `json:"daemon"` // Daemon is the path of rollcalld. See findDaemon.
	// Programs is a directory that the daemons search for programs before those in PATH, or empty.
	Programs string `json:"programs,omitempty"`
	// DieWithParent makes the daemons die with the process that starts them.
	DieWithParent bool `json:"tied"`
	// Priority is the real-time priority at which daemons are started, or 0 for none.
	Priority int `json:"priority,omitempty"`
	// VMHosts lists the nodes that host VMs. See StartVMD.
	VMHosts []string `json:"machines,omitempty"`
	// Disks gives the VM hosts a shared directory for disks.
	Disks bool `json:"disks,omitempty"`

	// Domain follows the node's name in the host name that the commands of StartOn see, unless it is empty.
	Domain string `json:"domain,omitempty"`
	// HidesProcesses gives those commands a /proc with hidepid. It needs Linux 5.8, and never changes the host's /proc.
	HidesProcesses bool `json:"hides_processes,omitempty"`

	// NoQuarantine turns quarantine and probation off, and overrides Quarantine.
	NoQuarantine bool `json:"no_quarantine,omitempty"`
}

// hostname returns the host name of a node.
func (o *Options) hostname(node string) string { return strings.TrimSuffix(node+"."+o.Domain, ".") }

// foundersMax is the number of founders. With three, the cluster can bootstrap even if one has crashed.
const foundersMax = 3

// heartbeatsPerCPU is the number of heartbeats per second, with their replies, that one CPU can process while it also
// runs the daemons.
const heartbeatsPerCPU = 1600

// intervals lists the candidates for the default interval.
var intervals = []time.Duration{
	10 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond,
}

// defaultInterval returns the shortest interval that the CPUs can sustain for the given number of nodes, or the longest
// candidate if they can sustain none.
func defaultInterval(nodes, cpus int) time.Duration {
	for _, i := range intervals {
		if float64(nodes)/i.Seconds() <= float64(heartbeatsPerCPU*cpus) {
			return i
		}
	}
	return intervals[len(intervals)-1]
}

// defaultFoundWait returns how long founders wait before they bootstrap the cluster. It estimates the time that all
// daemons need to load their BPF programs.
//
// The daemons load at real-time priority, which delays RPCs. It delays disk writes even more, because the kernel's
// writeback threads have normal priority; writing a record has taken up to 2.2 s. Two founders that cannot communicate
// for that long might both propose instance 1, and would then have to bootstrap another instance.
func defaultFoundWait(nodes, cpus int) time.Duration {
	const loadTime = 250 * time.Millisecond // This is the CPU time that each daemon needs.
	return min(max(500*time.Millisecond, time.Duration(nodes)*loadTime/time.Duration(cpus)), 10*time.Second)
}

// resolveSize computes the number of nodes and validates the size of the cluster.
func (o *Options) resolveSize() error {
	if o.Heads < 0 || o.Heads > foundersMax {
		return fmt.Errorf("lab %s: invalid number of head nodes %d: must be from 0 to %d", o.Lab, o.Heads, foundersMax)
	}
	if o.Groups == 0 {
		o.Groups = 1
	}
	if o.Groups == 1 && o.Heads > 0 {
		o.Groups = 2
	}
	if o.Groups == 1 {
		if o.PerGroup != 0 {
			o.Nodes = o.PerGroup
		}
		if o.Nodes < 1 || o.Nodes > rules.Slots {
			return fmt.Errorf("lab %s: invalid number of nodes %d: a group must have 1 to %d nodes", o.Lab, o.Nodes, rules.Slots)
		}
		return nil
	}
	nodes, groups := o.Nodes-o.Heads, o.Groups-min(o.Heads, 1) // These leave out the head nodes and their group.
	if o.PerGroup == 0 && groups > 0 {
		if o.PerGroup = nodes / groups; nodes%groups != 0 {
			return fmt.Errorf("lab %s: cannot divide %d nodes into %d equal groups: give --per-group", o.Lab, nodes, groups)
		}
	}
	if o.Groups < 0 || o.Groups > netlab.MaxSegments || o.PerGroup < 1 || o.PerGroup > netlab.MaxSegmentSize {
		return fmt.Errorf("lab %s: cannot create %d groups of %d nodes: there must be 1 to %d groups of 1 to %d nodes (--per-group)",
			o.Lab, o.Groups, o.PerGroup, netlab.MaxSegments, netlab.MaxSegmentSize)
	}
	o.Nodes = o.Heads + groups*o.PerGroup
	return nil
}

func (o *Options) setDefaults() error {
	o.Interval = cmp.Or(o.Interval, defaultInterval(o.Nodes, runtime.NumCPU()))
	o.Rounds = cmp.Or(o.Rounds, 5)
	o.Attach = cmp.Or(o.Attach, "native")
	o.Transport = cmp.Or(o.Transport, "udp")
	o.Quarantine = cmp.Or(o.Quarantine, testbridge.DefaultQuarantine)
	if o.NoQuarantine {
		o.Quarantine = 0
	}
	nodes := o.network().Nodes
	for _, name := range o.VMHosts {
		if !slices.Contains(nodes, name) {
			return fmt.Errorf("lab %s has no node %.80q to host VMs; its nodes are %s to %s", o.Lab, name, nodes[0], nodes[len(nodes)-1])
		}
	}
	// The daemon requires found_wait to be longer than the time for which a leader may be silent.
	o.FoundWait = cmp.Or(o.FoundWait, max(defaultFoundWait(o.Nodes, runtime.NumCPU()), 2*time.Duration(o.Rounds+1)*o.Interval))
	if o.Daemon == "" {
		path, err := findDaemon()
		if err != nil {
			return err
		}
		o.Daemon = path
	}
	path, err := filepath.Abs(o.Daemon)
	if err != nil {
		return fmt.Errorf("find rollcalld: %w", err)
	}
	o.Daemon = path
	return nil
}

// network returns the configuration of the cluster's network. The nodes are named n01, n02 and so on.
func (o *Options) network() netlab.Config {
	c := netlab.Config{Lab: o.Lab, IPv6: o.IPv6, Rails: o.Rails}
	if o.Groups > 1 {
		c.FirstSegment, c.PerSegment = o.Heads, o.PerGroup
	}
	if o.VMHosts != nil {
		c.Rails = o.vmRail() + 1
	}
	width := max(2, len(fmt.Sprint(o.Nodes)))
	for i := range o.Nodes {
		c.Nodes = append(c.Nodes, fmt.Sprintf("n%0*d", width, i+1))
	}
	return c
}

// isFounder reports whether a node is a founder. The argument place is its position in its group, starting at 0.
func (o *Options) isFounder(n *netlab.Node, place int) bool {
	switch {
	case o.Heads > 0:
		return n.Segment == 0
	case o.Groups == 1:
		return place < foundersMax
	}
	return place == 0 && n.Segment < foundersMax
}

// findDaemon looks for rollcalld in the directory of the running program, and then in PATH.
func findDaemon() (string, error) {
	if self, err := os.Executable(); err == nil {
		path := filepath.Join(filepath.Dir(self), "rollcalld")
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	path, err := exec.LookPath("rollcalld")
	if err != nil {
		return "", errors.New("rollcalld was not found next to this program or in PATH; build it with: make build")
	}
	return path, nil
}

// contactsOf returns the addresses of a node's daemon on all rails.
func contactsOf(o *Options, n *netlab.Node) (contacts []string) {
	for rail := range max(o.Rails, 1) {
		on := n.OnRail(rail)
		contacts = append(contacts, daemonAddress(o, &on))
	}
	return contacts
}

// config returns the text of the node's configuration file.
func (n *Node) config(o *Options, all []netlab.Node) string {
	var b strings.Builder
	line := func(key string, value any) {
		switch v := value.(type) {
		case string:
			fmt.Fprintf(&b, "%-11s = %q\n", key, v)
		case []string:
			for i := range v {
				v[i] = fmt.Sprintf("%q", v[i])
			}
			fmt.Fprintf(&b, "%-11s = [%s]\n", key, strings.Join(v, ", "))
		default:
			fmt.Fprintf(&b, "%-11s = %v\n", key, v)
		}
	}
	groups := make([][]string, o.Groups)
	var founders, contacts []string
	for _, n := range all {
		if o.isFounder(&n, len(groups[n.Segment])) {
			founders = append(founders, n.Name)
			contacts = append(contacts, contactsOf(o, &n)...)
		}
		groups[n.Segment] = append(groups[n.Segment], n.Name)
	}
	if o.Extra != "" {
		b.WriteString(o.Extra + "\n")
	}
	line("cluster", o.Lab)
	line("node", n.Name)
	var interfaces, addresses []string
	for rail := range max(o.Rails, 1) {
		on := n.OnRail(rail)
		interfaces, addresses = append(interfaces, on.Interface()), append(addresses, address(o, &on))
	}
	line("interfaces", interfaces)
	line("address", strings.Join(addresses, ","))
	line("interval", o.Interval.String())
	line("rounds", o.Rounds)
	line("attach", cmp.Or(o.AttachOf[n.Name], o.Attach))
	if o.Pacer != "" {
		line("pacer", o.Pacer)
	}
	line("transport", o.Transport)
	line("key_file", keyFile(o.Lab))
	line("founders", strings.Join(founders, ","))
	line("contacts", contacts)
	if o.Heads > 0 {
		line("seats", "founders")
	}
	line("socket", n.Socket())
	line("state_dir", n.StateDir())
	line("pin_dir", n.PinDir())
	line("found_wait", o.FoundWait.String())
	line("quarantine", o.Quarantine)
	if o.AgentGrace != 0 {
		line("agent_grace", o.AgentGrace.String())
	}
	for id, nodes := range groups {
		b.WriteString("\n[[group]]\n")
		line("id", id)
		line("nodes", hostlist.Fold(nodes))
		if slices.Contains(o.EtherOf, id) {
			line("transport", "ether")
		}
	}
	if o.VMHosts != nil {
		b.WriteString(n.virtualSection(o))
	}
	return b.String()
}
