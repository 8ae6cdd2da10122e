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
	"rollcall/cmd/internal/daemon/metric"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/hostlist"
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
		s.Refresh(r.Context())
		answer.ServeHTTP(w, r)
	})
}

// metrics is the Prometheus collector. Every node has a daemon, so the series per daemon must not grow with the
// cluster. Each daemon reports only itself and its view. The nodes of a group are reported by the group's leader, or by
// the root if the group has none.
type metrics struct{ *Source }

// Describe implements prometheus.Collector.
func (m metrics) Describe(to chan<- *prometheus.Desc) {
	for _, one := range metric.All() {
		to <- one.Desc
	}
}

// Collect implements prometheus.Collector.
func (m metrics) Collect(to chan<- prometheus.Metric) {
	root, _ := m.rootLeaders()
	out := metric.Scrape{To: to, IsRoot: root}
	own := m.Config.OwnGroup()
	h := m.Daemon.Health()
	about := &h.Plane
	out.Emit(buildInfo, 1, version.String())
	out.Emit(nodeInfo, 1, m.Config.Node, publish.GroupLabel(own.Name, own.ID), about.Plane, about.Transport)
	out.Emit(virtualGauge, metric.Bool(m.Config.IsVirtualCluster()))
	out.Emit(warnings, float64(len(h.Warnings)))
	announced, now := m.Maintenance.Snapshot(), time.Now()
	for i, r := range m.rails(about.Rails) {
		out.Emit(railInfo, 1, r.Interface, r.Attach)
		if m.GroupStatus().Role != protocol.RoleLeader { // Otherwise one dead rail of a leader would raise an alert for every member.
			r.LostTo = nil
		}
		r.LostTo = slices.DeleteFunc(r.LostTo, func(member string) bool {
			return announced.Covers(member, now) || announced.Covers(m.Config.Node, now) || m.isRailLossAcknowledged(m.Config.Interfaces[i], member)
		})
		out.Emit(railLost, float64(len(r.LostTo)), r.Interface)
	}
	m.view(out)
	m.away(out)
	m.roles(out)
	for _, g := range m.reportedGroups() {
		m.group(out, g)
	}
	m.counters(out, &h)
	m.OnScrape.Call(out)
}

func (m metrics) view(out metric.Scrape) {
	out.Emit(nodes, float64(m.Config.Size()))
	in, l := m.currentView()
	out.Emit(viewValid, metric.Bool(l.valid))
	if in == nil {
		return
	}
	out.Emit(viewInstance, float64(in.Cluster.Instance))
	out.Emit(viewEpoch, float64(in.Cluster.Epoch()))
	out.Emit(viewHash, float64(in.Cluster.Hash()>>hashShift))
	out.Emit(viewMembers, float64(in.Len()))
	out.Emit(generationsGauge, generationsUsed(in.Cluster.Top))
	out.Emit(viewInstalled, float64(in.At.UnixMilli())/1000)
}

// away emits what an alert needs to explain that no view is valid. Every daemon does, because none leads then.
func (m metrics) away(out metric.Scrape) {
	if heads := m.heads(); heads != nil {
		out.Emit(headsInfo, 1, hostlist.Fold(heads))
	}
	if until := m.expectedAwayUntil(); !until.IsZero() {
		out.Emit(awayUntil, float64(until.Unix()))
	} else {
		out.Emit(awayUntil, 0)
	}
}

// hashShift is the shift that reduces a hash to the 53 bits that a float64 holds exactly.
const hashShift = 64 - 53

