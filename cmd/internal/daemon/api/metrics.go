package api

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// metricsHandler serves /metrics. Values are computed for each scrape, except for those in Instruments.
func metricsHandler(s *Source) http.Handler {
	registry := prometheus.NewRegistry()
	ours := prometheus.WrapRegistererWith(prometheus.Labels{"cluster": strings.ToValidUTF8(s.Config.Cluster, "?")}, registry)
	ours.MustRegister(metrics{s}, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	ours.MustRegister(s.Instruments.all()...)
	answer := promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, DisableCompression: true})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.Look(r.Context())
		answer.ServeHTTP(w, r)
	})
}

// metrics is the Prometheus collector. Every node has a daemon, so the series per daemon must not grow with the
// cluster. Each daemon reports only itself and its view. The nodes of a group are reported by the group's leader, or by
// the root if the group has none.
type metrics struct{ *Source }

// Describe implements prometheus.Collector.
func (m metrics) Describe(to chan<- *prometheus.Desc) {
	for _, one := range described {
		to <- one.Desc
	}
}

// Collect implements prometheus.Collector.
func (m metrics) Collect(to chan<- prometheus.Metric) {
	out := sink(to)
	own := m.Config.OwnGroup()
	h := m.Daemon.Health()
	about := &h.Plane
	out.emit(buildInfo, 1, version.String())
	out.emit(nodeInfo, 1, m.Config.Node, publish.GroupLabel(own.Name, own.ID), about.Plane, about.Transport)
	out.emit(virtualGauge, boolValue(m.Config.IsVirtualCluster()))
	out.emit(warnings, float64(len(h.Warnings)))
	for i, r := range m.rails(about.Rails) {
		out.emit(railInfo, 1, r.Interface, r.Attach)
		if m.GroupStatus().Role != "leader" { // Otherwise one dead rail of a leader would raise an alert for every member.
			r.LostTo = nil
		}
		r.LostTo = slices.DeleteFunc(r.LostTo, func(member string) bool { return m.isRailLossAcknowledged(m.Config.Interfaces[i], member) })
		out.emit(railLost, float64(len(r.LostTo)), r.Interface)
	}
	m.view(out)
	m.roles(out)
	for _, g := range m.reportedGroups() {
		m.group(out, g)
	}
	m.findings(out)
	m.machines(out)
	m.counters(out, &h)
}

func (m metrics) view(out sink) {
	out.emit(nodes, float64(m.Config.Size()))
	in, l := m.currentView()
	out.emit(viewValid, boolValue(l.valid))
	if in == nil {
		return
	}
	out.emit(viewInstance, float64(in.Cluster.Instance))
	out.emit(viewEpoch, float64(in.Cluster.Epoch()))
	out.emit(viewHash, float64(in.Cluster.Hash()>>hashShift))
	out.emit(viewMembers, float64(in.Len()))
	out.emit(viewInstalled, float64(in.At.UnixMilli())/1000)
}

// hashShift is the shift that reduces a hash to the 53 bits that a float64 holds exactly.
const hashShift = 64 - 53

func (m metrics) roles(out sink) {
	host := m.Host()
	if host == nil {
		return
	}
	own := &host.Status.Group
	out.emit(awaitingGauge, boolValue(own.Awaiting != ""))
	out.emit(twoClusters, boolValue(m.TwoClusters() != ""))
	out.emit(leftGauge, boolValue(own.Role == "left"))
	for p := range control.Place(control.Places) {
		if at := host.Status.At(p); p.Votes() && at.Role != "" {
			out.emit(leader, boolValue(at.Role == "leader"), strconv.Itoa(int(p.Level())))
		}
	}
	if !m.leadsGroup() {
		return
	}
	for _, reply := range host.Members {
		if seat := own.Roster.At(reply.Slot); seat != nil && reply.RTTNS > 0 {
			out.emit(roundTrip, time.Duration(reply.RTTNS).Seconds(), seat.Name)
		}
	}
}

