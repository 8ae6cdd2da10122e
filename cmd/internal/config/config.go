package config

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/textfile"
	"rollcall/control/rules"
)

// DefaultPath is the configuration file that is used unless --config names another.
const DefaultPath = "/etc/rollcall/rollcall.toml"

// Registers returns the file in which the socket data plane keeps its registers (acceptor state) until the host
// reboots. The file is next to the API socket, so no two daemons share it.
func Registers(socket string) string { return filepath.Join(filepath.Dir(socket), "registers") }

// DefaultHooks is the default directory of the programs that run when the view changes. It need not exist.
const DefaultHooks = "/etc/rollcall/hooks.d"

// DefaultPriority is the daemon's default real-time priority. It is above that of nearly all jobs, because a job with a
// higher priority stops the daemon completely. It is below that of ksoftirqd, so that the daemon delays no heartbeat.
const DefaultPriority = 98

// BootTime is the time that a node gets to come back if all hosts may have lost power. The daemon's history and the
// Slurm service apply it. VMs wait as long for their hosts.
const BootTime = 15 * time.Minute

// Limits of a configuration.
const (
	fileMax = 1 << 20 // fileMax is the maximum size of the file in bytes.
	// LineMax is the maximum length of a line in bytes. It exists because the TOML decoder is extremely slow on a
	// dotted key with 100,000 parts.
	LineMax       = 8 << 10
	GroupsMax     = rules.PerBranch
	GroupNodesMax = rules.Slots
	// IntervalMin is the shortest heartbeat interval.
	IntervalMin = 200 * time.Microsecond
)

// The values of the key ksoftirqd. The daemon gives the ksoftirqd threads a real-time priority only on kernels that
// need it (auto), always (raise), or never (leave).
const (
	KsoftirqdAuto  = "auto"
	KsoftirqdRaise = "raise"
	KsoftirqdLeave = "leave"
)

// The values of the key seats. The root spreads the seats over the groups, or gives them only to the founders.
const (
	SeatsSpread   = "spread"
	SeatsFounders = "founders"
)

// Config is the configuration of one node. All durations are whole microseconds. reference.go describes each key in
// full.
type Config struct {
	File        string // File is the path from which the configuration was read.
	Cluster     string
	Node        string
	Interfaces  []string // Interfaces holds a name or a subnet for each rail, at most rules.RailsMax. See Devices.
	Profile     string   // Profile is safe, fast or extreme, or custom if interval or rounds is set.
	Interval    time.Duration
	Rounds      int
	Attach      string
	Pacer       string // Pacer is auto, kernel or thread.
	Transport   string // Transport applies to this node's group. Higher levels always use UDP.
	KeyFile     string
	Founders    []string        // Founders holds node names in the order of the file.
	Seats       string          // Seats is spread or founders.
	Prefer      []string        // Prefer names the nodes that should lead.
	Avoid       []string        // Avoid names the nodes that should lead only if no other node can.
	NormallyOff map[string]bool // NormallyOff holds the nodes whose absence is no fault.
	Contacts    []string        // Contacts holds HOST:PORT addresses. It is never empty.
	RPC         netip.AddrPort
	Socket      string
	HTTP        string // HTTP is the [ADDRESS]:PORT of the read-only server, or empty to disable it.
	StateDir    string
	PinDir      string
	AgentGrace  time.Duration
	OnStale     string // OnStale is report or remove.
	// Quarantine is the number of removals within ten minutes that quarantines a node. 0 disables quarantine.
	Quarantine  int
	FoundWait   time.Duration
	JoinWindow  time.Duration
	Hooks       string        // Hooks is a program, or a directory of programs, to run when the view changes.
	HookTimeout time.Duration // HookTimeout is the timeout of each hook.
	LogLevel    string        // LogLevel is debug, info, warn or error.
	EtherType   uint16
	Port        uint16 // Port is the UDP port of frames.
	DSCP        uint8
	// Addresses holds the local address of each interface. If it is empty, the daemon chooses them.
	Addresses []netip.Addr
	Priority  int    // Priority is the daemon's SCHED_RR priority. 0 leaves its scheduling unchanged.
	Ksoftirqd string // Ksoftirqd is auto, raise or leave.
	// CPUs holds the CPUs on which Rollcall may run. If it is empty, those that are not isolated are used.
	CPUs    cpuset.Set
	Groups  []Group
	Virtual Virtual
	Degraded

	// GracePeriod is how long a node must be out of the view before anything irreversible is done to it.
	GracePeriod time.Duration

	host                    string // host is the full host name, if the node's name is derived from it.
	named                   bool   // named is true if the file or a flag sets the node's name.
	transport               string // transport is the cluster-wide default transport.
	founders, prefer, avoid string // These are the unexpanded hostlists.
	normallyOff             string // normallyOff is an unexpanded hostlist too.
	contacts                []string
	rpc                     string
	written                 map[string]string // written holds the text of each key that is set, for Changed.
}