func (m metrics) roles(out metric.Scrape) {
	host := m.Host()
	if host == nil {
		return
	}
	own := &host.Status.Group
	out.Emit(awaitingGauge, metric.Bool(own.Awaiting != ""))
	out.Emit(twoClusters, metric.Bool(m.TwoClusters() != ""))
	out.Emit(leftGauge, metric.Bool(own.Role == protocol.RoleLeft))
	for p := range rules.Place(rules.Places) {
		if at := host.Status.At(p); p.Votes() && at.Role != "" {
			out.Emit(leader, metric.Bool(at.Role == protocol.RoleLeader), strconv.Itoa(int(p.Level())))
		}
	}
	if !m.leadsGroup() {
		return
	}
	for _, reply := range host.Members {
		if seat := own.Roster.At(reply.Slot); seat != nil && reply.RTTNS > 0 {
			out.Emit(roundTrip, time.Duration(reply.RTTNS).Seconds(), seat.Name)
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
	return host != nil && host.Status.Group.Role == protocol.RoleLeader && host.Status.Group.Roster != nil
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

func (m metrics) group(out metric.Scrape, g *config.Group) {
	name, list := publish.GroupLabel(g.Name, g.ID), m.membersOf(g)
	for state, n := range publish.Count(list) {
		out.Emit(members, float64(n), name, state.String())
	}
	for _, member := range list {
		if member.State != view.Alive {
			out.Emit(memberState, 1, member.Name, member.State.String())
		}
		if member.Off {
			out.Emit(offGauge, 1, name, member.Name, member.State.String())
		}
		if member.Expected != nil || member.Outage != nil {
			out.Emit(expectedDown, 1, name, member.Name, member.State.String())
			out.Emit(expectedUntil, float64(lastEnd(member.Expected, member.Outage).Unix()), member.Name)
		}
	}
}

// lastEnd returns when the last of the announcements ends. It ignores those that are nil.
func lastEnd(announcements ...*publish.Expected) (last time.Time) {
	for _, e := range announcements {
		if e != nil && e.Until.After(last) {
			last = e.Until
		}
	}
	return last
}

func (m metrics) counters(out metric.Scrape, h *Health) {
	for reason, n := range m.Daemon.Frames() {
		if n > 0 && rules.Reason(reason) != rules.ReasonNone {
			out.Emit(frames, float64(n), rules.Reason(reason).String())
		}
	}
	for result, n := range map[string]uint64{"taken": h.Accepted, "refused": h.Refused, "sent": h.Sent, "failed": h.Failed} {
		out.Emit(rpcs, float64(n), result)
	}
	d := &h.Datagrams
	for result, n := range map[string]uint64{"sent": d.Sent, "taken": d.Accepted, "repeated": d.Repeated, "refused": d.Refused} {
		out.Emit(datagrams, float64(n), result)
	}
	out.Emit(datagrams, float64(h.FailedDatagrams), "failed")
	out.Emit(wakes, float64(h.Wakes))
	out.Emit(unreached, float64(len(h.Failing)))
}

var (
	buildInfo = metric.Gauge("build_info", "Always 1. The label holds the daemon's version.", "version")
	nodeInfo  = metric.Gauge("node_info", "Always 1. The labels identify the node, its group, its data plane and its transport.",
		"node", "group", "plane", "transport")
	awaitingGauge = metric.Gauge("awaiting", "1 while this node is waiting for something, otherwise 0. Run rollcall status to see the reason.")
	leftGauge     = metric.Gauge("left", "1 while this node is out of the cluster at an operator's request, otherwise 0.")
	twoClusters   = metric.Gauge("two_clusters",
		"1 while this node runs and hears another running cluster with the same name and key, otherwise 0.")
	virtualGauge = metric.Gauge("virtual",
		"1 if this node is a VM of a virtual cluster, otherwise 0. Only the hosts know whether a VM is supposed to run.")
	warnings  = metric.Gauge("warnings", "Number of warnings that rollcall status shows.")
	unreached = metric.Gauge("unreached_daemons", "Number of daemons to which RPCs from this daemon have failed recently.")
	wakes     = metric.Counter("wakes_total", "Number of times that the daemon's event loop has woken up.")

	nodes         = metric.Gauge("nodes", "Number of nodes in the configuration.")
	viewValid     = metric.Gauge("view_valid", "1 while this node's view is valid, otherwise 0.")
	viewInstance  = metric.Gauge("view_instance", "Cluster instance to which this node's view belongs.")
	viewEpoch     = metric.Gauge("view_epoch", "Epoch (sequence number) of this node's view.")
	viewHash      = metric.Gauge("view_hash", "First 53 bits of the view's hash. All nodes with the same epoch report the same value.")
	viewMembers   = metric.Gauge("view_members", "Number of nodes in the view, across all groups.")
	viewInstalled = metric.Gauge("view_installed_timestamp_seconds", "Unix time at which this node installed its view.")

	headsInfo = metric.Gauge("heads_info", `Always 1. The label lists the head nodes. Only a cluster with seats = "founders" has it.`, "heads")
	awayUntil = metric.Gauge("expected_away_timestamp_seconds",
		"Unix time until which announced work explains that no view is valid, such as a reboot of the only head node. Otherwise 0.")

	generationsGauge = metric.Gauge("generations_used_ratio",
		"Fraction of the instance's generations that is used up. At 1, a group that fails stays out until the cluster is shut down and started again.")

	members = metric.Gauge("members",
		"Number of nodes in a group, by state. Reported by the group's leader, or by the cluster leader if the group has none.", "group", "state")
	leader = metric.Gauge("leader",
		"1 if this node is the leader at a level, otherwise 0. Level 0 is its own group, and level 1 is the group of all group leaders.", "level")
	memberState = metric.Gauge("member_state",
		"1 for each node that is not alive. Reported by the same nodes as rollcall_members.", "node", "state")
	expectedDown = metric.Gauge("expected_down",
		"1 for each node that is expected to be down or has an announced network outage. Reported by the same nodes as rollcall_members.",
		"group", "node", "state")
	expectedUntil = metric.Gauge("expected_down_timestamp_seconds",
		"Unix time at which the announcements of a node in rollcall_expected_down end. With --until-back, it is a century ahead.", "node")
	offGauge = metric.Gauge("off",
		"1 for each node in normally_off that is absent or has left. Reported by the same nodes as rollcall_members.", "group", "node", "state")
	roundTrip = metric.Gauge("heartbeat_rtt_seconds",
		"Round-trip time of a member's last heartbeat reply. Reported by the group's leader.", "node")

	railInfo = metric.Gauge("rail_info",
		"Always 1. The labels identify an interface that Rollcall uses, and its attach mode.", "interface", "attach")
	railLost = metric.Gauge("rail_lost_members",
		"Number of members that are unreachable over this interface but reachable over another. "+
			"Only a group's leader counts them, and it omits announced and acknowledged faults.", "interface")
	frames = metric.Counter("frames_total", "Number of frames, by outcome. Outcomes that have never occurred are omitted.", "reason")
	rpcs   = metric.Counter("calls_total",
		"Number of RPCs between daemons, by result: taken or refused (inbound), and sent or failed (outbound).", "result")
	datagrams = metric.Counter("datagrams_total",
		"Number of datagrams between daemons, by result: sent or taken (epochs), repeated or refused (any kind), "+
			"and failed (the kernel refused to send one on a rail, not counting replies).", "result")
)

// Instruments holds the metrics that must be updated when an event happens.
type Instruments struct {
	events, hooks     *prometheus.CounterVec
	detection, change *prometheus.HistogramVec
	failures          prometheus.Counter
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
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rollcall_failures_total",
			Help: "Number of view changes that this node led to remove nodes that had neither left gracefully nor were announced.",
		}),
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
	for kind := range protocol.EventKinds {
		if kind != 0 {
			m.events.WithLabelValues(kind.String())
		}
	}
	m.events.WithLabelValues(publish.EventDegraded)
	m.events.WithLabelValues(publish.EventCleared)
	return m
}

func (i *Instruments) all() []prometheus.Collector {
	return []prometheus.Collector{i.events, i.hooks, i.detection, i.change, i.failures}
}

// ObserveEvent counts an event. For a view change that this node led, it also records the durations.
func (i *Instruments) ObserveEvent(e *protocol.Event) {
	i.events.WithLabelValues(e.Kind.String()).Inc()
	if e.Kind != protocol.EventInstalled || e.Commit == 0 || e.Verdict == 0 {
		return
	}
	level := strconv.Itoa(int(e.Level))
	i.change.WithLabelValues(level).Observe(e.Commit.Since(e.Verdict).Seconds())
	if e.Missed != 0 {
		i.detection.WithLabelValues(level).Observe(e.Verdict.Since(e.Missed).Seconds())
	}
}

// ObserveFailure counts a view change that this node led because of an unexpected failure.
func (i *Instruments) ObserveFailure() { i.failures.Inc() }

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