// rootLeaders reports whether this node is the root. If it is, and there are several groups, it also returns their
// leaders.
func (m metrics) rootLeaders() (root bool, leaders map[uint16]string) {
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
	host := m.Host()
	return host != nil && host.Status.Group.Role == "leader" && host.Status.Group.Roster != nil
}

// reportedGroups returns the groups whose nodes this node reports. A leader reports its own group. The root also
// reports the groups without a leader, such as a rack without power.
func (m metrics) reportedGroups() (groups []*config.Group) {
	own, leads := m.Config.OwnGroup(), m.leadsGroup()
	root, leaders := m.rootLeaders()
	for i := range m.Config.Groups {
		g := &m.Config.Groups[i]
		if g.ID == own.ID && leads || root && leaders[g.ID] == "" {
			groups = append(groups, g)
		}
	}
	return groups
}

func (m metrics) group(out sink, g *config.Group) {
	name, list := publish.GroupLabel(g.Name, g.ID), m.membersOf(g)
	for state, n := range publish.Count(list) {
		out.emit(members, float64(n), name, state.String())
	}
	for _, member := range list {
		if member.State != view.Alive {
			out.emit(memberState, 1, member.Name, member.State.String())
		}
		if member.Off {
			out.emit(offGauge, 1, name, member.Name, member.State.String())
		}
		if member.Expected != nil || member.Outage != nil {
			out.emit(expectedDown, 1, name, member.Name, member.State.String())
		}
	}
}

// machines reports the VMs that are assigned to this host. The root also reports the VMs that have no host.
func (m metrics) machines(out sink) {
	root, _ := m.rootLeaders()
	for virtual, counts := range m.CountStates(root) {
		for state, n := range counts {
			out.emit(vmsGauge, float64(n), virtual, string(state))
		}
	}
	for virtual, n := range m.CountWithoutStandby() {
		out.emit(vmsWithoutStandby, float64(n), virtual)
	}
	for virtual, n := range m.CountLostData() {
		out.emit(vmsLostData, float64(n), virtual)
	}
	if problem, known := m.StorageProblem(); known {
		out.emit(vmStorage, boolValue(problem == ""))
	}
	if room := m.Capacity(); room != nil {
		out.emit(vmCPUs, float64(room.CPUsLeft))
		out.emit(vmMemory, float64(room.MemoryLeft))
	}
}

