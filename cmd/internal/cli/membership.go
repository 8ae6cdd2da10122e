package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) leaveCommand() *cobra.Command {
	var untilStart, drain bool
	c := &cobra.Command{
		Use:   "leave",
		Short: "Take this node out of the cluster",
		Long: `Take this node out of the cluster, and return when it is out: it hands over first if it leads,
and says goodbye, so that nobody takes it for dead. The daemon goes on running. The
node stays out, also when its daemon or the host is started again, until join brings it back. Exit
code 4 where it is not out in time, which is 30 seconds without --timeout; it goes on leaving then.

While the host is being switched off or rebooted, --until-start is meant: that is how the service
leaves.

The VMs of this host are restarted elsewhere; those with local disks wait for the grace period.
With --drain they are live-migrated first, and the node stays if one of them cannot be moved.`,
		Example: "  rollcall leave\n  rollcall leave --drain\n  rollcall leave --until-start && systemctl stop rollcalld",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			untilStart = untilStart || switchingOff(c.Context())
			if drain {
				if err := a.drainSelf(c.Context()); err != nil {
					return fmt.Errorf("this node has not left: %w", err)
				}
			} else if !untilStart {
				a.warnOfOwnMachines(c.Context())
			}
			return a.leave(c.Context(), untilStart)
		},
	}
	c.Flags().BoolVar(&drain, "drain", false, "have other hosts take the virtual machines of this one before")
	c.Flags().BoolVar(&untilStart, "until-start", false, "come back when the daemon is started the next time")
	return c
}

// drainSelf has this host hand over its virtual machines. It gets others once it is back.
func (a *app) drainSelf(ctx context.Context) error {
	s, err := a.client().Status(ctx)
	if err != nil {
		return err
	}
	if err := a.drain(ctx, s.Node); err != nil {
		return err
	}
	return a.provide(ctx, publish.VirtualOrder{Kind: "undrain", Names: s.Node}, "leaving")
}

// warnOfOwnMachines says which virtual machines run on this node, which is about to leave.
func (a *app) warnOfOwnMachines(ctx context.Context) {
	ctx, cancel := a.soon(ctx)
	defer cancel()
	if s, err := a.client().Status(ctx); err == nil { // else leaving tells
		a.warnOfMachines(ctx, []string{s.Node})
	}
}

// switchingOff reports whether systemd is about to end this host's boot. A node that leaves then is to come back with
// the next one.
func switchingOff(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // it fails unless all is well
	return strings.TrimSpace(string(state)) == "stopping"
}

const leaveTime = 30 * time.Second

func (a *app) leave(ctx context.Context, untilStart bool) error {
	within := cmp.Or(a.timeout, leaveTime)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	daemon := a.client()
	if untilStart { // the next one brings the node back
		daemon = publish.NewClient(a.socket)
	}
	if err := daemon.Do(ctx, publish.Order{Verb: publish.Leave, UntilStart: untilStart}); err != nil {
		return err
	}
	for _, err := range daemon.Watch(ctx) { // each time that something changed
		if errors.Is(err, publish.ErrTimeout) {
			return fmt.Errorf("leave: %w after %v; it goes on, and rollcall status says what this node waits for", publish.ErrTimeout, within)
		}
		if err != nil {
			return err
		}
		if s, err := daemon.Status(ctx); err == nil && s.Role == "left" {
			return nil
		}
	}
	return nil
}

func (a *app) joinCommand() *cobra.Command {
	return a.orderCommand(publish.Join, &cobra.Command{
		Use:     "join",
		Short:   "Bring this node back after it left",
		Long:    "Bring this node back into the cluster after rollcall leave. A node that was removed comes\nback by itself.",
		Example: "  rollcall join && rollcall wait $(hostname -s) alive -t 10s",
	}, "joining; rollcall status shows when this node is a member")
}

func (a *app) shutdownCommand() *cobra.Command {
	return a.orderCommand(publish.Shutdown, &cobra.Command{
		Use:   "shutdown",
		Short: "End the cluster on every node",
		Long: `End this instance of the cluster in good order, on every node. The founders note that it is
over, and may found the next one without asking anybody. Daemons go on running: rollcall join on
every node, or their restart, begins the next instance.`,
		Example: "  rollcall shutdown",
	}, "shutting the cluster down")
}

