package config

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"rollcall/cmd/internal/schedule/cpuset"
	"rollcall/view"
)

// Key describes a top-level key. rollcalld has a flag of the same name for each, with dashes for underscores. Usage is
// the flag's help text, in which back quotes mark the placeholder for the value.
type Key struct {
	Name  string
	Usage string
	kind  kind
	field[Config]
}

// Default returns the key's default in the syntax of its flag. It is empty if there is no default, or if the default
// depends on other keys or on the host.
func (k *Key) Default() string { return k.show(defaults()) }

// field parses and formats one setting of a T.
type field[T any] struct {
	set  func(*T, string) error
	show func(*T) string

	// limits is the valid range of a number or duration, for the reference. It is empty for other types.
	limits string
}

// kind is the TOML type of a key.
type kind uint8

const (
	text   kind = iota
	number      // A TOML integer.
	list        // An array of strings, which set receives separated by commas.
)

var kindNames = [...]string{"a string in quotes", "an integer", "an array of strings"}

var etherType = integerField(func(c *Config) *uint16 { return &c.EtherType }, 0x600, 0xffff)

// Keys lists the top-level keys in the order in which help and errors show them.
var Keys = []Key{
	{"cluster", "`NAME` of the cluster: 1 to 32 characters from a-z, 0-9 and -", text, stringField(func(c *Config) *string { return &c.Cluster })},
	{"node", "`NAME` of this node (default: the node that matches the host name)", text, stringField(func(c *Config) *string { return &c.Node })},
	{"interfaces", "comma-separated `LIST` of network interfaces, one for each rail", list, listField(func(c *Config) *[]string { return &c.Interfaces })},
	{"profile", "timing `PROFILE`: safe, fast or extreme (a heartbeat every 100ms, 10ms or 1ms)", text, stringField(func(c *Config) *string { return &c.Profile })},
	{"interval", "`DURATION` between heartbeats, 1ms to 10s; overrides the profile", text, durationField(func(c *Config) *time.Duration { return &c.Interval }, time.Millisecond, 10*time.Second)},
	{"rounds", "`NUMBER` of missed heartbeats that removes a node, 4 to 32; overrides the profile", number, integerField(func(c *Config) *int { return &c.Rounds }, 4, 32)},
	{"attach", "`MODE` of answering heartbeats: auto, native, tc, generic or socket", text, stringField(func(c *Config) *string { return &c.Attach })},
	{"pacer", "`MODE` of sending a leader's heartbeats: auto, kernel or thread", text, stringField(func(c *Config) *string { return &c.Pacer })},
	{"transport", "`PROTOCOL` that carries frames: udp or ether", text, stringField(func(c *Config) *string { return &c.Transport })},
	{"key_file", "`FILE` that holds the cluster key", text, stringField(func(c *Config) *string { return &c.KeyFile })},
	{"founders", "`NODESET` of the nodes that may bootstrap the cluster", text, stringField(func(c *Config) *string { return &c.founders })},
	{"prefer", "`NODESET` of the nodes that should lead", text, stringField(func(c *Config) *string { return &c.prefer })},
	{"avoid", "`NODESET` of the nodes that should lead only if no other node can", text, stringField(func(c *Config) *string { return &c.avoid })},
	{"contacts", "comma-separated `HOST:PORT` addresses to contact first (default: the founders)", list, listField(func(c *Config) *[]string { return &c.contacts })},
	{"rpc", "`[ADDRESS]:PORT` for RPCs between daemons; without an address, listen on each rail", text, stringField(func(c *Config) *string { return &c.rpc })},
	{"socket", "`PATH` of the API's Unix socket", text, stringField(func(c *Config) *string { return &c.Socket })},
	{"http", "`[ADDRESS]:PORT` of the read-only HTTP server (default: disabled)", text, stringField(func(c *Config) *string { return &c.HTTP })},
	{"state_dir", "`DIRECTORY` for state that must survive a reboot", text, stringField(func(c *Config) *string { return &c.StateDir })},
	{"pin_dir", "`DIRECTORY` on a BPF file system for pinned programs and maps", text, stringField(func(c *Config) *string { return &c.PinDir })},
	{"agent_grace", "`DURATION` for which a daemon may be silent before on_stale applies", text, durationField(func(c *Config) *time.Duration { return &c.AgentGrace }, time.Second, time.Hour)},
	{"on_stale", "`ACTION` for a node whose daemon is silent: report or remove", text, stringField(func(c *Config) *string { return &c.OnStale })},
	{"grace_period", "`DURATION` that a node must be out of the view before its jobs are ended or its VMs start without their disks", text, durationField(func(c *Config) *time.Duration { return &c.GracePeriod }, 0, view.MaxGracePeriod)},
	{"quarantine", "`NUMBER` of failures within ten minutes that temporarily excludes a node; 0 disables quarantine", number, integerField(func(c *Config) *int { return &c.Quarantine }, 0, 100)},
	{"found_wait", "`DURATION` for which the founders wait for missing nodes before they bootstrap", text, durationField(func(c *Config) *time.Duration { return &c.FoundWait }, 0, time.Hour)},
	{"join_window", "`DURATION` within which joining nodes are admitted in one view change", text, durationField(func(c *Config) *time.Duration { return &c.JoinWindow }, 0, 10*time.Second)},
	{"hooks", "`PATH` of a program, or a directory of programs, to run when the view changes", text, stringField(func(c *Config) *string { return &c.Hooks })},
	{"hook_timeout", "maximum `DURATION` of one hook", text, durationField(func(c *Config) *time.Duration { return &c.HookTimeout }, time.Second, time.Hour)},
	{"probes", "`SWITCH` for the probes that find lossy links and cut paths: on or off", text, stringField(func(c *Config) *string { return &c.Probes })},
	{"probe_dscp", "`DSCP` of those probes, which should be that of the jobs (default 0)", number, integerField(func(c *Config) *uint8 { return &c.ProbeDSCP }, 0, 63)},
	{"host_check", "`SWITCH` for the check that the host can start programs and read its disk: on or off", text, stringField(func(c *Config) *string { return &c.HostCheck })},
	{"check_programs", "`PATH` of a program, or a directory of programs, that checks the host", text, stringField(func(c *Config) *string { return &c.CheckPrograms })},
	{"check_paths", "comma-separated `LIST` of paths that must be readable, such as mount points", list, listField(func(c *Config) *[]string { return &c.CheckPaths })},
	{"check_interval", "`DURATION` between two checks of those programs and paths", text, durationField(func(c *Config) *time.Duration { return &c.CheckInterval }, time.Second, time.Hour)},
	{"check_timeout", "`DURATION` after which one of those checks counts as hung", text, durationField(func(c *Config) *time.Duration { return &c.CheckTimeout }, time.Second, time.Hour)},
	{"log_level", "log `LEVEL`: debug, info, warn or error", text, stringField(func(c *Config) *string { return &c.LogLevel })},
	{"ethertype", "`ETHERTYPE` of frames with transport ether", number, field[Config]{set: etherType.set, show: func(c *Config) string { return fmt.Sprintf("%#x", c.EtherType) }}},
	{"port", "UDP `PORT` of frames with transport udp", number, integerField(func(c *Config) *uint16 { return &c.Port }, 1, 65535)},
	{"dscp", "`DSCP` of frames with transport udp", number, integerField(func(c *Config) *uint8 { return &c.DSCP }, 0, 63)},
	{"address", "comma-separated `LIST` of local addresses, one for each interface (default: a global address of each)", text, field[Config]{set: setAddresses, show: showAddresses}},
	{"ksoftirqd", "`MODE` for the priority of the ksoftirqd threads: auto, raise or leave", text, stringField(func(c *Config) *string { return &c.Ksoftirqd })},
	{"cpus", "`LIST` of the CPUs on which Rollcall may run, such as 0-1,64 (default: those outside nohz_full and isolcpus)", text, field[Config]{set: setCPUs, show: func(c *Config) string { return c.CPUs.String() }}},
	{"priority", "real-time `PRIORITY` of the daemon; 0 leaves its scheduling unchanged", number, integerField(func(c *Config) *int { return &c.Priority }, 0, 99)},
}

