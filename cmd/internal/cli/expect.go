package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) expectCommand() *cobra.Command {
	var finding, duration, why string
	c := &cobra.Command{
		Use:        "expect",
		SuggestFor: []string{"drain", "maint", "maintenance", "dismiss", "forget"},
		Short:      "Announce or list planned downtime, network maintenance and known findings",
		Long: `List the announcements that apply now: which nodes are expected to be down or to lose their
network, until when, who announced it, and why.

An announced node that leaves the view is shown as planned instead of gone or left, and its
removal does not count towards quarantine. It is removed and rejoins as quickly as any other node.
If it is still out of the view when the announcement ends, it is shown as gone.

With --finding, acknowledge a known finding by the ID that rollcall findings -o wide shows. Until
the time ends, the finding stays listed, but raises no alert and makes no node degraded. Slurm
neither drains nor resumes a node for it.`,
		Example: `  rollcall expect
  rollcall expect down 'cn[001-004]' --for 2h --reason DIMMs
  rollcall expect outage --all --for 30m --reason switches
  rollcall expect --finding kqzmwtra --for 30d --reason tunnel
  rollcall expect clear cn003`,
		Args: command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			if finding != "" || duration != "" || why != "" {
				return a.acknowledge(c.Context(), finding, duration, why)
			}
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			list, err := a.Client().Expected(ctx)
			if err != nil {
				return err
			}
			return a.printExpected(list)
		},
	}
	c.Flags().StringVar(&finding, "finding", "", "`ID` of the finding to acknowledge")
	c.Flags().StringVar(&duration, "for", "", "`DURATION` of the acknowledgment, starting now, such as 90m, 2h or 3d")
	c.Flags().StringVar(&why, "reason", "", "`TEXT` that explains the acknowledgment to other operators")
	c.AddCommand(a.expectDownCommand(), a.expectOutageCommand(), a.expectClearCommand())
	return c
}

func (a *app) acknowledge(ctx context.Context, finding, duration, why string) error {
	if finding == "" {
		return errors.New("name the finding with --finding ID; rollcall findings -o wide lists the IDs")
	}
	of, err := parseDuration(duration)
	if err == nil {
		_, err = a.expect(ctx, nil, false, publish.Expectation{Finding: finding, For: of, Why: strings.TrimSpace(why)})
	}
	return err
}

func (a *app) expectDownCommand() *cobra.Command {
	var duration, why string
	var force, drain, untilBack bool
	c := &cobra.Command{
		Use:   "down NODESET {--for DURATION | --until-back} --reason TEXT",
		Short: "Announce that nodes will be down",
		Long: `Announce to the whole cluster that these nodes will be down, starting now. A new announcement
replaces an earlier one. If one of the nodes leads, it transfers leadership within about ten
seconds, provided that there is a successor that is not expected to be down.

With --until-back, the announcement has no time limit, and ends for each node when that node has
rebooted and joined. Use it for power saving, or to dismiss a crashed node that may never return.
A node that is out of the view already is back when it joins, even without a reboot. The others
must go down within 15 minutes, because any that is a member after that counts as back. A daemon
that is stopped for less than 12 seconds misses a return if the node also crashes in that time.

The command warns if a group would lose its quorum without the nodes. If the whole cluster would,
it refuses unless you give --force and --for. After a restart of the cluster or of its only head
node, --until-back waits up to 20 seconds for a view that contains these nodes. The command fails
if there is no view, or if the daemon is not running. After a timeout or Ctrl-C, run rollcall
expect to see whether the announcement was made.

The command also lists the VMs on these nodes. With --drain, it live-migrates them before it
returns, and the nodes get no new VMs until you run rollcall vc undrain.`,
		Example: `  rollcall expect down cn007 --for 2h --reason DIMMs --drain
  rollcall expect down 'rack3n[01-64]' --for 3d --reason "power"
  rollcall expect down cloud017 --until-back --reason terminated`,
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.CompleteNodes()),
		RunE: func(c *cobra.Command, args []string) error {
			of, err := parseDowntime(duration, untilBack)
			if err != nil {
				return err
			}
			request := publish.Expectation{For: of, UntilBack: untilBack, Why: strings.TrimSpace(why), Force: force}
			nodes, err := a.expect(c.Context(), args, false, request)
			if err == nil && drain {
				return a.vms.DrainHostsAmong(c.Context(), nodes)
			}
			if err == nil {
				a.vms.WarnAboutVMs(c.Context(), nodes)
			}
			return err
		},
	}
	c.Flags().StringVar(&duration, "for", "", "`DURATION` of the downtime, starting now, such as 90m, 2h or 3d")
	c.Flags().BoolVar(&untilBack, "until-back", false, "end the announcement for each node when it has rebooted and joined")
	c.Flags().StringVar(&why, "reason", "", "`TEXT` that explains the downtime to other operators")
	c.Flags().BoolVar(&force, "force", false, "announce it even if the cluster would lose its quorum without these nodes")
	c.Flags().BoolVar(&drain, "drain", false, "live-migrate the VMs of these nodes to other hosts")
	return c
}

