package config

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// Table documents the keys of one TOML table. The man page and docs/reference/configuration.md are generated from it.
type Table struct {
	Title string // Title is the heading of the table's section.
	Intro string // Intro is a paragraph of Markdown.
	Keys  []KeyDoc

	// Prefix distinguishes these keys from top-level keys of the same name in headings.
	Prefix string
}

// KeyDoc documents one key for operators. In Default and Limits, back quotes mark literal text.
type KeyDoc struct {
	Name    string
	Type    string
	Default string // Default is Required if the key must be set.
	Limits  string // Limits is empty if the type says everything.
	Text    string // Text explains the key and its trade-off.
}

// Required is the Default of a key that must be set.
const Required = "required"

// Reference documents every key of rollcall.toml.
func Reference() []Table {
	return []Table{{
		"Top-level keys",
		"Each top-level key is also a flag of `rollcalld`, with dashes for underscores. A flag overrides the file.",
		document(Keys), "",
	}, {
		"The [[group]] tables",
		"A group is a set of nodes that share a switch and have one leader. A cluster needs 1 to 248 groups, and each " +
			"node must be in exactly one. `rollcall config generate` writes these tables from Slurm's topology or from a hostlist.",
		document(groupKeys), "group.",
	}, {
		"The [virtual] table",
		"This optional table lets some nodes run the VMs of virtual clusters. It must be the same on all nodes. After " +
			"you change it, restart `rollcalld` on all nodes and `rollcall-vmd` on the hosts. That stops no VM.",
		document(virtualKeys), "virtual.",
	}}
}

// document completes the doc of each key with its name, type, default and limits.
func document[T any](keys []key[T]) []KeyDoc {
	all := make([]KeyDoc, len(keys))
	for i, k := range keys {
		d := k.doc
		d.Name = k.Name
		d.Type = cmp.Or(d.Type, k.typeName, [...]string{text: "string", number: "integer", list: "array of strings"}[k.kind])
		d.Limits = cmp.Or(d.Limits, k.limits)
		value := k.Default()
		if duration, err := time.ParseDuration(value); err == nil {
			value = formatDuration(duration)
		}
		if value != "" {
			d.Default = cmp.Or(d.Default, "`"+value+"`")
		}
		all[i] = d
	}
	return all
}

// formatDuration formats whole hours without their zero minutes and seconds.
func formatDuration(d time.Duration) string { return strings.Replace(d.String(), "h0m0s", "h", 1) }

