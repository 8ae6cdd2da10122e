package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/describe"
	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// health is the exit code of a Nagios or Icinga plugin. Used as an error, it means that the result has already been
// printed.
type health int

// The exit codes of a plugin.
const (
	healthOK health = iota
	healthWarning
	healthCritical
	healthUnknown
)

var healthNames = [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}

func (h health) Error() string { return healthNames[h] }

func (a *app) checkCommand() *cobra.Command {
	var warning, critical limit
	c := &cobra.Command{
		Use:   "check",
		Short: "Check this node and its view, for Nagios and Icinga",
		Long: `Report the health of this node and its view in one line with performance data. The exit code
is that of a Nagios or Icinga plugin: 0 ok, 1 warning, 2 critical, 3 unknown.

The result is critical if the daemon does not answer, if this node has no valid view, or if it
meets another cluster of the same name. It is a warning if the node is degraded or fails a host
check, if it does not receive the findings, if its configuration lacks a group of the view, if it
left at the operator's request, if it is a founder whose disk fails or hangs or whose state_dir is
in memory, if it cannot use the shared storage for VM disks, if its rollcall-vmd hangs or cannot
fence VMs, or if VMs that should run here do not. A pending host check is a warning too, and so is
a cluster that has used three quarters of its generations. Acknowledged findings do not count. A
lack of views is only a warning if announced work explains it, such as a reboot of the head node.

Other nodes affect the result only with --warning or --critical. Give these flags to the check that
runs once for the cluster, and omit them from a check that runs on every node. With either flag, a
stale node or a finding causes a warning. The command then also queries every daemon, and warns
about silent nodes, which can mean a stopped daemon, a firewall or packet loss.`,
		Example: "  rollcall check\n  rollcall check --warning 0 --critical 5%",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if a.Output != command.OutputTable {
				return errors.New("check has only one output format; remove -o")
			}
			return a.printHealth(a.health(c.Context(), warning, critical))
		},
	}
	c.Flags().Var(&warning, "warning", "warn if more than `LIMIT` nodes are missing (a number, or a percentage such as 5%)")
	c.Flags().Var(&critical, "critical", "report critical if more than `LIMIT` nodes are missing")
	a.HandleExit(c, a.exitHealth)
	return c
}

// printHealth prints the plugin's result line.
func (a *app) printHealth(h health, text, data string) error {
	// Both characters are separators in plugin output.
	text = strings.NewReplacer("\n", "; ", "|", "/").Replace(text)
	if data != "" {
		text += " | " + data
	}
	if _, err := fmt.Fprintf(a.Stdout, "ROLLCALL %s: %s\n", healthNames[h], text); err != nil {
		return err
	}
	if h == healthOK {
		return nil
	}
	return h
}

// exitHealth returns the plugin's exit code. An error that prevented the check is reported as unknown.
func (a *app) exitHealth(err error) int {
	var h health
	if err != nil && !errors.As(err, &h) {
		h = healthUnknown
		_ = a.printHealth(h, err.Error(), "")
	}
	return int(h)
}

// checkResult collects the parts of the result line and the worst health among them.
type checkResult struct {
	worst health
	parts []string
}

func (f *checkResult) add(h health, format string, args ...any) {
	f.worst, f.parts = max(f.worst, h), append(f.parts, fmt.Sprintf(format, args...))
}

// health checks the other nodes and then this node.
func (a *app) health(ctx context.Context, warning, critical limit) (h health, text, data string) {
	checksOthers, daemon := warning.given != "" || critical.given != "", a.Client()
	if checksOthers {
		daemon = a.Inquirer()
	}
	s, d, err := a.StatusAndView(ctx, daemon)
	if err != nil {
		return healthCritical, err.Error(), ""
	}
	isAnnounced := announcedFindings(d.Members)
	d.Members = slices.DeleteFunc(d.Members, func(m publish.Member) bool { return m.Off || s.Virtual && m.State == view.Absent })
	var f checkResult
	missing := missingNodes(d)
	if d.Valid && protocol.Role(s.Role) != protocol.RoleLeft {
		f.judgeMissing(missing, len(d.Members), warning, critical)
		othersHealth := healthOK
		if checksOthers {
			othersHealth = healthWarning
			if silent, err := a.silentNodes(ctx, d); err != nil {
				f.add(healthWarning, "cannot query the other daemons: %v", err)
			} else if len(silent) > 0 {
				list := command.TruncateList(hostlist.Fold(silent))
				f.add(healthWarning, "%d of %d nodes silent: %s (%s)", len(silent), len(d.Members), list, silentAdvice)
			}
		}
		if stale := staleNodes(d); len(stale) > 0 {
			f.add(othersHealth, "%d of %d nodes stale: %s", len(stale), len(d.Members), command.TruncateList(hostlist.Fold(stale)))
		}
		f.judgeFindings(d, isAnnounced, s.Node, othersHealth)
		f.judgeChecks(s, d)
	}
	f.judgeNode(s, d.Valid)
	of := strconv.Itoa(len(d.Members))
	data = fmt.Sprintf("missing=%d;%s;%s;0;%s", len(missing), warning.nodes(len(d.Members)), critical.nodes(len(d.Members)), of)
	for _, state := range []view.State{view.Alive, view.Stale, view.Suspect} {
		data += fmt.Sprintf(" %s=%d;;;0;%s", state, d.Counts[state], of)
	}
	if d.Findings != nil {
		open := slices.DeleteFunc(slices.Clone(d.Findings), func(f publish.Finding) bool { return f.Acknowledged != nil })
		data += fmt.Sprintf(" findings=%d;;;0", len(open)+d.FindingsOmitted)
	}
	return f.worst, strings.Join(f.parts, "; "), data
}