func (a *app) expectOutageCommand() *cobra.Command {
	var duration, why string
	var all bool
	c := &cobra.Command{
		Use:   "outage {NODESET | --all} --for DURATION --reason TEXT",
		Short: "Announce network maintenance for some nodes or for all",
		Long: `Announce that nodes may lose their network, starting now. Until the announcement ends, nothing
irreversible is done to them: rollcall slurm sync does not set them DOWN, their VMs are not started
elsewhere, and their removals do not count towards quarantine.

Views, leases and fences work as usual. If a node is still out of the view when the announcement
ends, its grace period starts then. To end it early, use rollcall expect clear --outage.`,
		Example: `  rollcall expect outage 'rack3n[01-64]' --for 20m --reason firmware
  rollcall expect outage --all --for 1h --reason spines`,
		Args:              command.AtMost(1),
		ValidArgsFunction: command.Positional(a.CompleteNodes()),
		RunE: func(c *cobra.Command, args []string) error {
			of, err := parseDuration(duration)
			if err == nil {
				_, err = a.expect(c.Context(), args, all, publish.Expectation{For: of, Why: strings.TrimSpace(why), Outage: true})
			}
			return err
		},
	}
	c.Flags().StringVar(&duration, "for", "", "`DURATION` of the maintenance, starting now, such as 90m, 2h or 3d")
	c.Flags().StringVar(&why, "reason", "", "`TEXT` that explains the maintenance to other operators")
	c.Flags().BoolVar(&all, "all", false, "announce it for all nodes of the cluster")
	return c
}

func (a *app) expectClearCommand() *cobra.Command {
	var all, outage bool
	var finding string
	c := &cobra.Command{
		Use:   "clear {NODESET | --all | --finding ID} [--outage]",
		Short: "End an announcement early",
		Long: `End the announcement that nodes will be down or, with --outage, the announcement of their network
outage. Nodes that are out of the view are shown as gone or left from now on.`,
		Example:           "  rollcall expect clear cn007\n  rollcall expect clear --all --outage",
		Args:              command.AtMost(1),
		ValidArgsFunction: command.Positional(a.completeExpected),
		RunE: func(c *cobra.Command, args []string) error {
			nodes, err := a.expect(c.Context(), args, all, publish.Expectation{Outage: outage, Finding: finding})
			if err == nil && !outage && finding == "" {
				a.vms.WarnAboutDrainedHosts(c.Context(), nodes)
			}
			return err
		},
	}
	c.Flags().BoolVar(&all, "all", false, "end it for all nodes of the cluster")
	c.Flags().StringVar(&finding, "finding", "", "end the acknowledgment of the finding with this `ID`")
	c.Flags().BoolVar(&outage, "outage", false, "end an announcement made with rollcall expect outage")
	return c
}

// parseDowntime parses the value of --for, which must be empty with --until-back.
func parseDowntime(text string, untilBack bool) (time.Duration, error) {
	switch {
	case !untilBack:
		return parseDuration(text)
	case text != "":
		return 0, errors.New("--for cannot be combined with --until-back; give one of them")
	}
	return 0, nil
}

