package cli

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) diffCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "diff FROM TO",
		Short: "Show what changed between two epochs",
		Long: `Show which nodes joined, were removed or restarted between two epochs (view numbers) of the running
cluster. Each node keeps its last 64 views. -o nodeset lists all affected nodes.`,
		Example: "  rollcall diff 40 44",
		Args:    command.Exactly(2),
		RunE: func(c *cobra.Command, args []string) error {
			var epochs [2]uint64
			for i, arg := range args {
				n, err := strconv.ParseUint(arg, 10, 64)
				if err != nil || n == 0 {
					return fmt.Errorf("invalid epoch %q; give a number of at least 1 (rollcall view shows the current epoch)", arg)
				}
				epochs[i] = n
			}
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			d, err := a.Client().Diff(ctx, epochs[0], epochs[1])
			if err != nil {
				return err
			}
			return a.diff(d)
		},
	}
}

func (a *app) diff(d *publish.DiffDocument) error {
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d)
	case command.OutputNodeset:
		all := append(append(append([]string(nil), d.Joined...), d.Removed...), d.Restarted...)
		return a.Nodeset(all)
	}
	var rows [][]string
	for _, change := range []struct {
		what  string
		names []string
	}{{"joined", d.Joined}, {"removed", d.Removed}, {"restarted", d.Restarted}} {
		if len(change.names) > 0 {
			rows = append(rows, []string{change.what, strconv.Itoa(len(change.names)), hostlist.Fold(change.names)})
		}
	}
	if len(rows) == 0 {
		a.Note("epochs %d and %d have the same members", d.From, d.To)
		return nil
	}
	return a.Rows([]string{"CHANGE", "NNODES", "NODELIST"}, rows)
}

func (a *app) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify",
		Short: "Check that all daemons agree on the view and the settings",
		Long: `Ask the daemon of every node in the view which view it holds, and compare the answers. Nodes may
briefly be one epoch apart. The exit code is 1 if two nodes hold different views for the same
epoch, or if no other daemon answers.

The command also names the nodes whose daemons run with other shared settings than most, such as an
old list of groups. That does not change the exit code. For interfaces, it compares their number.

Nodes whose daemon does not answer are listed as silent; their kernels may still answer heartbeats.
The query travels through the group leaders. If a leader's daemon is silent, its group is reached
through members that are top-level voters or whose names resolve.`,
		Example: "  rollcall verify\n  rollcall verify -o json | jq .agree",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			d, err := a.Client().Verify(ctx)
			if err != nil {
				return err
			}
			if err := a.printVerification(d); err != nil {
				return err
			}
			for _, line := range describeSettings(d) {
				a.Note("%s", line)
			}
			if status, v, err := a.StatusAndView(ctx, a.Client()); err == nil && !status.Virtual {
				if away := nodesOutOfView(v); len(away) > 0 {
					a.Note("not asked, because out of the view: %.300s", hostlist.Fold(away))
				}
			}
			if d.Asked > 1 && d.Asked-len(d.Silent) <= 1 {
				return errors.New("no other daemon answered, so nothing was compared")
			}
			if !d.Agree {
				return errors.New("nodes hold different views for the same epoch; this is a bug, so save their logs and report it")
			}
			return nil
		},
	}
}

// nodesOutOfView lists the configured nodes that are not members.
func nodesOutOfView(d *publish.Document) (names []string) {
	for _, m := range d.Members {
		if m.Incarnation == "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// describeSettings returns a line for each value of a shared setting that differs from the most common one, and a line
// for the nodes whose settings are unknown.
func describeSettings(d *publish.VerifyDocument) (lines []string) {
	nodes, compared := map[string]map[string][]string{}, map[string]bool{} // nodes is indexed by key and value.
	for _, s := range d.Setups {
		for key, value := range s.Settings {
			if nodes[key] == nil {
				nodes[key] = map[string][]string{}
			}
			nodes[key][value] = append(nodes[key][value], s.Nodes...)
		}
		for _, name := range s.Nodes {
			compared[name] = true
		}
	}
	for _, key := range slices.Sorted(maps.Keys(nodes)) {
		with := nodes[key]
		values := slices.Sorted(maps.Keys(with))
		common := slices.MaxFunc(values, func(a, b string) int { return len(with[a]) - len(with[b]) })
		for _, value := range values {
			if value != common {
				lines = append(lines, fmt.Sprintf("%s differs on %.300s: %q instead of %q", key, hostlist.Fold(with[value]), value, common))
			}
		}
	}
	unknown := slices.Clone(d.Silent)
	for _, v := range d.Views {
		unknown = append(unknown, v.Nodes...)
	}
	if unknown = slices.DeleteFunc(unknown, func(name string) bool { return compared[name] }); len(unknown) > 0 {
		lines = append(lines, fmt.Sprintf("the settings of %.300s were not compared", hostlist.Fold(unknown)))
	}
	return lines
}

func (a *app) printVerification(d *publish.VerifyDocument) error {
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d)
	case command.OutputNodeset:
		return a.Nodeset(d.Silent)
	}
	var rows [][]string
	for _, v := range d.Views {
		valid := "valid"
		if !v.Valid {
			valid = "not valid"
		}
		rows = append(rows, []string{
			strconv.Itoa(int(v.Instance)), strconv.FormatUint(v.Epoch, 10), v.Hash, valid, strconv.Itoa(len(v.Nodes)), hostlist.Fold(v.Nodes),
		})
	}
	if len(d.Silent) > 0 {
		rows = append(rows, []string{"-", "-", "-", "silent", strconv.Itoa(len(d.Silent)), hostlist.Fold(d.Silent)})
	}
	return a.Rows([]string{"INSTANCE", "EPOCH", "HASH", "LEASE", "NNODES", "NODELIST"}, rows)
}
