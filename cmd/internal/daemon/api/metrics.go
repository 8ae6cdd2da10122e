package api

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/version"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// metricsHandler answers /metrics. All of it is made up when it is asked for, but what a decision took.
func metricsHandler(s *Source) http.Handler {
	registry := prometheus.NewRegistry()
	ours := prometheus.WrapRegistererWith(prometheus.Labels{"cluster": strings.ToValidUTF8(s.Config.Cluster, "?")}, registry)
	ours.MustRegister(metrics{s}, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	ours.MustRegister(s.Measured.all()...)
	answer := promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, DisableCompression: true})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.Look(r.Context())
		answer.ServeHTTP(w, r)
	})
}

// metrics tells Prometheus what the daemon knows. A cluster has as many daemons as nodes: each tells of itself and its
// view, and of the nodes of a group its leader alone, or the root where it has none.
type metrics struct{ *Source }

// Describe implements prometheus.Collector.
func (m metrics) Describe(to chan<- *prometheus.Desc) {
	for _, one := range described {
		to <- one.Desc
	}
}

// Collect implements prometheus.Collector.
func (m metrics) Collect(to chan<- prometheus.Metric) {
	out := telling(to)
	own := m.Config.Own()
	h := m.Daemon.Health()
	about := &h.Plane
	out.tell(buildInfo, 1, version.String())
	out.tell(nodeInfo, 1, m.Config.Node, publish.GroupLabel(own.Name, own.ID), about.Plane, about.Transport)
	out.tell(isMachine, number(m.Config.OfMachines()))
	out.tell(warnings, float64(len(h.Warnings)))
	for _, r := range m.rails(about.Rails) {
		out.tell(railInfo, 1, r.Interface, r.Attach)
		out.tell(railLost, float64(len(r.LostTo)), r.Interface)
	}
	m.view(out)
	m.roles(out)
	for _, g := range m.groupsTold() {
		m.group(out, g)
	}
	m.machines(out)
	m.counters(out, &h)
}

func (m metrics) view(out telling) {
	out.tell(nodes, float64(m.Config.Size()))
	in := m.Installed()
	if in == nil {
		out.tell(viewValid, 0)
		return
	}
	valid, _ := m.Lease(in.Cluster)
	out.tell(viewValid, number(valid))
	out.tell(viewInstance, float64(in.Cluster.Instance))
	out.tell(viewEpoch, float64(in.Cluster.Epoch()))
	out.tell(viewHash, float64(in.Cluster.Hash()>>hashCut))
	out.tell(viewMembers, float64(in.Len()))
	out.tell(viewInstalled, float64(in.At.UnixMilli())/1000)
}

// hashCut leaves as many bits of a hash as a number of Prometheus holds.
const hashCut = 64 - 53

func (m metrics) roles(out telling) {
	seen := m.Host()
	if seen == nil {
		return
	}
	own := &seen.Status.Group
	out.tell(awaitingGauge, number(own.Awaiting != ""))
	out.tell(byOrder, number(own.Role == "left"))
	for p := range control.Place(control.Places) {
		if at := seen.Status.At(p); p.Votes() && at.Role != "" {
			out.tell(leader, number(at.Role == "leader"), strconv.Itoa(int(p.Level())))
		}
	}
	if !m.leadsGroup() {
		return
	}
	for _, heard := range seen.Members {
		if seat := own.Roster.At(heard.Slot); seat != nil && heard.RTTNS > 0 {
			out.tell(roundTrip, time.Duration(heard.RTTNS).Seconds(), seat.Name)
		}
	}
}

// lead tells whether this node is the root, who tells what nobody else can, and then also which groups have leaders.
func (m metrics) lead() (root bool, led map[uint16]string) {
	if len(m.Config.Groups) == 1 {
		return m.leadsGroup(), nil
	}
	above, err := m.LocalStructure()
	if err != nil || above.Root != m.Config.Node {
		return false, nil
	}
	return true, above.Leaders
}

func (m metrics) leadsGroup() bool {
	seen := m.Host()
	return seen != nil && seen.Status.Group.Role == "leader" && seen.Status.Group.Roster != nil
}