// Group is one [[group]] table. All groups together are called the inventory.
type Group struct {
	ID        uint16
	Name      string
	Nodes     []string // Nodes holds the names in the order of the file.
	Transport string   // Transport is empty if the group uses the cluster's transport.

	nodes string // nodes is the unexpanded hostlist.
	hasID bool   // hasID is true if the table sets id.
}

// profile is a named pair of interval and rounds.
type profile struct {
	name     string
	interval time.Duration
	rounds   int
}

var profiles = []profile{
	{"safe", 100 * time.Millisecond, 5},
	{"fast", 10 * time.Millisecond, 5},
	{"extreme", time.Millisecond, 5},
}

// DefaultQuarantine is the default value of the key quarantine.
const DefaultQuarantine = 3

// defaults returns the configuration of an empty file, which is not valid. A zero interval, zero rounds and empty lists
// mean that the key is not set.
func defaults() *Config { return defaultsOf(Keys) }

// Load reads a file and applies flags, which maps key names to values. A flag separates list items with commas.
//
// On failure, Load also returns a partial configuration with the node's name and the paths of its socket, key file and
// state directory. The daemon uses it to report the error, and must not run with it.
func Load(path string, flags map[string]string) (*Config, error) {
	text, err := read(path)
	if err != nil {
		partial, _ := Parse(path, nil, flags)
		return partial, fmt.Errorf("%w; use --config to name another file", err)
	}
	return Parse(path, text, flags)
}

func read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, fileMax+1))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return text, nil
}

// Parse is like Load for text that has already been read. It uses path only in error messages.
func Parse(path string, text []byte, flags map[string]string) (*Config, error) {
	return parse(path, text, flags, forNode)
}

// Inventory is like Load, but does not require this host to be a node. On any other host it returns the configuration
// of the first node of the first group.
func Inventory(path string) (*Config, error) {
	text, err := read(path)
	if err != nil {
		return nil, err
	}
	return parse(path, text, nil, forCluster)
}

// Groups reads the groups of a file to which more groups are about to be added. Other keys may therefore name nodes
// that are in no group yet.
// If the founders hold all seats, it also returns them as the service nodes.
func Groups(path string) (groups []Group, service []string, err error) {
	text, err := read(path)
	if err != nil {
		return nil, nil, err
	}
	c, err := parse(path, text, nil, forGroups)
	if err == nil && c.Seats == SeatsFounders {
		service, _ = expand(c.founders) // Check reports an invalid list.
	}
	return c.Groups, service, err
}

// Check validates the text of a configuration without requiring this host to be a node. It uses path only in error
// messages.
func Check(path string, text []byte) error {
	_, err := parse(path, text, nil, forCluster)
	return err
}

// Sections splits a configuration file into the text before the first [[group]] and the text of each group. A comment
// directly above a group belongs to that group.
func Sections(path string) (head string, groups []string, err error) {
	text, err := read(path)
	if err != nil {
		return "", nil, err
	}
	sections := []string{""}
	above := "" // These comment lines may belong to the next group.
	for line := range strings.Lines(string(textfile.Decode(text))) {
		last := &sections[len(sections)-1]
		switch {
		case groupHeader.MatchString(line):
			sections = append(sections, above+line)
			above = ""
		case strings.HasPrefix(strings.TrimSpace(line), "#"):
			above += line
		default:
			*last += above + line
			above = ""
		}
	}
	sections[len(sections)-1] += above
	if len(sections) == 1 {
		return "", nil, fmt.Errorf("%s: found no [[group]] line; write each group as a [[group]] table", path)
	}
	return sections[0], sections[1:], nil
}