// parseDuration parses the value of --for, which may also be a whole number of 24-hour days.
func parseDuration(text string) (time.Duration, error) {
	if text == "" {
		return 0, errors.New("specify the duration, for example --for 2h")
	}
	duration, err := time.ParseDuration(text)
	if days, is := strings.CutSuffix(text, "d"); is {
		var n uint64
		n, err = strconv.ParseUint(days, 10, 16)
		duration = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || duration <= 0 {
		return 0, fmt.Errorf("invalid --for %.40q; give a duration such as 90m, 2h or 3d", text)
	}
	return duration, nil
}

// expect sends an announcement about the node set in args, or about all nodes, and returns the names of the nodes.
func (a *app) expect(ctx context.Context, args []string, all bool, o publish.Expectation) (nodes []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(a.Timeout, command.RequestTimeout))
	defer cancel()
	if o.Finding == "" || all || len(args) > 0 {
		if o.Nodes, err = a.announcedNodes(ctx, args, all); err != nil {
			return nil, err
		}
	}
	if err := o.Validate(); err != nil {
		return nil, err
	}
	warnings, err := a.Client().Expect(ctx, o)
	if err == nil {
		a.Note("%s", confirmation(o))
	}
	for _, w := range warnings {
		a.Note("%s", w)
	}
	return o.Nodes, err
}

// confirmation describes an announcement that the daemon has accepted.
func confirmation(o publish.Expectation) string {
	switch {
	case o.UntilBack:
		return fmt.Sprintf("announced the downtime of %.300s until each node is back", hostlist.Fold(o.Nodes))
	case o.Finding != "" && o.For == 0:
		return "ended the acknowledgment of finding " + o.Finding
	case o.Finding != "":
		return fmt.Sprintf("acknowledged finding %s for %v", o.Finding, o.For)
	}
	kind := "downtime"
	if o.Outage {
		kind = "network outage"
	}
	if o.For == 0 {
		return fmt.Sprintf("ended the announced %s of %.300s", kind, hostlist.Fold(o.Nodes))
	}
	return fmt.Sprintf("announced the %s of %.300s for %v", kind, hostlist.Fold(o.Nodes), o.For)
}

// announcedNodes returns the nodes that a command line selects, by a node set or by --all.
func (a *app) announcedNodes(ctx context.Context, args []string, all bool) ([]string, error) {
	if all == (len(args) > 0) {
		return nil, errors.New("select the nodes either with a node set, such as 'cn[001-064]', or with --all")
	}
	if all {
		d, err := a.Client().View(ctx)
		if err != nil {
			return nil, err
		}
		return command.MemberNames(d), nil
	}
	nodes, err := command.ExpandNonEmpty(args[0])
	if err != nil {
		return nil, err
	}
	resolved, err := a.ResolveNames(ctx, nodes)
	if err != nil && a.areAnnounced(ctx, nodes) { // The configuration no longer lists them.
		return nodes, nil
	}
	return resolved, err
}

// areAnnounced reports whether an announcement is known to apply to each of the nodes.
func (a *app) areAnnounced(ctx context.Context, nodes []string) bool {
	isAnnounced := map[string]bool{}
	for _, name := range a.expectedNodes(ctx) {
		isAnnounced[name] = true
	}
	return !slices.ContainsFunc(nodes, func(name string) bool { return !isAnnounced[name] })
}

// expectedNodes returns the nodes that have an announcement, or nil if the daemon does not answer.
func (a *app) expectedNodes(ctx context.Context) (names []string) {
	list, _ := a.Client().Expected(ctx)
	for i := range list {
		names = append(names, list[i].Nodes...)
	}
	return names
}

// describeEnd says when an announcement ends, in one word.
func describeEnd(e *publish.Expected) string {
	if e.UntilBack {
		return "back"
	}
	return publish.When(e.Until)
}

func (a *app) printExpected(list []publish.ExpectedNodes) error {
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(list)
	case command.OutputNodeset:
		var names []string
		for i := range list {
			names = append(names, list[i].Nodes...)
		}
		return a.Nodeset(names)
	}
	var rows [][]string
	for _, e := range list {
		why := e.Why
		if e.Outage {
			why = "network outage: " + why
		} else if e.Finding != "" {
			why = "finding " + e.Finding + ": " + why
		}
		rows = append(rows, []string{describeEnd(&e.Expected), e.By, strconv.Itoa(len(e.Nodes)), command.Dash(hostlist.Fold(e.Nodes)), why})
	}
	return a.Rows([]string{"UNTIL", "BY", "NNODES", "NODELIST", "WHY"}, rows)
}

// completeExpected completes the nodes that have an announcement.
func (a *app) completeExpected(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), command.CompletionTimeout)
	defer cancel()
	return command.CompleteList(typed, a.expectedNodes(ctx)), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}