// key describes a key of the [[group]] or [virtual] table.
type key[T any] struct {
	name string
	kind kind
	field[T]
}

var groupKeys = []key[Group]{
	{"id", number, integerField(func(g *Group) *uint16 { return &g.ID }, 0, GroupsMax-1)},
	{"name", text, stringField(func(g *Group) *string { return &g.Name })},
	{"nodes", text, stringField(func(g *Group) *string { return &g.nodes })},
	{"transport", text, stringField(func(g *Group) *string { return &g.Transport })},
}

func stringField[T any](at func(*T) *string) field[T] {
	set := func(t *T, s string) error {
		if s == "" {
			return errors.New("empty; remove the key or give it a value")
		}
		*at(t) = s
		return nil
	}
	return field[T]{set: set, show: func(t *T) string { return *at(t) }}
}

func listField(at func(*Config) *[]string) field[Config] {
	set := func(c *Config, s string) error {
		if s == "" {
			return errors.New("empty; remove the key or give it a value")
		}
		*at(c) = strings.Split(s, ",")
		return nil
	}
	return field[Config]{set: set, show: func(c *Config) string { return strings.Join(*at(c), ",") }}
}

func durationField[T any](at func(*T) *time.Duration, lo, hi time.Duration) field[T] {
	set := func(t *T, s string) error {
		d, err := time.ParseDuration(s)
		if err != nil {
			return fmt.Errorf("bad duration %.80q; write for example 10ms, 2.5s or 1m", s)
		}
		switch {
		case d < lo || d > hi:
			return fmt.Errorf("%v is out of range; use %v to %v", d, lo, hi)
		case d%time.Microsecond != 0:
			return fmt.Errorf("%v is not a whole number of microseconds", d)
		}
		*at(t) = d
		return nil
	}
	return field[T]{set: set, show: func(t *T) string { return unlessZero(*at(t)) }, limits: formatDuration(lo) + " to " + formatDuration(hi)}
}

