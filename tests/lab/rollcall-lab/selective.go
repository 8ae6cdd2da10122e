package main

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
)

func mtuCommand() *cobra.Command {
	return linkCommand("mtu NODES BYTES", "Silently drop IP packets larger than BYTES on the links of nodes", 68,
		func(l *netlab.Link, bytes uint16) { l.MTU = bytes })
}

func deadPathCommand() *cobra.Command {
	return linkCommand("dead-path NODES PATHS", "Drop one in PATHS flows on the links of nodes, as a dead member of a bond does", 2,
		func(l *netlab.Link, paths uint16) { l.Paths = paths })
}

// linkCommand returns a command that applies a fault with one number to the links of nodes.
func linkCommand(use, short string, least uint64, set func(*netlab.Link, uint16)) *cobra.Command {
	var lab string
	rail := allRails
	c := &cobra.Command{
		Use:   use,
		Short: short,
		Long:  short + ".\nThe fault lasts until you run \"heal\". NODES is a hostlist such as n[03-05].",
		Args:  cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			number, err := strconv.ParseUint(args[1], 10, 16)
			if err != nil || number < least {
				return fmt.Errorf("invalid number %q: must be from %d to 65535", args[1], least)
			}
			change := func(l *netlab.Link) { set(l, uint16(number)) }
			return withNodes(lab, args[:1], func(c *cluster.Cluster, names []string) error {
				if rail == allRails {
					return c.Network().Change(change, names...)
				}
				return c.Network().ChangeRail(rail, change, names...)
			})
		},
	}
	railFlag(c, &rail)
	nameFlag(c.Flags(), &lab, "lab")
	return c
}

func separateCommand() *cobra.Command {
	var lab string
	c := &cobra.Command{
		Use:   "separate NODES NODES",
		Short: "Drop the IP packets between two sets of nodes, which still reach all other nodes",
		Long: "Drop the IP packets between two sets of nodes, until you run \"heal\" for both. Each NODES argument\n" +
			"is one node or a range such as n[05-08]. Both sets still reach all other nodes.",
		Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			return withNodes(lab, args, func(c *cluster.Cluster, _ []string) (err error) {
				var sets [2][]string
				for i := range sets {
					if sets[i], err = hostlist.Expand(args[i]); err != nil {
						return err
					}
				}
				return c.Network().CutBetween(sets[0], sets[1])
			})
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	return c
}
