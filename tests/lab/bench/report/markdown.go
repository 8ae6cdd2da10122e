package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Markdown formats the report as tables, from which docs/benchmarks.md takes its figures.
func (r *Report) Markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured on Linux %s with %d CPUs, in %v.\n", r.Kernel, r.CPUs, r.Took.Round(time.Second))
	for _, t := range []table{
		r.detectionTable(), r.searchTable(), r.falseRemovalTable(), r.bootTable(), r.failoverTable(),
		r.epochTable(), r.costTable(), r.slowdownTable(), r.checkTable(),
	} {
		t.write(&b)
	}
	writeList(&b, "Rejected settings", r.Rejected)
	writeList(&b, "Failed measurements", r.Failures)
	return b.String()
}

// table is a Markdown table with a heading.
type table struct {
	title   string
	columns []string
	rows    [][]string
}

func (t *table) add(cells ...string) { t.rows = append(t.rows, cells) }

func (t *table) write(b *strings.Builder) {
	if len(t.rows) == 0 {
		return
	}
	fmt.Fprintf(b, "\n## %s\n\n| %s |\n|%s\n", t.title, strings.Join(t.columns, " | "), strings.Repeat("---|", len(t.columns)))
	for _, row := range t.rows {
		fmt.Fprintf(b, "| %s |\n", strings.Join(row, " | "))
	}
}

func writeList(b *strings.Builder, title string, items []string) {
	if len(items) > 0 {
		fmt.Fprintf(b, "\n## %s\n\n- %s\n", title, strings.Join(items, "\n- "))
	}
}

// fastestPeer returns the peer with the lowest median detection time, or nil if no peer was measured.
func (r *Report) fastestPeer() (fastest *Comparison) {
	for i := range r.Comparison {
		if c := &r.Comparison[i]; c.Service != Rollcall && (fastest == nil || c.Detection.Median < fastest.Detection.Median) {
			fastest = c
		}
	}
	return fastest
}

func (r *Report) detectionTable() table {
	t := table{
		title:   "Time to remove a crashed node",
		columns: []string{"Service", "Crashes", "Median", "p90", "Worst", "Median relative to the fastest peer"},
	}
	var reference time.Duration
	if peer := r.fastestPeer(); peer != nil {
		reference = peer.Detection.Median
	}
	for _, c := range r.Comparison {
		t.add(slices.Concat([]string{c.String()}, c.Detection.cells(), []string{ratio(c.Detection.Median, reference)})...)
	}
	return t
}

// searchTable shows the range of each service's results over the runs at its fastest stable setting.
func (r *Report) searchTable() table {
	t := table{title: "Fastest setting that was stable in every run", columns: []string{"Service", "Runs", "Settings", "Medians"}}
	var services []string
	found := map[string][]Search{}
	for _, s := range r.Searches {
		if found[s.Service] = append(found[s.Service], s); len(found[s.Service]) == 1 {
			services = append(services, s.Service)
		}
	}
	for _, service := range services {
		runs := found[service]
		slices.SortFunc(runs, func(a, b Search) int { return cmp.Compare(a.Timer, b.Timer) })
		settings := span(runs[0].Setting, runs[len(runs)-1].Setting)
		slices.SortFunc(runs, func(a, b Search) int { return cmp.Compare(a.Detection.Median, b.Detection.Median) })
		t.add(service, strconv.Itoa(len(runs)), settings, span(Duration(runs[0].Detection.Median), Duration(runs[len(runs)-1].Detection.Median)))
	}
	return t
}

// span formats a range, or a single value if both ends are equal.
func span(from, to string) string {
	if from == to {
		return from
	}
	return from + " to " + to
}

func (r *Report) falseRemovalTable() table {
	t := table{title: "False removals under load", columns: []string{"Load"}}
	if len(r.Comparison) == 0 {
		return t
	}
	for _, f := range r.Comparison[0].FalseRemovals {
		t.add(f.Load)
	}
	for _, c := range r.Comparison {
		t.columns = append(t.columns, c.String())
		for i, f := range c.FalseRemovals[:min(len(c.FalseRemovals), len(t.rows))] {
			t.rows[i] = append(t.rows[i], strconv.Itoa(f.Nodes))
		}
	}
	return t
}

func (r *Report) bootTable() table {
	t := table{title: "Time from a host's boot to every node's view", columns: []string{"Setting", "Boots", "Median", "p90", "Worst"}}
	for _, c := range r.Comparison {
		if c.Boot.Count > 0 {
			t.add(append([]string{c.Setting}, c.Boot.cells()...)...)
		}
	}
	return t
}