// groupsTold are those of whose nodes this one tells: its own where it leads that, and where it is the root those
// without a leader, such as a rack that has no power.
func (m metrics) groupsTold() (groups []*config.Group) {
	own, leads := m.Config.Own(), m.leadsGroup()
	root, led := m.lead()
	for i := range m.Config.Groups {
		g := &m.Config.Groups[i]
		if g.ID == own.ID && leads || root && led[g.ID] == "" {
			groups = append(groups, g)
		}
	}
	return groups
}

func (m metrics) group(out telling, g *config.Group) {
	name, list := publish.GroupLabel(g.Name, g.ID), m.membersOf(g)
	for state, n := range publish.Count(list) {
		out.tell(members, float64(n), name, state.String())
	}
	for _, member := range list {
		if member.State != view.Alive {
			out.tell(memberState, 1, member.Name, member.State.String())
		}
		if member.Expected != nil || member.Outage != nil {
			out.tell(expectedDown, 1, name, member.Name, member.State.String())
		}
	}
}

// machines are those of virtual clusters that this host is to run, and where it is the root those that have no host.
func (m metrics) machines(out telling) {
	root, _ := m.lead()
	for virtual, counts := range m.States(root) {
		for state, n := range counts {
			out.tell(virtualMachines, float64(n), virtual, string(state))
		}
	}
	for virtual, n := range m.Alone() {
		out.tell(machinesAlone, float64(n), virtual)
	}
	if room := m.Room(); room != nil {
		out.tell(machineCPUs, float64(room.CPUsLeft))
		out.tell(machineMemory, float64(room.MemoryLeft))
	}
}

func (m metrics) counters(out telling, h *Health) {
	for reason, n := range m.Daemon.Frames() {
		if n > 0 && control.Reason(reason) != control.ReasonNone {
			out.tell(frames, float64(n), control.Reason(reason).String())
		}
	}
	for reason, n := range m.Counted() {
		out.tell(machineFrames, float64(n), reason)
	}
	for result, n := range map[string]uint64{"taken": h.Taken, "refused": h.Refused, "sent": h.Sent, "failed": h.Failed} {
		out.tell(called, float64(n), result)
	}
	out.tell(wakes, float64(h.Wakes))
	out.tell(unreached, float64(len(h.Failing)))
}

