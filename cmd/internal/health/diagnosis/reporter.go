package diagnosis

import (
	"net/http"
	"slices"
	"strings"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/metric"
	"rollcall/cmd/internal/daemon/part"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/view/publish"
)

// Reporter shows the published findings in the API, the status and the metrics. Unlike a Service, it also runs in a
// daemon that is waiting to start.
type Reporter struct {
	State        *snapshot.State
	HasValidView func() bool
}

// NewReporter returns a Reporter for the findings in state.
func NewReporter(state part.State) Reporter {
	return Reporter{State: state.Survey.State, HasValidView: state.HasValidView}
}

// PlugInto adds the route, the status and the metrics for findings to registry.
func (r Reporter) PlugInto(registry *part.Registry) {
	registry.API = append(registry.API, apiserver.Route{Method: http.MethodGet, Path: "/v1/findings", Public: true, Handler: r.serveFindings})
	registry.OnStatus = append(registry.OnStatus, r.addStatus)
	registry.OnScrape = append(registry.OnScrape, r.emitMetrics)
}

func (r Reporter) serveFindings(w http.ResponseWriter, _ *apiserver.Request) {
	apiserver.WriteJSON(w, http.StatusOK, r.Findings())
}

// Findings returns the findings of the whole cluster.
func (r Reporter) Findings() publish.FindingsDocument {
	known := r.State.KnownFindings()
	return publish.FindingsDocument{
		Schema: publish.Schema, Cluster: r.State.Config.Cluster, Findings: known.List, Omitted: known.Omitted,
		Valid: r.HasValidView(), BlockedBy: r.blockedBy(known.List),
	}
}

func (r Reporter) addStatus(d *publish.StatusDocument) {
	known := r.Findings()
	if d.FindingsUnknown = known.Findings == nil || known.BlockedBy != ""; known.BlockedBy != "" {
		d.Warnings = append(d.Warnings, "the findings may be out of date, because they travel through "+known.BlockedBy+
			", which accepts no TCP connections; check that host's firewall")
	}
	d.Findings = r.State.KnownFindings().About(r.State.Config.Node, r.State.Config.OwnGroup().ID)
}

// blockedBy returns this node's leader or the root if one of the findings says that it accepts no TCP connection.
// Otherwise it returns "".
func (r Reporter) blockedBy(findings []publish.Finding) string {
	host, in := r.State.Host(), r.State.Installed()
	if host == nil || in == nil {
		return ""
	}
	leaders := []string{host.Status.Group.Leader}
	if in.Cluster.Top.Level > 0 {
		leaders = append(leaders, in.Cluster.Leader)
	}
	for _, name := range leaders {
		if slices.ContainsFunc(findings, func(f publish.Finding) bool { return f.Code == publish.CodeNoTCP && slices.Contains(f.Nodes, name) }) {
			return name
		}
	}
	return ""
}

var (
	findingsGauge = metric.Gauge("findings", "Number of unacknowledged findings in the cluster. It is missing while the daemon does not know them.")
	findingInfo   = metric.Gauge("finding_info",
		"1 for each unacknowledged finding. The labels give the symptom and the blamed part. Reported by the cluster leader. "+
			"A node whose findings travel through a leader without TCP reports that leader's finding and those that concern itself.",
		findingLabels...)
	findingLoss = metric.Gauge("finding_loss_ratio",
		"Share of probes that were lost, for each finding with packet loss. Reported by the same nodes as rollcall_finding_info.", findingLabels...)
	findingLabels = []string{"code", "scope", "nodes", "groups", "interface", "check"}
)

// emitMetrics reports the number of findings that are not acknowledged. The root also reports each of them. A root
// without TCP reports none, so a node whose list is blocked reports the findings about that cause and about itself.
func (r Reporter) emitMetrics(out metric.Scrape) {
	known := r.State.KnownFindings()
	if known.List == nil {
		return
	}
	blocker := r.blockedBy(known.List)
	known.List = slices.DeleteFunc(slices.Clone(known.List), func(f publish.Finding) bool { return f.Acknowledged != nil })
	out.Emit(findingsGauge, float64(len(known.List)+known.Omitted))
	if !out.IsRoot {
		known.List = slices.DeleteFunc(known.List, func(f publish.Finding) bool {
			return blocker == "" || !f.BlocksReports && !f.Concerns(r.State.Config.Node, r.State.Config.OwnGroup().ID)
		})
	}
	for _, f := range known.List {
		labels := []string{string(f.Code), string(f.Scope), strings.Join(f.Nodes, ","), strings.Join(f.Groups, ","), f.Rail, f.Check}
		out.Emit(findingInfo, 1, labels...)
		if f.Loss > 0 {
			out.Emit(findingLoss, f.Loss, labels...)
		}
	}
}