// Keys declares the top-level keys, in the order in which help, errors and the reference show them. The parser, the
// flags of rollcalld, the defaults and the reference all follow from this table.
var Keys = []Key{{
	Name:  "cluster",
	Usage: "`NAME` of the cluster: 1 to 32 characters from a-z, 0-9 and -",
	field: stringField(func(c *Config) *string { return &c.Cluster }),
	doc: KeyDoc{Default: Required, Limits: "1 to 32 characters from a-z, 0-9 and -", Text: `The name of the cluster. Nodes
		with different names ignore each other, so clusters that share a network need different names. Changing the name
		creates a new cluster, so restart all daemons together.`},
}, {
	Name:  "node",
	Usage: "`NAME` of this node (default: the node that matches the host name)",
	field: stringField(func(c *Config) *string { return &c.Node }),
	doc: KeyDoc{Default: "the node that matches the host name", Text: `The name of this node in the groups. Matching ignores
		case and domains as long as only one node fits, so this key is rarely needed. Do not set it in a file that all
		nodes share, because a host that is named like another node rejects the file.`},
}, {
	Name:  "interfaces",
	Usage: "comma-separated `LIST` of network interfaces or subnets, one for each rail",
	field: listField(func(c *Config) *[]string { return &c.Interfaces }),
	doc: KeyDoc{Default: Required, Limits: "1 to 4 names or subnets", Text: `The network interfaces that carry heartbeats, in the
		same order on every node. Each one is a rail, which is a separate network that connects all nodes. Every heartbeat
		is sent on every rail and one reply is enough, so the failure of one rail removes no node. Each rail adds to the
		load on the leaders. A subnet such as 10.1.0.0/16 selects the interface that has an address in it, so one file fits
		hosts whose interfaces have different names. Subnets must not overlap.`},
}, {
	Name:    "profile",
	Usage:   "timing `PROFILE`: safe, fast or extreme (a heartbeat every 100ms, 10ms or 1ms)",
	field:   stringField(func(c *Config) *string { return &c.Profile }),
	initial: "safe",
	doc: KeyDoc{Limits: "`safe`, `fast` or `extreme`", Text: `A preset for interval and rounds. The leader sends a heartbeat
		every 100 ms (safe), 10 ms (fast) or 1 ms (extreme), and removes a node that misses five in a row. A crashed node is
		typically out of the view after about six intervals. With a short interval, a crashed leader takes longer.
		These are not upper bounds. A faster profile detects failures sooner, but also removes live nodes during shorter
		network stalls.`},
}, {
	Name:  "interval",
	Usage: "`DURATION` between heartbeats, 200us to 10s; overrides the profile",
	field: durationField(func(c *Config) *time.Duration { return &c.Interval }, IntervalMin, 10*time.Second),
	doc: KeyDoc{Default: "set by `profile`", Text: `The time between two heartbeats. It overrides the
		profile. A shorter interval detects failures sooner and costs the leaders more CPU time. Below 5 ms, a group may
		have at most 64 nodes, and below 1 ms that limit shrinks in proportion, to 12 nodes at 200us. An interval is also
		rejected if the cluster leader could not send all its heartbeats in time. ` + "`rollcall doctor`" + ` measures which
		interval a host can sustain.`},
}, {
	Name:  "rounds",
	Usage: "`NUMBER` of missed heartbeats that removes a node, 4 to 32; overrides the profile",
	field: integerField(func(c *Config) *int { return &c.Rounds }, 4, 32),
	doc: KeyDoc{Default: "set by `profile`", Text: `A node is removed when it has missed this number of consecutive
		heartbeats. It overrides the profile. More rounds tolerate more packet loss and longer stalls, but delay the detection
		of every failure.`},
}, {
	Name:  "attach",
	Usage: "`MODE` of answering heartbeats: auto, native, tc, generic or socket",
	field: choiceField(func(c *Config) *string { return &c.Attach },
		plane.AttachAuto, plane.AttachNative, plane.AttachTC, plane.AttachGeneric, plane.AttachSocket),
	initial: plane.AttachAuto,
	doc: KeyDoc{Text: `Where heartbeats are answered. The mode auto
		uses TC (native XDP only on veth devices), and falls back to a socket with a warning. The mode native uses XDP in the
		driver, which is fastest, but many drivers interrupt all traffic when the program is first attached. The mode tc
		works on any device and next to another XDP program, and generic is XDP without driver support. The mode socket
		needs no BPF and no privileges, but the node then answers only while its daemon runs and gets a CPU.`},
}, {
	Name:  "pacer",
	Usage: "`MODE` of sending a leader's heartbeats: auto, kernel or thread",
	field: choiceField(func(c *Config) *string { return &c.Pacer },
		plane.PacerAuto, plane.PacerKernel, plane.PacerThread),
	initial: plane.PacerAuto,
	doc: KeyDoc{Text: `Which component sends the heartbeats while this node leads.
		The kernel sends them on time even if all CPUs are busy, whereas a thread of the daemon can be late. The mode auto
		uses the kernel if it can. The mode kernel cannot be combined with attach = "socket".`},
}, {
	Name:  "transport",
	Usage: "`PROTOCOL` that carries frames: udp or ether",
	field: choiceField(func(c *Config) *string { return &c.Transport },
		plane.TransportUDP, plane.TransportEther),
	initial: plane.TransportUDP,
	doc: KeyDoc{Text: `The protocol that carries heartbeats within a group. UDP crosses
		routers and works on InfiniBand. Raw Ethernet frames need no IP address, but they reach only one switched network,
		carry no DSCP and need CAP_NET_RAW. Heartbeats between groups always use UDP. Nodes with different transports
		cannot hear each other, so restart all daemons together after a change.`},
}, {
	Name:    "key_file",
	Usage:   "`FILE` that holds the cluster key",
	field:   pathField(func(c *Config) *string { return &c.KeyFile }),
	initial: "/etc/rollcall/cluster.key",
	doc: KeyDoc{Text: `The file with the cluster's secret key, which signs frames and
		authenticates daemons. Create it with rollcall keygen and copy it to every node. Only its owner may have access to
		it. Any host that has the key is fully trusted.`},
}, {
	Name:  "founders",
	Usage: "`NODESET` of the nodes that may bootstrap the cluster",
	field: stringField(func(c *Config) *string { return &c.founders }),
	doc: KeyDoc{Type: "hostlist", Default: Required, Limits: "at most 7 nodes if there are several groups", Text: `The
		nodes that bootstrap the cluster and record its voters on disk. A majority of them must be running to start the
		cluster or to recover from a power failure. Choose three or five nodes with disks that do not fail together. If
		there are several groups, the founders must be spread over them evenly, unless no group has half of them or
		they hold all seats. A running cluster keeps its own list, and changes it once its leader and majorities of the old
		and new founders have this value.`},
}, {
	Name:    "seats",
	Usage:   "`POLICY` for the nodes that vote on the cluster's view: spread or founders",
	field:   choiceField(func(c *Config) *string { return &c.Seats }, SeatsSpread, SeatsFounders),
	initial: SeatsSpread,
	doc: KeyDoc{Text: `Which nodes vote on the cluster's view if there are several groups. With spread, up to seven nodes
		of different groups vote, and a lost seat goes to another node. With founders, only the founders vote, so the cluster
		continues however many other nodes lose power, but stops without a majority of the founders. Of two, the one
		with the deciding vote suffices. That value needs at least two groups. The file of the cluster leader decides who gets
		a seat.`},
}, {
	Name:  "prefer",
	Usage: "`NODESET` of the nodes that should lead",
	field: stringField(func(c *Config) *string { return &c.prefer }),
	doc: KeyDoc{Type: "hostlist", Default: "none", Text: `The nodes that should lead. A leader transfers leadership to a
		preferred node that has been healthy for ten seconds, at most once a minute. Only a voter at the top level can lead
		the whole cluster, so also make such a node a founder.`},
}, {
	Name:  "avoid",
	Usage: "`NODESET` of the nodes that should lead only if no other node can",
	field: stringField(func(c *Config) *string { return &c.avoid }),
	doc: KeyDoc{Type: "hostlist", Default: "none", Text: `The nodes that should lead only if no other node can, for example
		because their jobs are sensitive to jitter. A node cannot be in both prefer and avoid.`},
}, {
	Name:  "normally_off",
	Usage: "`NODESET` of the nodes that raise no alert while they are absent or have left",
	field: stringField(func(c *Config) *string { return &c.normallyOff }),
	doc: KeyDoc{Type: "hostlist", Default: "none", Text: `The nodes that run only on demand, as in a cloud or with power
		saving. They do not count as missing while they are absent or have left gracefully. Their crashes are still reported.`},
}, {
	Name:  "contacts",
	Usage: "comma-separated `HOST:PORT` addresses to contact first (default: the founders)",
	field: listField(func(c *Config) *[]string { return &c.contacts }),
	doc: KeyDoc{Default: "the founders' names, with the port of `rpc`", Text: `The HOST:PORT addresses of the daemons
		that a starting node contacts first. Each host must be a node name or an IP address. Addresses make joining
		independent of DNS, but you must update them when they change. With several rails, use names or list an address on
		each rail.`},
}, {
	Name:    "rpc",
	Usage:   "`[ADDRESS]:PORT` for RPCs between daemons; without an address, listen on each rail",
	field:   stringField(func(c *Config) *string { return &c.rpc }),
	initial: fmt.Sprintf(":%d", plane.DefaultPort),
	doc: KeyDoc{Type: "[ADDRESS]:PORT", Text: `The TCP address for RPCs between daemons. Without an address, the daemon listens
		on every rail, so RPCs survive the loss of one. An address is specific to one node and does not belong in a shared
		file. The port must be open between all nodes.`},
}, {
	Name:    "socket",
	Usage:   "`PATH` of the API's Unix socket",
	field:   pathField(func(c *Config) *string { return &c.Socket }),
	initial: publish.DefaultSocket,
	doc: KeyDoc{Limits: "at most 107 bytes", Text: `The Unix socket of the local API. Every user may
		read through it, but only root and the group rollcall may change the cluster. If you move it, give clients the new
		path with --socket or ROLLCALL_SOCKET.`},
}, {
	Name:  "http",
	Usage: "`[ADDRESS]:PORT` of the read-only HTTP server (default: disabled)",
	field: stringField(func(c *Config) *string { return &c.HTTP }),
	doc: KeyDoc{Type: "[ADDRESS]:PORT", Default: "disabled", Limits: "not the port of `rpc`", Text: `The address of a read-only
		HTTP server for metrics, the status page and the API. It has no authentication, so any client that can reach it can
		read the names and states of all nodes.`},
}, {
	Name:    "state_dir",
	Usage:   "`DIRECTORY` for state that must survive a reboot",
	field:   pathField(func(c *Config) *string { return &c.StateDir }),
	initial: "/var/lib/rollcall",
	doc: KeyDoc{Text: `The directory for state that must survive a reboot. A founder stores the
		cluster's record here, and needs a writable directory on persistent storage that it shares with no other node.
		Other nodes can run without it.`},
}, {
	Name:    "pin_dir",
	Usage:   "`DIRECTORY` on a BPF file system for pinned programs and maps",
	field:   pathField(func(c *Config) *string { return &c.PinDir }),
	initial: plane.DefaultPinDir,
	doc: KeyDoc{Text: `The directory in which the daemon pins its BPF programs and maps, so that the
		kernel keeps answering while the daemon restarts. It must be on a BPF file system.`},
}, {
	Name:    "agent_grace",
	Usage:   "`DURATION` for which a daemon may be silent before on_stale applies",
	field:   durationField(func(c *Config) *time.Duration { return &c.AgentGrace }, time.Second, time.Hour),
	initial: 30 * time.Second,
	doc: KeyDoc{Limits: "1s to 1h, and at least 2 × (`rounds` + 1) × `interval`", Text: `How long a
		node's daemon may be silent, while its kernel still answers, before on_stale applies. Keep it longer than a restart
		or an upgrade of the daemon.`},
}, {
	Name:    "on_stale",
	Usage:   "`ACTION` for a node whose daemon is silent: report or remove",
	field:   choiceField(func(c *Config) *string { return &c.OnStale }, "report", "remove"),
	initial: "report",
	doc: KeyDoc{Text: `What happens to a node whose daemon is silent for longer than
		agent_grace. With report, the node stays in the view as stale, so its jobs are unaffected. With remove, it is removed
		like a failed node, which suits programs that need a working daemon on every member.`},
}, {
	Name:    "grace_period",
	Usage:   "`DURATION` that a node must be out of the view before its jobs are ended or its VMs fail over",
	field:   durationField(func(c *Config) *time.Duration { return &c.GracePeriod }, 0, view.MaxGracePeriod),
	initial: view.DefaultGracePeriod,
	doc: KeyDoc{Text: `How long a node must be out of the view before anything irreversible is done
		to it, such as ending its Slurm jobs or restarting its VMs elsewhere. It does not delay the view change. A
		longer period lets work survive longer network outages, but delays recovery from real crashes. Use about twice the
		longest outage that you expect.`},
}, {
	Name:    "quarantine",
	Usage:   "`NUMBER` of failures within ten minutes that temporarily excludes a node; 0 disables quarantine",
	field:   integerField(func(c *Config) *int { return &c.Quarantine }, 0, 100),
	initial: DefaultQuarantine,
	doc: KeyDoc{Text: `The number of failures within ten minutes after which a node is quarantined, which means that it
		may not rejoin. The first quarantine ends after ten minutes and each further one lasts twice as long, up to 21 hours;
		rollcall readmit ends one early. Announced failures and those shared with other nodes do not count. A lower number
		stops a flapping node sooner, but also excludes nodes that were merely unlucky. 0 disables both quarantine and
		probation, the link test for returning nodes.`},
}, {
	Name:    "found_wait",
	Usage:   "`DURATION` for which the founders wait for missing nodes before they bootstrap",
	field:   durationField(func(c *Config) *time.Duration { return &c.FoundWait }, 0, time.Hour),
	initial: 10 * time.Second,
	doc: KeyDoc{Limits: "2 × (`rounds` + 1) × `interval` to 1h", Text: `How long a majority of the
		founders waits for missing nodes before it bootstraps the cluster. The missing nodes might still be running a
		cluster that the founders do not know. A shorter wait speeds up a start with missing nodes, but gives such a cluster
		less time to be noticed. If a founder is missing or has just started, the other founders wait two more seconds.
		After the cluster has restarted, a missing node counts as gone, and VMs start without their hosts, only after three
		times this wait. After a network stall that has cost the quorum, late groups stay in the view for this time.`},
}, {
	Name:    "join_window",
	Usage:   "`DURATION` within which joining nodes are admitted in one view change",
	field:   durationField(func(c *Config) *time.Duration { return &c.JoinWindow }, 0, 10*time.Second),
	initial: 250 * time.Millisecond,
	doc: KeyDoc{Text: `How long a leader collects joining nodes to admit them in one view change. A
		longer window causes fewer view changes when many nodes boot together, but delays each join. A cluster of
		more than 64 nodes also admits nodes in waves: after a node has joined, the next nodes wait for up to 20
		windows, but at most 5 s, so that they share the view changes. A group does not wait for a wave if all its
		configured nodes boot together, or if a former member returns whose daemon has kept running.
		` + "`0s`" + ` turns the window and the waves off.`},
}, {
	Name:    "hooks",
	Usage:   "`PATH` of a program, or a directory of programs, to run when the view changes",
	field:   pathField(func(c *Config) *string { return &c.Hooks }),
	initial: DefaultHooks,
	doc: KeyDoc{Text: `A program, or a directory of programs, that the daemon runs when the view
		changes. The path need not exist.`},
}, {
	Name:    "hook_timeout",
	Usage:   "maximum `DURATION` of one hook",
	field:   durationField(func(c *Config) *time.Duration { return &c.HookTimeout }, time.Second, time.Hour),
	initial: 30 * time.Second,
	doc: KeyDoc{Text: `How long one hook may run before it is stopped. A longer timeout allows slow
		hooks, but a hook that hangs then delays the later ones for longer.`},
}, {
	Name:    "probes",
	Usage:   "`SWITCH` for the probes that find lossy links and cut paths: on or off",
	field:   choiceField(func(c *Config) *string { return &c.Probes }, On, Off),
	initial: On,
	doc: KeyDoc{Text: `Whether this node sends full-size probes to other members, to find lossy
		links, MTU black holes and cut paths. With off, the node still answers probes and still lists the cluster's
		findings, but a fault of its own link is found late or not at all. A finding never removes a node.`},
}, {
	Name:  "probe_dscp",
	Usage: "`DSCP` of those probes, which should be that of the jobs (default 0)",
	field: integerField(func(c *Config) *uint8 { return &c.ProbeDSCP }, 0, 63),
	doc: KeyDoc{Default: "`0`", Text: `The DSCP of those probes. Use the traffic class of the jobs, because a switch can
		drop one class and pass another. The probes are UDP packets, so they do not test RDMA itself.`},
}, {
	Name:    "host_check",
	Usage:   "`SWITCH` for the check that the host can start programs and read its disk: on or off",
	field:   choiceField(func(c *Config) *string { return &c.HostCheck }, On, Off),
	initial: On,
	doc: KeyDoc{Text: `Whether the daemon checks that this host can start a program and read its
		root file system. A host that fails is reported as degraded and stays a member. With off, check_programs and
		check_paths are not checked either.`},
}, {
	Name:    "check_programs",
	Usage:   "`PATH` of a program, or a directory of programs, that checks the host",
	field:   pathField(func(c *Config) *string { return &c.CheckPrograms }),
	initial: DefaultCheckPrograms,
	doc: KeyDoc{Text: `A program, or a directory of programs, with the site's own checks of the
		host. The node is degraded while one of them fails or hangs. The default directory need not exist, so each kind of
		host can have its own checks.`},
}, {
	Name:  "check_paths",
	Usage: "comma-separated `LIST` of paths that must be readable, such as one file of each mount",
	field: listField(func(c *Config) *[]string { return &c.CheckPaths }),
	doc: KeyDoc{Default: "none", Limits: "at most 8 absolute paths", Text: `Files or directories that the host must be
		able to read, such as a file on a parallel file system. The node is degraded while one of them fails or
		hangs.`},
}, {
	Name:    "check_interval",
	Usage:   "`DURATION` between two checks of those programs and paths",
	field:   durationField(func(c *Config) *time.Duration { return &c.CheckInterval }, time.Second, time.Hour),
	initial: DefaultCheckInterval,
	doc: KeyDoc{Text: `The time between two checks of each entry of check_programs and check_paths.
		A shorter time finds a fault sooner, but disturbs jobs and file servers more often. A check may run up to 5s early, to
		coincide with the other nodes' periodic work.`},
}, {
	Name:    "check_timeout",
	Usage:   "`DURATION` after which one of those checks counts as hung",
	field:   durationField(func(c *Config) *time.Duration { return &c.CheckTimeout }, time.Second, time.Hour),
	initial: DefaultCheckTimeout,
	doc: KeyDoc{Text: `How long an entry of check_programs or check_paths may take before it counts as
		hung. A shorter time finds a hang sooner, but can report a host that is only slow.`},
}, {
	Name:    "log_level",
	Usage:   "log `LEVEL`: debug, info, warn or error",
	field:   choiceField(func(c *Config) *string { return &c.LogLevel }, "debug", "info", "warn", "error"),
	initial: "info",
	doc: KeyDoc{Text: `The lowest severity that the daemon logs. It does not
		affect the history that rollcall events shows.`},
}, {
	Name:    "ethertype",
	Usage:   "`ETHERTYPE` of frames with transport ether",
	field:   etherTypeField(),
	initial: plane.DefaultEtherType,
	doc: KeyDoc{Limits: "0x600 to 0xffff, except the types of IP, ARP and VLANs", Text: `The EtherType of frames with
		transport = "ether". The default is reserved for local use, so change it only if another program uses it. Restart
		all daemons together after a change.`},
}, {
	Name:    "port",
	Usage:   "UDP `PORT` of frames with transport udp",
	field:   integerField(func(c *Config) *uint16 { return &c.Port }, 1, 65535),
	initial: plane.DefaultPort,
	doc: KeyDoc{Text: `The UDP port of frames. It must be open between all nodes. Open a new port in your firewalls before you
		change this key.`},
}, {
	Name:    "dscp",
	Usage:   "`DSCP` of frames with transport udp",
	field:   integerField(func(c *Config) *uint8 { return &c.DSCP }, 0, 63),
	initial: plane.DefaultDSCP,
	doc: KeyDoc{Text: `The DSCP of UDP frames, by which switches choose their traffic class. The default is CS6, the class for
		network control. Choose a class that priority flow control never pauses, because a pause also delays heartbeats. It
		has no effect on IPoIB or on raw Ethernet frames.`},
}, {
	Name:  "address",
	Usage: "comma-separated `LIST` of local addresses, one for each interface (default: a global address of each)",
	field: field[Config]{set: setAddresses, show: showAddresses},
	doc: KeyDoc{Default: "a global address of each interface, preferably a static one", Text: `The local IP address to use
		on each interface, separated by commas. Set it if the daemon would choose the wrong one of several addresses. The
		daemon then waits for this address instead of following a change. It is specific to one node and does not belong in
		a shared file.`},
}, {
	Name:    "ksoftirqd",
	Usage:   "`MODE` for the priority of the ksoftirqd threads: auto, raise or leave",
	field:   choiceField(func(c *Config) *string { return &c.Ksoftirqd }, KsoftirqdAuto, KsoftirqdRaise, KsoftirqdLeave),
	initial: KsoftirqdAuto,
	doc: KeyDoc{Text: `Whether the daemon raises the kernel's ksoftirqd threads to
		real-time priority 99. Before Linux 6.5, packets may wait for these threads, so a busy real-time job can get a live
		node removed. The mode auto raises them only on such kernels, and skips the CPUs outside cpus that receive no
		packets from a rail. A job at priority 99 can still remove the node. The cost is that heavy network traffic takes
		more CPU time from all jobs.`},
}, {
	Name:  "cpus",
	Usage: "`LIST` of the CPUs on which Rollcall may run, such as 0-1,64 (default: those outside nohz_full and isolcpus)",
	field: field[Config]{set: setCPUs, show: func(c *Config) string { return c.CPUs.String() }},
	doc: KeyDoc{Default: "the CPUs outside `nohz_full` and `isolcpus`, within the daemon's affinity", Limits: "CPUs 0 to 1023", Text: `The
		CPUs on which the daemon, its hooks, the kernel's heartbeat timers, rollcall-vmd and the Slurm service run, as a list
		such as 0-1,64. It does not apply to VMs or to the interrupts of network cards. If a host can use none of the listed
		CPUs, the daemon warns and uses the default.`},
}, {
	Name:    "priority",
	Usage:   "real-time `PRIORITY` of the daemon; 0 leaves its scheduling unchanged",
	field:   integerField(func(c *Config) *int { return &c.Priority }, 0, 99),
	initial: DefaultPriority,
	doc: KeyDoc{Text: `The daemon's real-time (SCHED_RR) priority. A job at this priority or above stops the daemon, and
		with it all view changes, if it occupies all of the daemon's CPUs. A job below it can be interrupted briefly. If the
		kernel refuses the priority, the daemon runs at nice -20 and warns. With 0, the daemon leaves its scheduling
		unchanged.`},
}}

