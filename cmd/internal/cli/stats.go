package cli

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
)

func (a *app) statsCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "stats",
		Short: "Show this node's counters",
		Long: `Show the counters of this node and its daemon. Frames are counted by outcome, and these counts
survive a restart of the daemon. Counters that are zero appear only with -o wide.

machine_frames counts the frames that this host's VMs sent, and may be a minute old. Its outcomes
are passed, strange (dropped because of a spoofed source address), closed (dropped because the
host's lease had expired) and frozen (dropped because the VM had just been paused).`,
		Example: "  rollcall stats\n  rollcall stats -o json | jq .frames.bad_tag",
		Args:    command.Exactly(0),
		PreRunE: a.NoNodeset,
		RunE:    func(c *cobra.Command, _ []string) error { return a.ShowOrWatch(c.Context(), watch, a.stats) },
	}
	command.WatchFlag(c, &watch, "refresh the output every second")
	return c
}

func (a *app) stats(ctx context.Context) error {
	s, err := a.Client().Stats(ctx)
	if err != nil {
		return err
	}
	if a.Output == command.OutputJSON {
		return a.JSON(s)
	}
	var rows [][]string
	add := func(name string, n uint64) {
		if n != 0 || a.Output == command.OutputWide {
			rows = append(rows, []string{name, strconv.FormatUint(n, 10)})
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(s.Frames)) {
		add("frames."+reason, s.Frames[reason])
	}
	for _, reason := range slices.Sorted(maps.Keys(s.MachineFrames)) {
		add("machine_frames."+reason, s.MachineFrames[reason])
	}
	add("sent", s.Sent)
	add("messages", s.Letters)
	add("calls_taken", s.Taken)
	add("calls_refused", s.Denied)
	add("calls_failed", s.Failed)
	add("views", s.Views)
	add("wakes", s.Wakes)
	add("steps", s.Steps)
	add("context_switches_voluntary", s.Voluntary)
	add("context_switches_involuntary", s.Involuntary)
	add("cpu_user_us", uint64(s.UserUS))
	add("cpu_system_us", uint64(s.SystemUS))
	return a.Rows([]string{"COUNTER", "VALUE"}, rows)
}
