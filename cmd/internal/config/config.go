// Package config reads the configuration that serves a whole cluster: one strict TOML file,
// the same on every node, whose keys the flags of rollcalld override.
//
// Whatever is wrong is told at once, each problem with the file, the line and what to do
// about it; a file with a problem configures nothing. Unknown keys are problems, so that a
// misspelt one never falls back to its default in silence.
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

	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// DefaultPath is where the configuration is unless --config says otherwise.
const DefaultPath = "/etc/rollcall/rollcall.toml"

// Registers is where a daemon that answers frames itself keeps its registers until the host reboots: beside its socket,
// where no other daemon can be.
func Registers(socket string) string { return filepath.Join(filepath.Dir(socket), "registers") }

// DefaultHooks is where programs are that run when the view changes, unless the configuration says otherwise. It need
// not exist.
const DefaultHooks = "/etc/rollcall/hooks.d"

// DefaultPriority is the daemon's until a configuration was read.
const DefaultPriority = 50

// Limits of what a configuration says.
const (
	fileMax       = 1 << 20 // bytes
	LineMax       = 8 << 10 // bytes; the decoder takes forever over a dotted key of 100,000 parts
	GroupsMax     = control.PerBranch
	GroupNodesMax = control.Slots
	membersQuick  = 64 // members of a group whose rounds follow each other faster than quick
	quick         = 5 * time.Millisecond
)

// What becomes of the kernel's threads ksoftirqd: a real-time priority where packets wait for them, always, or never.
const (
	KsoftirqdAuto  = "auto"
	KsoftirqdRaise = "raise"
	KsoftirqdLeave = "leave"
)

// Config is one node's configuration. All times are whole microseconds.
type Config struct {
	File       string // where it was read
	Cluster    string
	Node       string
	Interfaces []string // by rail: one to control.RailsMax
	Profile    string   // safe | fast | extreme, or custom where interval or rounds say otherwise
	Interval   time.Duration
	Rounds     int
	Attach     string
	Pacer      string // auto | kernel | thread
	Transport  string // of the node's own group; other levels use UDP
	KeyFile    string
	Founders   []string // names, in the order given; in different groups where there are several
	Prefer     []string // names of those who should lead
	Avoid      []string // names of those who should not lead while anybody else can
	Contacts   []string // host:port; never empty
	RPC        netip.AddrPort
	Socket     string
	HTTP       string // [ADDRESS]:PORT where anybody may read; empty: nowhere
	StateDir   string
	PinDir     string
	AgentGrace time.Duration
	OnStale    string // report | remove
	Quarantine int    // removals within ten minutes after which a node is kept out, 0: never
	FoundWait  time.Duration
	JoinWindow time.Duration
	Hooks      string        // a program, or a folder of them, to run when the view changes
	HookTime   time.Duration // for each of them
	LogLevel   string        // debug | info | warn | error
	EtherType  uint16
	Port       uint16 // UDP
	DSCP       uint8
	Addresses  []netip.Addr // the interfaces' own to use; if empty, the daemon chooses them
	Priority   int          // SCHED_RR priority of the daemon; 0: leave the scheduler alone
	Ksoftirqd  string       // auto | raise | leave
	Groups     []Group
	Virtual    Virtual

	// GracePeriod is how long a node must be out of the view before anything irreversible is done to it.
	GracePeriod time.Duration

	host                    string // this one's name with its domain, where it names the node
	named                   bool   // the node, by file or flag
	transport               string // the cluster's
	founders, prefer, avoid string // hostlists as given
	contacts                []string
	rpc                     string
}