// groupKeys declares the keys of a [[group]] table.
var groupKeys = []key[Group]{{
	Name:  "id",
	field: integerField(func(g *Group) *uint16 { return &g.ID }, 0, GroupsMax-1),
	doc: KeyDoc{Default: Required, Text: `The number of the group, which must be unique. Keep it stable, because the nodes of a
		renumbered group leave and rejoin.`},
}, {
	Name:  "name",
	field: stringField(func(g *Group) *string { return &g.Name }),
	doc: KeyDoc{Default: "none", Limits: "letters, digits, -, . and _", Text: `A unique label, such as the name of the rack.
		Commands show and accept it in place of the id.`},
}, {
	Name:  "nodes",
	field: stringField(func(g *Group) *string { return &g.nodes }),
	doc: KeyDoc{Type: "hostlist", Default: Required, Limits: "1 to 256 nodes, or fewer if `interval` is below 5ms", Text: `The
		nodes of the group. Larger groups put more load on each group's leader, and more groups put more load on the cluster
		leader.`},
}, {
	Name: "transport",
	field: choiceField(func(g *Group) *string { return &g.Transport },
		plane.TransportUDP, plane.TransportEther),
	doc: KeyDoc{Default: "the top-level `transport`", Text: `The transport within this group,
		if it differs from the rest of the cluster.`},
}}