func (m metrics) counters(out sink, h *Health) {
	for reason, n := range m.Daemon.Frames() {
		if n > 0 && control.Reason(reason) != control.ReasonNone {
			out.emit(frames, float64(n), control.Reason(reason).String())
		}
	}
	for reason, n := range m.FrameCounts() {
		out.emit(vmFrames, float64(n), reason)
	}
	for result, n := range map[string]uint64{"taken": h.Accepted, "refused": h.Refused, "sent": h.Sent, "failed": h.Failed} {
		out.emit(rpcs, float64(n), result)
	}
	d := &h.Datagrams
	for result, n := range map[string]uint64{"sent": d.Sent, "taken": d.Accepted, "repeated": d.Repeated, "refused": d.Refused} {
		out.emit(datagrams, float64(n), result)
	}
	out.emit(wakes, float64(h.Wakes))
	out.emit(unreached, float64(len(h.Failing)))
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// metric is the descriptor and the type of a metric.
type metric struct {
	*prometheus.Desc
	kind prometheus.ValueType
}

// described lists all metrics that are computed for each scrape.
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
	buildInfo = gauge("build_info", "Always 1. The label holds the daemon's version.", "version")
	nodeInfo  = gauge("node_info", "Always 1. The labels identify the node, its group, its data plane and its transport.",
		"node", "group", "plane", "transport")
	awaitingGauge = gauge("awaiting", "1 while this node is waiting for something, otherwise 0. Run rollcall status to see the reason.")
	leftGauge     = gauge("left", "1 while this node is out of the cluster at an operator's request, otherwise 0.")
	twoClusters   = gauge("two_clusters", "1 while this node runs and hears another running cluster with the same name and key, otherwise 0.")
	virtualGauge  = gauge("virtual", "1 if this node is a VM of a virtual cluster, otherwise 0. Only the hosts know whether a VM is supposed to run.")
	warnings      = gauge("warnings", "Number of warnings that rollcall status shows.")
	unreached     = gauge("unreached_daemons", "Number of daemons to which RPCs from this daemon have failed recently.")
	wakes         = counter("wakes_total", "Number of times that the daemon's event loop has woken up.")

	nodes         = gauge("nodes", "Number of nodes in the configuration.")
	viewValid     = gauge("view_valid", "1 while this node's view is valid, otherwise 0.")
	viewInstance  = gauge("view_instance", "Cluster instance to which this node's view belongs.")
	viewEpoch     = gauge("view_epoch", "Epoch (sequence number) of this node's view.")
	viewHash      = gauge("view_hash", "First 53 bits of the view's hash. All nodes with the same epoch report the same value.")
	viewMembers   = gauge("view_members", "Number of nodes in the view, across all groups.")
	viewInstalled = gauge("view_installed_timestamp_seconds", "Unix time at which this node installed its view.")

	members = gauge("members",
		"Number of nodes in a group, by state. Reported by the group's leader, or by the cluster leader if the group has none.", "group", "state")
	leader = gauge("leader",
		"1 if this node is the leader at a level, otherwise 0. Level 0 is its own group, and level 1 is the group of all group leaders.", "level")
	memberState  = gauge("member_state", "1 for each node that is not alive. Reported by the same nodes as rollcall_members.", "node", "state")
	expectedDown = gauge("expected_down",
		"1 for each node that is expected to be down or has an announced network outage. Reported by the same nodes as rollcall_members.",
		"group", "node", "state")
	offGauge = gauge("off",
		"1 for each node in normally_off that is absent or has left. Reported by the same nodes as rollcall_members.", "group", "node", "state")
	roundTrip = gauge("heartbeat_rtt_seconds", "Round-trip time of a member's last heartbeat reply. Reported by the group's leader.", "node")

	findingsGauge = gauge("findings", "Number of unacknowledged findings in the cluster. It is missing while the daemon does not know them.")
	findingInfo   = gauge("finding_info",
		"1 for each unacknowledged finding. The labels give the symptom and the blamed part. Reported by the cluster leader. "+
			"A node whose findings travel through a leader without TCP reports that leader's finding and those that concern itself.",
		findingLabels...)
	findingLoss = gauge("finding_loss_ratio",
		"Share of probes that were lost, for each finding with packet loss. Reported by the same nodes as rollcall_finding_info.", findingLabels...)
	findingLabels = []string{"code", "scope", "nodes", "groups", "interface", "check"}

	railInfo = gauge("rail_info",
		"Always 1. The labels identify an interface that Rollcall uses, and its attach mode.", "interface", "attach")
	railLost = gauge("rail_lost_members",
		"Number of members that are unreachable over this interface but reachable over another. "+
			"Only a group's leader counts them, and it omits acknowledged faults.", "interface")
	frames   = counter("frames_total", "Number of frames, by outcome. Outcomes that have never occurred are omitted.", "reason")
	vmFrames = counter("machine_frames_total",
		"Number of frames sent by this host's VMs, by outcome: passed, strange (spoofed), closed or frozen.", "reason")
	vmsGauge = gauge("machines",
		"Number of VMs, by state and virtual cluster. Reported by each VM's assigned host, or by the cluster leader if the VM has none.",
		"virtual", "state")
	vmsWithoutStandby = gauge("machines_alone", "Number of VMs on this host for which no other host has capacity if this host fails.", "virtual")
	vmsLostData       = gauge("machines_lost_data",
		"Number of VMs on this host that have started without their data, until an operator restores, deletes or dismisses the old disk.", "virtual")
	vmStorage = gauge("machine_storage_usable",
		"1 if this host can use its image directory and any shared storage for VM disks, and 0 if either hangs, or if the storage is not the one that the other hosts use or has no working locks.")
	vmCPUs = gauge("machine_cpus_left",
		"Number of CPUs that this host has free for VMs, excluding those reserved for VMs that it would take over.")
	vmMemory = gauge("machine_memory_left_bytes",
		"Memory that this host has free for VMs, excluding memory reserved for VMs that it would take over.")
	rpcs = counter("calls_total",
		"Number of RPCs between daemons, by result: taken or refused (inbound), and sent or failed (outbound).", "result")
	datagrams = counter("datagrams_total",
		"Number of datagrams between daemons, by result: sent or taken (epochs), and repeated or refused (any kind).", "result")
)