func (a *app) foundCommand() *cobra.Command {
	var abandon uint32
	var force bool
	c := &cobra.Command{
		Use:   "found --abandon INSTANCE",
		Short: "Decree that an instance of the cluster is dead, so that the next can be founded",
		Long: `Decree, on a founder that is in no cluster, that an instance is dead: most of its members lost
their state for good, and no quorum will ever answer. The founder then no longer waits for
it; a majority of the founders has to be told. Members that still hold the old instance join the
new one. Where the old one lives on elsewhere, this makes a second cluster: while members say that
they follow a leader in it, the order is refused without --force.`,
		Example: "  rollcall status\n  rollcall found --abandon 4",
	}
	c.Flags().Uint32Var(&abandon, "abandon", 0, "the `instance` that is dead, and all before it")
	c.Flags().BoolVar(&force, "force", false, "though members of it live: they will be torn out of their cluster")
	return a.orderCommandOf(func() (publish.Order, error) {
		if abandon == 0 {
			return publish.Order{}, errors.New("say which instance is dead: --abandon and its number; rollcall status shows it")
		}
		return publish.Order{Verb: publish.Found, Abandon: abandon, Force: force}, nil
	}, c, "ordered; rollcall status shows what this founder still waits for")
}

func (a *app) readmitCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "readmit NODESET",
		Short: "Let nodes come back that were removed too often, or whose links were mended",
		Long: `Let nodes of this node's group come back from quarantine or probation. A node that was removed
as often as the key quarantine says, three times, within ten minutes is kept out, lest the view
change for it again and again; one that was removed once, and whose link lost too many probes, is
tried again after ten seconds, then twenty, and so on. It goes on asking, and is let in as soon
as it is readmitted. Removals that were announced, or shared with other nodes, do not count.`,
		Example:           "  rollcall view -s quarantined,probation\n  rollcall readmit cn007",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerNodes(view.Quarantined, view.Probation)),
		RunE: func(c *cobra.Command, args []string) error {
			nodes, err := some(args[0])
			if err != nil {
				return err
			}
			ctx, cancel := a.soon(c.Context())
			defer cancel()
			if nodes, err = a.meant(ctx, nodes); err != nil {
				return err
			}
			for _, node := range nodes {
				if err := a.client().Do(ctx, publish.Order{Verb: publish.Readmit, Node: node}); err != nil {
					return err
				}
			}
			a.note("readmitted; rollcall wait %s alive shows when they are members", hostlist.Fold(nodes))
			return nil
		},
	}
}

// orderCommand makes the command of a verb that has no argument.
func (a *app) orderCommand(verb publish.Verb, c *cobra.Command, done string) *cobra.Command {
	return a.orderCommandOf(func() (publish.Order, error) { return publish.Order{Verb: verb}, nil }, c, done)
}

// orderCommandOf makes the command of an order that its flags settle.
func (a *app) orderCommandOf(order func() (publish.Order, error), c *cobra.Command, done string) *cobra.Command {
	c.Args = exactly(0)
	c.RunE = func(c *cobra.Command, _ []string) error {
		o, err := order()
		if err != nil {
			return err
		}
		ctx, cancel := a.soon(c.Context())
		defer cancel()
		if err := a.client().Do(ctx, o); err != nil {
			return err
		}
		a.note("%s", done)
		return nil
	}
	return c
}

// lineMax bounds what is read of an answer that was typed.
const lineMax = 256

func (a *app) recoverCommand() *cobra.Command {
	var confirmed string
	c := &cobra.Command{
		Use:   "recover",
		Short: "Decree that the seats which do not answer are dead, so that the cluster goes on without them",
		Long: `Decree that the cluster goes on with the seats that are left, where most are lost for good and no
quorum of them will answer. Where the others live on elsewhere, cut off, both sides may go on
and disagree: make sure that they are down. The name of the cluster has to be typed.`,
		Example: "  rollcall status\n  rollcall recover",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.recover(c.Context(), confirmed)
		},
	}
	c.Flags().StringVar(&confirmed, "confirm", "", "the cluster's `name`, instead of typing it")
	return c
}

func (a *app) recover(ctx context.Context, confirmed string) error {
	ctx, cancel := a.late(ctx) // who types takes time
	defer cancel()
	s, err := a.client().Status(ctx)
	if err != nil {
		return err
	}
	if confirmed == "" {
		a.note("Node %s: %s", s.Node, describeView(s))
		if s.Awaiting != "" {
			a.note("It waits for %s", s.Awaiting)
		}
		fmt.Fprintf(a.stderr, "Seats that do not answer are declared dead. Type the cluster's name to go on: ")
		if confirmed, err = a.line(); err != nil {
			return err
		}
	}
	if confirmed != s.Cluster {
		return fmt.Errorf("%.80q is not the name of this cluster: nothing was done", confirmed)
	}
	if err := a.client().Do(ctx, publish.Order{Verb: publish.Recover}); err != nil {
		return err
	}
	a.note("ordered; rollcall status shows what this node still waits for")
	return nil
}

// line reads what was typed.
func (a *app) line() (string, error) {
	if a.stdin == nil {
		return "", errors.New("nobody to ask: give --confirm and the cluster's name")
	}
	s, err := bufio.NewReader(io.LimitReader(a.stdin, lineMax)).ReadString('\n')
	if err != nil && s == "" {
		return "", fmt.Errorf("nothing was typed: nothing was done (%w)", err)
	}
	return strings.TrimSpace(s), nil
}