func parse(path string, text []byte, flags map[string]string, purpose purpose) (*Config, error) {
	c := defaults()
	c.File = path
	if len(text) > fileMax {
		return c.partial(), fmt.Errorf("%s: longer than %d bytes; fold node names into hostlists such as cn[001-064]", path, fileMax)
	}
	text = textfile.Decode(text)
	p := &problems{path: path, lines: bytes.Split(text, []byte("\n")), flags: flags, purpose: purpose}
	for i, l := range p.lines {
		if len(l) > LineMax {
			return c.partial(), fmt.Errorf(
				"%s:%d: the line has %d bytes, but at most %d are allowed; fold node names into hostlists such as cn[001-064]",
				path, i+1, len(l), LineMax)
		}
	}
	p.decode(c, text)
	if p.empty() { // Validation would report misleading problems after a decoding error.
		p.check(c)
	}
	if err := p.err(); err != nil {
		return c.partial(), err
	}
	return c, nil
}

// partial returns the parts of an invalid configuration that the daemon needs to report the error through its API.
func (c *Config) partial() *Config {
	t := defaults()
	t.File, t.Cluster, t.Node, t.Groups = c.File, c.Cluster, c.Node, c.Groups
	if t.Node == "" {
		_, t.Node = hostName()
	}
	for _, p := range []struct{ to, from *string }{{&t.Socket, &c.Socket}, {&t.KeyFile, &c.KeyFile}, {&t.StateDir, &c.StateDir}} {
		if filepath.IsAbs(*p.from) {
			*p.to = *p.from
		}
	}
	return t
}

// hostName returns the host name with and without its domain. Both are empty if the host has no name.
func hostName() (full, short string) {
	full, err := os.Hostname()
	if err != nil || full == "(none)" { // The kernel returns "(none)" until a name is set.
		return "", ""
	}
	short, _, _ = strings.Cut(full, ".")
	return full, short
}

// OwnGroup returns this node's group, or an empty group if the node is in none.
func (c *Config) OwnGroup() *Group {
	for i := range c.Groups {
		if slices.Contains(c.Groups[i].Nodes, c.Node) {
			return &c.Groups[i]
		}
	}
	return &Group{}
}

// Size returns the number of nodes in the inventory.
func (c *Config) Size() int {
	n := 0
	for i := range c.Groups {
		n += len(c.Groups[i].Nodes)
	}
	return n
}

// TransportOf returns the transport of a group's frames.
func (c *Config) TransportOf(g *Group) string { return cmp.Or(g.Transport, c.transport) }

// Founder reports whether the node is one of the founders.
func (c *Config) Founder() bool { return slices.Contains(c.Founders, c.Node) }

// NodeSpecificKeys returns the keys that are set and can be correct for only one node. A file with such keys cannot be
// shared by all nodes. The result is empty for a cluster of one node.
func (c *Config) NodeSpecificKeys() (keys []string) {
	if c.Size() < 2 {
		return nil
	}
	if c.named {
		keys = append(keys, "node")
	}
	if len(c.Addresses) > 0 {
		keys = append(keys, "address")
	}
	if c.RPC.Addr().IsValid() {
		keys = append(keys, "rpc")
	}
	return keys
}

// String summarizes the node's configuration in one line.
func (c *Config) String() string {
	g := c.OwnGroup()
	var b strings.Builder
	fmt.Fprintf(&b, "cluster %s, node %s in group %d", c.Cluster, c.Node, g.ID)
	if g.Name != "" {
		fmt.Fprintf(&b, " (%s)", g.Name)
	}
	fmt.Fprintf(&b, " of %d nodes, profile %s (%v x %d), interface %s, attach %s, transport %s",
		len(g.Nodes), c.Profile, c.Interval, c.Rounds, strings.Join(c.Interfaces, ","), c.Attach, c.Transport)
	return b.String()
}