// sink receives the samples of one scrape.
type sink chan<- prometheus.Metric

func (s sink) emit(m metric, value float64, labels ...string) {
	for i := range labels { // A daemon that waits for a valid configuration may have invalid names.
		labels[i] = strings.ToValidUTF8(labels[i], "?")
	}
	s <- prometheus.MustNewConstMetric(m.Desc, m.kind, value, labels...)
}

// Instruments holds the metrics that must be updated when an event happens.
type Instruments struct {
	events, hooks     *prometheus.CounterVec
	detection, change *prometheus.HistogramVec
}

// NewInstruments returns Instruments with all counters at zero.
func NewInstruments() *Instruments {
	durations := func(name, help string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rollcall_" + name + "_duration_seconds", Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 2, 13),
		}, []string{"level"})
	}
	m := &Instruments{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_events_total", Help: "Number of events since the daemon started, by kind. Run rollcall events to see them.",
		}, []string{"kind"}),
		hooks: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "rollcall_hooks_total", Help: "Number of hook programs that have run, by result: ok or failed.",
		}, []string{"result"}),
		detection: durations("detection", "Time from a member's first missed round to the decision to remove it, for changes that this node led."),
		change:    durations("view_change", "Time from the decision to change the view until a quorum had voted, for changes that this node led."),
	}
	// Prometheus counts an event only if the series has a sample from before it.
	for _, level := range []string{"0", "1"} {
		m.detection.WithLabelValues(level)
		m.change.WithLabelValues(level)
	}
	m.hooks.WithLabelValues("ok")
	m.hooks.WithLabelValues("failed")
	for kind := range control.EventKinds {
		if kind != 0 {
			m.events.WithLabelValues(kind.String())
		}
	}
	m.events.WithLabelValues(publish.EventDegraded)
	m.events.WithLabelValues(publish.EventCleared)
	return m
}

func (i *Instruments) all() []prometheus.Collector {
	return []prometheus.Collector{i.events, i.hooks, i.detection, i.change}
}

// ObserveEvent counts an event. For a view change that this node led, it also records the durations.
func (i *Instruments) ObserveEvent(e *control.Event) {
	i.events.WithLabelValues(e.Kind.String()).Inc()
	if e.Kind != control.EventInstalled || e.Commit == 0 || e.Verdict == 0 {
		return
	}
	level := strconv.Itoa(int(e.Level))
	i.change.WithLabelValues(level).Observe(e.Commit.Since(e.Verdict).Seconds())
	if e.Missed != 0 {
		i.detection.WithLabelValues(level).Observe(e.Verdict.Since(e.Missed).Seconds())
	}
}

// ObserveFindings counts the events for a change of the findings.
func (i *Instruments) ObserveFindings(change snapshot.FindingsChange) {
	i.events.WithLabelValues(publish.EventDegraded).Add(float64(len(change.Appeared)))
	i.events.WithLabelValues(publish.EventCleared).Add(float64(len(change.Cleared)))
}

// ObserveHook counts one run of a hook program.
func (i *Instruments) ObserveHook(failed bool) {
	result := "ok"
	if failed {
		result = "failed"
	}
	i.hooks.WithLabelValues(result).Inc()
}