func (f *checkResult) judgeMissing(missing []string, all int, warning, critical limit) {
	h := healthOK
	switch {
	case len(missing) == 0:
		return
	case critical.exceeded(len(missing), all):
		h = healthCritical
	case warning.exceeded(len(missing), all):
		h = healthWarning
	}
	f.add(h, "%d of %d nodes missing: %s", len(missing), all, command.TruncateList(hostlist.Fold(missing)))
}

// judgeFindings lists the findings. One that blames the node self is a warning, and any other has the health others.
// Acknowledged findings, and those about nodes with announced maintenance, do not affect the health.
func (f *checkResult) judgeFindings(d *publish.Document, isAnnounced func(*publish.Finding) bool, self string, others health) {
	if len(d.Findings) == 0 {
		return
	}
	h := healthOK
	var texts []string
	for _, finding := range d.Findings {
		at := len(texts)
		switch {
		case finding.Acknowledged != nil, isAnnounced(&finding):
		case finding.Scope == publish.ScopeNode && slices.Contains(finding.Nodes, self):
			h, at = healthWarning, 0 // The end of the list may be truncated.
		default:
			h = max(h, others)
		}
		label := finding.Label()
		if finding.Degrades() && !slices.Contains(finding.Nodes, self) {
			label = "other node degraded"
		}
		texts = slices.Insert(texts, at, label+": "+finding.String())
	}
	f.add(h, "%s", command.TruncateList(strings.Join(texts, ", ")))
}

// announcedFindings returns a function that reports whether announced work explains a finding. One announced node
// suffices for a finding about nodes. A finding about groups or the fabric needs an announcement for each of their
// configured nodes, as in the alert RollcallDegraded.
func announcedFindings(configured []publish.Member) func(*publish.Finding) bool {
	announced, hasAnnounced, hasUnannounced := map[string]bool{}, map[uint16]bool{}, map[uint16]bool{}
	for _, m := range configured {
		if m.Expected != nil || m.Outage != nil {
			announced[m.Name], hasAnnounced[m.Group] = true, true
		} else {
			hasUnannounced[m.Group] = true
		}
	}
	isInService := func(group uint16) bool { return hasUnannounced[group] || !hasAnnounced[group] }
	return func(f *publish.Finding) bool {
		switch {
		case len(f.Nodes) > 0:
			return slices.ContainsFunc(f.Nodes, func(name string) bool { return announced[name] })
		case len(f.GroupIDs) > 0:
			return !slices.ContainsFunc(f.GroupIDs, isInService)
		}
		return len(announced) > 0 && len(hasUnannounced) == 0
	}
}

// judgeChecks warns about the failed checks of this node that no finding lists under its name, and if the findings are
// unknown. A wide finding names no node, and a node that is cut off gets no findings.
func (f *checkResult) judgeChecks(s *publish.StatusDocument, d *publish.Document) {
	i := slices.IndexFunc(d.Members, func(m publish.Member) bool { return m.Name == s.Node })
	if i < 0 || d.Members[i].Expected != nil || d.Members[i].Outage != nil {
		return
	}
	if s.FindingsUnknown && min(time.Since(s.Started), time.Since(d.Members[i].Since)) > describe.FindingsWait {
		f.add(healthWarning, describe.FindingsUnknown)
	}
	for _, r := range s.Checks {
		if r.Result == publish.CheckPending {
			f.add(healthWarning, "host check %s", describe.Check(r, false))
		}
		if r.Fails() && !slices.ContainsFunc(s.Findings, func(g publish.Finding) bool {
			return g.Check == r.Name && (g.Scope == publish.ScopeNode || g.Acknowledged != nil)
		}) {
			f.add(healthWarning, "host check %s", describe.Check(r, false))
		}
	}
}

// generationsWarning is the fraction of the generations from which check warns.
const generationsWarning = 0.75