// Group is one [[group]] of the inventory.
type Group struct {
	ID        uint16
	Name      string
	Nodes     []string // in the order given
	Transport string   // empty: the cluster's

	nodes    string // as given
	numbered bool   // an id was given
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

// defaults returns the configuration that an empty file gives, which is not a valid one.
// A zero interval, zero rounds and empty lists stand for "not given".
func defaults() *Config {
	return &Config{
		Profile:    "safe",
		Attach:     dataplane.AttachAuto,
		Pacer:      dataplane.PacerAuto,
		Transport:  dataplane.TransportUDP,
		KeyFile:    "/etc/rollcall/cluster.key",
		rpc:        fmt.Sprintf(":%d", dataplane.DefaultPort),
		Socket:     publish.DefaultSocket,
		StateDir:   "/var/lib/rollcall",
		PinDir:     dataplane.DefaultPinDir,
		AgentGrace: 30 * time.Second,
		OnStale:    "report",
		Quarantine: DefaultQuarantine,
		FoundWait:  10 * time.Second,
		JoinWindow: 250 * time.Millisecond,
		Hooks:      DefaultHooks,
		HookTime:   30 * time.Second,
		LogLevel:   "info",
		EtherType:  dataplane.DefaultEtherType,
		Port:       dataplane.DefaultPort,
		DSCP:       dataplane.DefaultDSCP,
		Priority:   DefaultPriority,
		Ksoftirqd:  KsoftirqdAuto,

		GracePeriod: view.DefaultGracePeriod,
	}
}

// Load reads the file and applies what the flags set, by key. A list in a flag is
// separated by commas. Beside an error comes what can be told all the same: who runs here, where to ask it, and
// which files it would read. No node runs with that.
func Load(path string, flags map[string]string) (*Config, error) {
	text, err := read(path)
	if err != nil {
		told, _ := Parse(path, nil, flags)
		return told, fmt.Errorf("%w; give another with --config", err)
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

// Parse is Load for text that was read already; path only names it in errors.
func Parse(path string, text []byte, flags map[string]string) (*Config, error) {
	return parse(path, text, flags, forNode)
}

// Inventory reads the file as Load does, for no node in particular: on a host that is none
// of the cluster's it gives the configuration of the first node of the first group.
func Inventory(path string) (*Config, error) {
	text, err := read(path)
	if err != nil {
		return nil, err
	}
	return parse(path, text, nil, forCluster)
}

// Groups reads the groups of a file that is about to get more of them: the nodes that its other keys name may be
// among those to come.
func Groups(path string) ([]Group, error) {
	text, err := read(path)
	if err != nil {
		return nil, err
	}
	c, err := parse(path, text, nil, forGroups)
	return c.Groups, err
}

// Check says what is wrong with a text that is to become a configuration, for no node in
// particular; path only names it in errors.
func Check(path string, text []byte) error {
	_, err := parse(path, text, nil, forCluster)
	return err
}

// Sections returns the text of a configuration up to its first [[group]], and that of each, with the comment right
// above it.
func Sections(path string) (head string, groups []string, err error) {
	text, err := read(path)
	if err != nil {
		return "", nil, err
	}
	sections := []string{""}
	above := "" // a comment that may be the next group's
	for line := range strings.Lines(string(text)) {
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
		return "", nil, fmt.Errorf("%s: no line [[group]]; write groups that way", path)
	}
	return sections[0], sections[1:], nil
}

func parse(path string, text []byte, flags map[string]string, use use) (*Config, error) {
	c := defaults()
	c.File = path
	if len(text) > fileMax {
		return c.told(), fmt.Errorf("%s: longer than %d bytes; fold node names into hostlists such as cn[001-064]", path, fileMax)
	}
	p := &problems{path: path, lines: bytes.Split(text, []byte("\n")), flags: flags, use: use}
	for i, l := range p.lines {
		if len(l) > LineMax {
			return c.told(), fmt.Errorf("%s:%d: line of %d bytes, at most %d; fold node names into hostlists such as cn[001-064]", path, i+1, len(l), LineMax)
		}
	}
	p.decode(c, text)
	if p.none() { // what was not understood cannot be judged
		p.check(c)
	}
	if err := p.err(); err != nil {
		return c.told(), err
	}
	return c, nil
}

// told is what a wrong configuration is still good for: telling people, where they ask, that it is wrong.
func (c *Config) told() *Config {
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

// hostName is the host's name, and the same without its domain. Both are empty where it has none.
func hostName() (full, short string) {
	full, err := os.Hostname()
	if err != nil || full == "(none)" { // as the kernel calls it until it is told
		return "", ""
	}
	short, _, _ = strings.Cut(full, ".")
	return full, short
}

// Own returns the group that the node belongs to, an empty one where it is in none.
func (c *Config) Own() *Group {
	for i := range c.Groups {
		if slices.Contains(c.Groups[i].Nodes, c.Node) {
			return &c.Groups[i]
		}
	}
	return &Group{}
}

// Size is how many nodes the inventory has.
func (c *Config) Size() int {
	n := 0
	for i := range c.Groups {
		n += len(c.Groups[i].Nodes)
	}
	return n
}

// TransportOf is the transport of a group's frames.
func (c *Config) TransportOf(g *Group) string { return cmp.Or(g.Transport, c.transport) }

// Founder reports whether the node is one of the founders.
func (c *Config) Founder() bool { return slices.Contains(c.Founders, c.Node) }

// OfOneNode names the keys that were given and can be right for one node alone, where there are several: a file that
// has them is no file for the whole cluster.
func (c *Config) OfOneNode() (keys []string) {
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

// String says in one line what the node would run.
func (c *Config) String() string {
	g := c.Own()
	var b strings.Builder
	fmt.Fprintf(&b, "cluster %s, node %s in group %d", c.Cluster, c.Node, g.ID)
	if g.Name != "" {
		fmt.Fprintf(&b, " (%s)", g.Name)
	}
	fmt.Fprintf(&b, " of %d nodes, profile %s (%v x %d), interface %s, attach %s, transport %s",
		len(g.Nodes), c.Profile, c.Interval, c.Rounds, strings.Join(c.Interfaces, ","), c.Attach, c.Transport)
	return b.String()
}

// Changed names the keys whose values another configuration has otherwise, groups as one.
func (c *Config) Changed(other *Config) (keys []string) {
	for i := range Keys {
		if k := &Keys[i]; k.show(c) != k.show(other) {
			keys = append(keys, k.Name)
		}
	}
	same := func(a, b Group) bool {
		return a.ID == b.ID && a.Name == b.Name && a.Transport == b.Transport && slices.Equal(a.Nodes, b.Nodes)
	}
	if !slices.EqualFunc(c.Groups, other.Groups, same) {
		keys = append(keys, "group")
	}
	return keys
}