func number(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// metric is what one is called, and whether it only grows.
type metric struct {
	*prometheus.Desc
	kind prometheus.ValueType
}

// described are all that are made up when somebody asks.
var described []metric

func gauge(name, help string, labels ...string) metric {
	return describe(prometheus.GaugeValue, name, help, labels)
}

func counter(name, help string, labels ...string) metric {
	return describe(prometheus.CounterValue, name, help, labels)
}

func describe(kind prometheus.ValueType, name, help string, labels []string) metric {
	m := metric{prometheus.NewDesc("rollcall_"+name, help, labels, nil), kind}
	described = append(described, m)
	return m
}

var (
	buildInfo     = gauge("build_info", "The daemon's version.", "version")
	nodeInfo      = gauge("node_info", "The node, its group, and how it serves frames.", "node", "group", "plane", "transport")
	awaitingGauge = gauge("awaiting", "1 while this node waits for something; rollcall status says for what.")
	byOrder       = gauge("left", "1 while this node is out of the cluster by order.")
	isMachine     = gauge("virtual", "1 where this node is a machine of a virtual cluster: its hosts know whether it should run.")
	warnings      = gauge("warnings", "Warnings that rollcall status has.")
	unreached     = gauge("unreached_daemons", "Daemons that this one called in vain of late.")
	wakes         = counter("wakes_total", "Times that the daemon's main thread woke up.")

	nodes         = gauge("nodes", "Nodes that the configuration has.")
	viewValid     = gauge("view_valid", "1 while this node may trust its view.")
	viewInstance  = gauge("view_instance", "Instance of the cluster that the view is of.")
	viewEpoch     = gauge("view_epoch", "Number of the view.")
	viewHash      = gauge("view_hash", "The first 53 bits of the view's hash: the same on all nodes with the same epoch.")
	viewMembers   = gauge("view_members", "Nodes in the view, of all groups.")
	viewInstalled = gauge("view_installed_timestamp_seconds", "When this node installed the view.")

	members      = gauge("members", "Nodes of a group by state, told by its leader, or by the root where it has none.", "group", "state")
	leader       = gauge("leader", "1 where this node leads: at level 0 its group, above that groups of groups.", "level")
	memberState  = gauge("member_state", "1 for each node of a group that is not alive, told as rollcall_members is.", "node", "state")
	expectedDown = gauge("expected_down", "1 for each node that is expected to be down or has an announced network outage. Reported by the same nodes as rollcall_members.", "group", "node", "state")
	roundTrip    = gauge("heartbeat_rtt_seconds", "How long a member's last answer took, told by its group's leader.", "node")

	railInfo        = gauge("rail_info", "An interface that is served, and how.", "interface", "attach")
	railLost        = gauge("rail_lost_members", "Members that this interface does not reach while another one does.", "interface")
	frames          = counter("frames_total", "Frames by what became of them; what never happened is left out.", "reason")
	machineFrames   = counter("machine_frames_total", "Frames that this host's virtual machines sent, by what became of them: passed, strange, closed or frozen.", "reason")
	virtualMachines = gauge("machines", "Virtual machines by state, told by the host that is to run them, or by the root where they have none.", "virtual", "state")
	machinesAlone   = gauge("machines_alone", "Virtual machines of this host that no other one has room for if it fails.", "virtual")
	machineCPUs     = gauge("machine_cpus_left", "Processors that this host has left for virtual machines, beside those for machines that it would take over.")
	machineMemory   = gauge("machine_memory_left_bytes", "Memory that it has left for them, likewise.")
	called          = counter("calls_total", "Calls between daemons: taken and refused here, sent to others and failed.", "result")
)

// telling is where the metrics go.
type telling chan<- prometheus.Metric

func (to telling) tell(m metric, value float64, labels ...string) {
	for i := range labels { // a daemon that waits for a better configuration tells of a wrong one
		labels[i] = strings.ToValidUTF8(labels[i], "?")
	}
	to <- prometheus.MustNewConstMetric(m.Desc, m.kind, value, labels...)
}

// Measured is what has to be noted when it happens.
type Measured struct {
	events, hooks     *prometheus.CounterVec
	detection, change *prometheus.HistogramVec
}

// NewMeasured returns one that has measured nothing.
func NewMeasured() *Measured {
	durations := func(name, help string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rollcall_" + name + "_duration_seconds", Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 2, 13),
		}, []string{"level"})
	}
	m := &Measured{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_events_total", Help: "Events since the daemon started, by kind; rollcall events tells of them.",
		}, []string{"kind"}),
		hooks: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_hooks_total", Help: "Programs run because the view changed, by result: ok or failed.",
		}, []string{"result"}),
		detection: durations("detection", "From the first missed round to the decision to remove, where this node led."),
		change:    durations("view_change", "From the decision to change a view until the votes were complete, where this node led."),
	}
	m.hooks.WithLabelValues("ok")
	m.hooks.WithLabelValues("failed")
	for kind := range control.EventKinds {
		if kind != 0 {
			m.events.WithLabelValues(kind.String())
		}
	}
	return m
}

func (m *Measured) all() []prometheus.Collector {
	return []prometheus.Collector{m.events, m.hooks, m.detection, m.change}
}

// Note counts an event, and what a decision took that this node led.
func (m *Measured) Note(e *control.Event) {
	m.events.WithLabelValues(e.Kind.String()).Inc()
	if e.Kind != control.EventInstalled || e.Commit == 0 || e.Verdict == 0 {
		return
	}
	level := strconv.Itoa(int(e.Level))
	m.change.WithLabelValues(level).Observe(e.Commit.Since(e.Verdict).Seconds())
	if e.Missed != 0 {
		m.detection.WithLabelValues(level).Observe(e.Verdict.Since(e.Missed).Seconds())
	}
}

// Hook counts a program that ran.
func (m *Measured) Hook(failed bool) {
	result := "ok"
	if failed {
		result = "failed"
	}
	m.hooks.WithLabelValues(result).Inc()
}