// judgeNode checks the node on which the command runs.
func (f *checkResult) judgeNode(s *publish.StatusDocument, valid bool) {
	if s.ConfigProblem != "" {
		f.add(healthWarning, "%s", s.ConfigProblem)
	}
	if s.StateDirProblem != "" {
		f.add(healthWarning, "%s", s.StateDirProblem)
	}
	if s.GenerationsUsed >= generationsWarning {
		f.add(healthWarning, "the cluster has used %.0f%% of its generations; run rollcall shutdown and then rollcall join before they run out",
			100*s.GenerationsUsed)
	}
	if s.VMDProblem != "" {
		f.add(healthWarning, "%s", s.VMDProblem)
	}
	if s.StorageProblem != "" {
		f.add(healthWarning, "%s cannot start VMs with disks: %s", s.Node, s.StorageProblem)
	}
	if len(s.VMsLostData) > 0 {
		f.add(healthWarning, "VMs have started without their data: %s; see rollcall vc disks", command.TruncateList(hostlist.Fold(s.VMsLostData)))
	}
	if len(s.VMsForgotten) > 0 {
		f.add(healthWarning, "the cluster has forgotten VMs of this host: %s; run rollcall vc recover",
			command.TruncateList(hostlist.Fold(s.VMsForgotten)))
	}
	if len(s.VMsOffline) > 0 {
		f.add(healthWarning, "VMs have no network: %s", command.TruncateList(strings.Join(s.VMsOffline, "; ")))
	}
	if len(s.Amiss) > 0 {
		f.add(healthWarning, "VMs are not running: %s", command.TruncateList(strings.Join(s.Amiss, "; ")))
	}
	switch {
	case protocol.Role(s.Role) == protocol.RoleLeft:
		f.add(healthWarning, "%s left at the operator's request; run rollcall join to rejoin", s.Node)
	case !valid && !s.ExpectedAwayUntil.IsZero():
		f.add(healthWarning, "%s has no valid view during announced work, which ends by %s", s.Node, s.ExpectedAwayUntil.Format(time.RFC3339))
	case !valid && s.Awaiting == "":
		f.add(healthCritical, "%s has no valid view", s.Node)
	case !valid:
		f.add(healthCritical, "%s has no valid view; waiting: %s", s.Node, s.Awaiting)
	case s.AwaitingCode == string(awaiting.DuplicateCluster):
		f.add(healthCritical, "%s is waiting: %s", s.Node, s.Awaiting)
	case s.AwaitingCode == string(awaiting.Disk):
		f.add(healthWarning, "%s (%s) has a valid view, epoch %d, but is waiting: %s", s.Node, s.Role, s.Epoch, s.Awaiting)
	default:
		f.add(healthOK, "%s (%s) has a valid view, epoch %d", s.Node, s.Role, s.Epoch)
	}
}

// silentAdvice lists the faults that make a daemon miss a query, and the command that distinguishes them.
const silentAdvice = "their daemons are stopped or hung, or the path to them loses packets; run rollcall findings and rollcall ping NODE"

// silentNodes lists the members that are alive but whose daemons do not answer a query, except those that are expected
// to be down. They are not necessarily stale, because a firewall or a lossy path has the same effect.
func (a *app) silentNodes(ctx context.Context, d *publish.Document) (names []string, err error) {
	unchecked := func(m publish.Member) bool { return m.State == view.Alive && m.Expected == nil }
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	answers, err := a.Client().Verify(ctx)
	if err != nil {
		return nil, err
	}
	silent := map[string]bool{}
	for _, name := range answers.Silent {
		silent[name] = true
	}
	for _, m := range d.Members {
		if unchecked(m) && silent[m.Name] {
			names = append(names, m.Name)
		}
	}
	return names, nil
}

// staleNodes lists the members whose daemons are silent, except those that are expected to be down.
func staleNodes(d *publish.Document) (names []string) {
	for _, m := range d.Members {
		if m.State == view.Stale && m.Expected == nil {
			names = append(names, m.Name)
		}
	}
	return names
}

// missingNodes returns the nodes that are out of the view, except those that left gracefully, are expected to be down,
// or are joining.
func missingNodes(d *publish.Document) (names []string) {
	for _, m := range d.Members {
		switch m.State {
		case view.Gone, view.Unknown, view.Absent, view.Quarantined, view.Probation:
			names = append(names, m.Name)
		}
	}
	return names
}

// limit is the number or percentage of nodes that may be missing. The zero value means no limit.
type limit struct {
	given   string
	n       float64
	percent bool
}

// Set implements pflag.Value.
func (l *limit) Set(s string) error {
	digits, percent := strings.CutSuffix(s, "%")
	n, err := strconv.ParseFloat(digits, 64)
	if err != nil || !(n >= 0) || percent && n > 100 || !percent && n != float64(int(n)) {
		return fmt.Errorf("%.80q: give a number of nodes, such as 5, or a percentage, such as 2.5%%", s)
	}
	*l = limit{s, n, percent}
	return nil
}

// String implements pflag.Value.
func (l *limit) String() string { return l.given }

// Type implements pflag.Value.
func (l *limit) Type() string { return "number" }

// of returns the limit as a number of nodes, given the size of the cluster.
func (l *limit) of(all int) int {
	if l.percent {
		return int(l.n * float64(all) / 100)
	}
	return int(l.n)
}

func (l *limit) exceeded(missing, all int) bool { return l.given != "" && missing > l.of(all) }

// nodes formats the limit for the performance data.
func (l *limit) nodes(all int) string {
	if l.given == "" {
		return ""
	}
	return strconv.Itoa(l.of(all))
}