// virtualKeys declares the keys of the [virtual] table.
var virtualKeys = []key[Virtual]{{
	Name:  "hosts",
	field: stringField(func(v *Virtual) *string { return &v.hosts }),
	doc: KeyDoc{Type: "hostlist", Default: Required, Text: `The nodes that run VMs. Each needs QEMU, the bridge and a running
		rollcall-vmd. If you remove a host, keep its rollcall-vmd running until it reports that no VM is left. VMs with a
		local disk there wait until you run rollcall vc disks abandon.`},
}, {
	Name:  "bridge",
	field: stringField(func(v *Virtual) *string { return &v.Bridge }),
	doc: KeyDoc{Default: Required, Text: `The Linux bridge to which each host connects its VMs. All these bridges must be in
		one Ethernet network. With the spanning tree protocol enabled, a VM has no network for about 30 s after it starts.`},
}, {
	Name:  "addresses",
	field: field[Virtual]{set: setPrefix, show: func(v *Virtual) string { return v.Addresses.String() }},
	doc: KeyDoc{Type: "IPv4 network", Default: Required, Limits: "prefix length 8 to 29", Text: `The network of the VMs. A
		new VM gets the next free address, and keeps it if you enlarge the network. If the network no longer contains that address, the
		VM gets a new one when you next stop and start it.`},
}, {
	Name:  "reserved",
	field: field[Virtual]{set: setReserved, show: showReserved},
	doc: KeyDoc{Default: "none", Limits: "at most 1024 entries within `addresses`", Text: `Addresses that no VM gets,
		separated by commas. An entry is an address, a network, or a range such as 10.78.0.1-10.78.0.99. The gateway and the
		hosts in the view are skipped automatically. Reserve all other devices, and hosts that may be down.`},
}, {
	Name:  "gateway",
	field: field[Virtual]{set: setGateway, show: func(v *Virtual) string { return v.Gateway.String() }},
	doc: KeyDoc{Type: "IPv4 address", Default: "none", Limits: "within `addresses`", Text: `The default route of the VMs.
		Without it, they reach only their own network.`},
}, {
	Name:  "nameservers",
	field: field[Virtual]{set: setNameservers, show: showNameservers},
	doc: KeyDoc{Default: "the host's name servers that VMs can reach", Limits: "at most 3 IPv4 addresses", Text: `The name
		servers of the VMs, separated by commas.`},
}, {
	Name:  "cpus",
	field: integerField(func(v *Virtual) *int { return &v.CPUs }, 1, 1<<16),
	doc: KeyDoc{Default: Required, Text: `The number of CPUs that each host offers to all its VMs together. A higher number
		fits more VMs, but leaves less for the host's own work.`},
}, {
	Name:  "memory",
	field: field[Virtual]{set: setMemory, show: func(v *Virtual) string { return strconv.FormatUint(v.Memory, 10) }},
	doc: KeyDoc{Type: "size", Default: Required, Text: `The memory that each host offers to all its VMs together. Leave enough
		for the host and for QEMU, which may use another 0.5 GiB for each VM, or 1.5 GiB without KVM.`},
}, {
	Name:    "images",
	field:   pathField(func(v *Virtual) *string { return &v.Images }),
	initial: "/var/lib/rollcall-images",
	doc: KeyDoc{Text: `The directory of the disk images, kernels and other files that VMs may boot. It
		must have the same contents on every host. Replacing an image affects only new disks.`},
}, {
	Name:    "dir",
	field:   pathField(func(v *Virtual) *string { return &v.Dir }),
	initial: VirtualDir,
	doc: KeyDoc{Limits: "at most 64 bytes", Text: `The directory in which a host keeps the sockets and
		local disks of its VMs. Disks are sparse and can fill it, so a separate file system is best. Only its owner may be able to
		write to it. If you change it, existing VMs stay in the former directory until you move them.`},
}, {
	Name:  "disks",
	field: pathField(func(v *Virtual) *string { return &v.Disks }),
	doc: KeyDoc{Default: "none, so disks are local", Text: `A directory for VM disks on storage that all
		hosts share, such as NFS or CephFS. A VM then keeps its disk when it restarts on another host, and can be
		live-migrated. In exchange, all VMs depend on that storage. It must support file locks across hosts and let root
		change the owner of files.`},
}, {
	Name:    "driver",
	field:   choiceField(func(v *Virtual) *string { return &v.Driver }, DriverQEMU, DriverLibvirt),
	initial: DriverQEMU,
	doc: KeyDoc{Text: `Whether rollcall-vmd runs QEMU directly or through libvirt. With
		libvirt, VMs appear in virsh and libvirt's settings apply to them, but they cannot be live-migrated. A change affects
		only VMs that start afterward.`},
}, {
	Name:  "consoles",
	field: stringField(func(v *Virtual) *string { return &v.Consoles }),
	doc: KeyDoc{Default: "none, so only root", Text: `The name or number of the Unix group whose members may use VM
		consoles. Every node must know the name. A user with console access can boot a VM into a root shell.`},
}, {
	Name:    "port",
	field:   integerField(func(v *Virtual) *int { return &v.Port }, 1, 1<<16-1),
	initial: 7748,
	doc: KeyDoc{Text: `The TCP port on which a host accepts live migrations, at the same addresses as RPCs. It must be open
		between the hosts on all rails.`},
}, {
	Name:  "balance",
	field: durationField(func(v *Virtual) *time.Duration { return &v.Balance }, time.Second, 24*time.Hour),
	doc: KeyDoc{Default: "never", Text: `If this key is set, VMs are live-migrated until they are evenly
		spread, once no host has joined, left or been drained for this long. A shorter time uses a returning host sooner, but
		causes more migrations while hosts are unstable.`},
}, {
	Name:  "grace_period",
	field: field[Virtual]{set: setGrace, show: showGrace},
	doc: KeyDoc{Type: "duration", Default: "the top-level `grace_period`", Limits: "0s to 1h", Text: `How long a host must
		be out of the view before its VMs restart elsewhere. A longer period lets guests outlast longer outages of their host's
		links, but they stay down longer after a real crash. With 0s, a standby host takes over in the view that removes the host.
		VMs with local disks wait without a limit, unless they have wait_for_host.`},
}, {
	Name:  "retain_disks",
	field: field[Virtual]{set: setRetainDisks, show: showRetainDisks},
	doc: KeyDoc{Type: "duration", Default: "`forever`", Limits: "1s to 8760h, or `forever`", Text: `If you set a duration, a host
		deletes a retained disk that long after its VM has run with a newer one or was removed, unless the disk holds data whose loss
		has not been dismissed. A change also applies to disks that are already retained.`},
}, {
	Name:    "shutdown_timeout",
	field:   durationField(func(v *Virtual) *time.Duration { return &v.ShutdownTimeout }, 0, MaxShutdownTimeout),
	initial: DefaultShutdownTimeout,
	doc: KeyDoc{Type: "duration", Limits: "at most 1h", Text: `How long guests get to shut down when their host shuts down,
		when the package is removed, and when a VM with a disk is removed. A guest that ignores the request causes a delay of
		that length. With 0s, guests are powered off, and lose the data that they have not written yet.
		If systemd does not confirm a host's shutdown within 10 s, rollcall-vmd logs a warning and the guests lose power.`},
}}