func integerField[T any, N int | uint8 | uint16](at func(*T) *N, lo, hi int64) field[T] {
	set := func(t *T, s string) error {
		n, err := strconv.ParseInt(s, 0, 64)
		if err != nil {
			return fmt.Errorf("bad integer %.80q", s)
		}
		if n < lo || n > hi {
			return fmt.Errorf("%s is out of range; use %d to %d", s, lo, hi)
		}
		*at(t) = N(n)
		return nil
	}
	return field[T]{set: set, show: func(t *T) string { return unlessZero(*at(t)) }, limits: fmt.Sprintf("%d to %d", lo, hi)}
}

// unlessZero formats a number, or returns "" if it is zero and therefore unset.
func unlessZero[N comparable](n N) string {
	if n == *new(N) {
		return ""
	}
	return fmt.Sprint(n)
}

func setCPUs(c *Config, s string) (err error) {
	if s == "" {
		return errors.New("empty; remove the key or give it a value")
	}
	c.CPUs, err = cpuset.Parse(s)
	return err
}

func showAddresses(c *Config) string {
	list := make([]string, len(c.Addresses))
	for i, a := range c.Addresses {
		list[i] = a.String()
	}
	return strings.Join(list, ",")
}

func setAddresses(c *Config, s string) error {
	c.Addresses = nil
	for one := range strings.SplitSeq(s, ",") {
		a, err := netip.ParseAddr(strings.TrimSpace(one))
		if err != nil || a.Zone() != "" || a.IsUnspecified() || a.IsMulticast() {
			return fmt.Errorf("bad address %.80q; give an address of the interface, without its prefix length", one)
		}
		c.Addresses = append(c.Addresses, a.Unmap())
	}
	return nil
}