func (r *Report) failoverTable() table {
	t := table{title: "Time to decide on a crash in a cluster with groups", columns: []string{
		"Crashed node", "Crashes", "Median", "p90", "Worst", "Median relative to a member", "Median until the last survivor",
		"Median from the decision", "Stall during the worst", "Longest stall", "Leadership changes per crash", "False removals",
	}}
	var member Failover
	for _, f := range r.Failover {
		if f.Setting != member.Setting {
			member = f
		}
		if len(f.Crashes) == 0 {
			continue
		}
		worst, fewest, most, removed := f.Crashes[0], f.Crashes[0].Elections, 0, 0
		var stall time.Duration
		for _, c := range f.Crashes {
			if c.Decided > worst.Decided {
				worst = c
			}
			stall, fewest, most, removed = max(stall, c.Stall), min(fewest, c.Elections), max(most, c.Elections), removed+c.FalseRemovals
		}
		name := fmt.Sprintf("%s (%d groups of %d, %s)", capitalize(f.Victim), f.Groups, f.PerGroup, f.Setting)
		t.add(slices.Concat([]string{name}, f.Decided.cells(), []string{
			ratio(f.Decided.Median, member.Decided.Median), Duration(f.Last.Median), Duration(f.Spread.Median),
			Duration(worst.Stall), Duration(stall), span(strconv.Itoa(fewest), strconv.Itoa(most)), strconv.Itoa(removed),
		})...)
	}
	return t
}

func (r *Report) epochTable() table {
	t := table{title: "CPU time for one epoch", columns: []string{"Service", "Nodes in the group", "Epochs", "Leader's median", "Member's median"}}
	for _, e := range r.EpochCosts {
		t.add(e.Name.String(), strconv.Itoa(e.PerGroup), strconv.Itoa(e.Leader.Count), Duration(e.Leader.Median), Duration(e.Member.Median))
	}
	return t
}

func (r *Report) costTable() table {
	t := table{title: "Cost at rest", columns: []string{
		"Service", "Node", "Recorded for", "CPU time per second", "Processes", "Kernel", "Interruptions per second", "Longest interruption",
		"Private memory", "Resident memory",
	}}
	for _, n := range r.Rest {
		node := fmt.Sprintf("%s of %d", capitalize(n.Role), n.Nodes)
		if n.Groups > 1 {
			node += fmt.Sprintf(" in %d groups", n.Groups)
		}
		t.add(n.String(), node+caveat(n.Disturbed), n.Span.String(), Duration(n.Process+n.Kernel), Duration(n.Process), Duration(n.Kernel),
			number(n.Interruptions), Duration(n.Longest), megabytes(n.Private), megabytes(n.Resident))
	}
	return t
}

func (r *Report) slowdownTable() table {
	t := table{title: "Modelled slowdown of a job without a spare CPU", columns: []string{
		"Service", "Nodes", "Steps of 50 ms", "Steps of 1 ms", "Only members", "Only members' processes", "Only members' kernels",
		"Only leaders' processes", "Only leaders' kernels", "Process time in shared windows",
	}}
	for _, s := range r.Slowdown {
		if !r.IsModelConfirmed() {
			cells := slices.Repeat([]string{"-"}, len(t.columns))
			cells[0], cells[1] = s.String(), "Refused, because the model has not passed its checks"
			t.add(cells...)
			continue
		}
		t.add(s.String(), fmt.Sprintf("%d in groups of %d%s", s.Nodes, s.PerGroup, caveat(s.Disturbed)), Percent(s.Long), Percent(s.Short),
			Percent(s.Members), Percent(s.MemberProcess), Percent(s.MemberKernel), Percent(s.LeaderProcess), Percent(s.LeaderKernel),
			Percent(s.Together))
	}
	return t
}

func (r *Report) checkTable() table {
	t := table{
		title:   "Slowdown of a real barrier loop with steps of 1 ms",
		columns: []string{"Services on its CPUs", "Measured", "Modelled", "Cost of an interrupt", "Check"},
	}
	for _, c := range r.Checks {
		services := cmp.Or(strings.Join(c.Services, "; "), "None")
		if !c.HasResult() {
			t.add(services, "-", "-", "-", "did not finish")
			continue
		}
		result := "failed"
		if c.Passed() {
			result = "passed"
		}
		t.add(services, Percent(c.Measured), Percent(c.Modelled), number(c.Interrupt.Seconds()*1e6)+" µs", result)
	}
	return t
}

func caveat(disturbed bool) string {
	if disturbed {
		return " (unreliable: the cluster was not at rest)"
	}
	return ""
}

func megabytes(bytes int64) string { return number(float64(bytes)/(1<<20)) + " MB" }

// Percent formats a fraction as a percentage.
func Percent(fraction float64) string { return number(100*fraction) + "%" }

func (t Times) cells() []string {
	return []string{strconv.Itoa(t.Count), Duration(t.Median), Duration(t.P90), Duration(t.Worst)}
}

// Duration formats a time in milliseconds, with three significant digits but at most two decimals.
func Duration(d time.Duration) string { return number(float64(d)/float64(time.Millisecond)) + " ms" }

// ratio formats value/reference, or "-" if there is no reference.
func ratio(value, reference time.Duration) string {
	if reference <= 0 {
		return "-"
	}
	return strconv.FormatFloat(float64(value)/float64(reference), 'f', 2, 64)
}

func number(v float64) string {
	decimals := 2
	if v >= 100 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	} else if v >= 10 {
		decimals = 1
	}
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(v, 'f', decimals, 64), "0"), ".")
}

func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
