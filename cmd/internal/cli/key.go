package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/key"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

func (a *app) keygenCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "keygen FILE",
		Short: "Create the secret key of a new cluster",
		Long: `Generate a random key and write it to a file that only its owner can read. Every node of the
cluster needs the same file. An existing file is never overwritten.`,
		Example:           "  rollcall keygen /etc/rollcall/cluster.key",
		Args:              exactly(1),
		ValidArgsFunction: positional(files),
		RunE: func(_ *cobra.Command, args []string) error {
			if _, err := key.Create(args[0]); err != nil {
				return err
			}
			a.note("wrote %s with mode 0400; copy it to every node of the cluster, and keep it secret", args[0])
			return nil
		},
	}
}

func (a *app) keyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "key",
		Short: "Show or rotate the cluster key",
		Long: `Show which keys the nodes hold, or replace the cluster key without downtime:

 1. Run rollcall key rotate FILE to add the next key to the file. Copy the file to every node,
    and run rollcall key reload there or send SIGHUP to the daemon.
 2. Wait until the next key signs, which happens once every member of a group holds it. On the
    group's leader, rollcall key status shows the members that still lack it.
 3. Run rollcall key retire FILE to remove the old key. Copy the file to every node and reload.
    From then on, a host that has only the old key is rejected.

A step that is run out of order fails and changes nothing.`,
		Example: "  rollcall key status\n  rollcall key rotate /etc/rollcall/cluster.key",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.keyStatusCommand(), a.keyReloadCommand(), a.keyRotateCommand(), a.keyRetireCommand())
	return c
}

func (a *app) keyReloadCommand() *cobra.Command {
	return a.simpleCommand(publish.ReloadKeys, &cobra.Command{
		Use:   "reload",
		Short: "Make this node's daemon reload its key file",
		Long: `Make this node's daemon reload its key file. The daemon accepts new keys immediately, and stops
accepting removed keys after ten seconds. If the file lacks the key that signs the group's frames,
the daemon rejects the file and keeps its current keys.`,
		Example: "  rollcall key reload\n  pdsh -a rollcall key reload",
	}, "reloaded; run rollcall key status on the leader to see which nodes hold which key")
}

func (a *app) keyRotateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rotate FILE",
		Short: "Add the next key to a key file",
		Long: `Generate the next key and add it to the key file. Nodes that load the file accept both keys. This
is the first step of a rotation; rollcall key --help lists all steps.`,
		Example:           "  rollcall key rotate /etc/rollcall/cluster.key",
		Args:              exactly(1),
		ValidArgsFunction: positional(files),
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := key.Rotate(args[0])
			if err != nil {
				return err
			}
			a.note("added key %v after %v; copy %s to every node and run rollcall key reload there", r[1].ID(), r[0].ID(), args[0])
			return nil
		},
	}
}

func (a *app) keyRetireCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "retire FILE",
		Short: "Remove the old key from a key file",
		Long: `Remove the old key from the key file. This is the last step of a rotation. First check with
rollcall key status on the leader of each group that the next key signs. The command fails if this
node's daemon reports that the old key still signs.`,
		Example:           "  rollcall key retire /etc/rollcall/cluster.key",
		Args:              exactly(1),
		ValidArgsFunction: positional(files),
		RunE: func(c *cobra.Command, args []string) error {
			if err := a.checkRetire(c.Context(), args[0]); err != nil {
				return err
			}
			id, err := key.Retire(args[0])
			if err != nil {
				return err
			}
			a.note("removed key %v; copy %s to every node and run rollcall key reload there", id, args[0])
			return nil
		},
	}
}

// checkRetire returns an error if the key that would be removed still signs the frames of this node's group. If this
// host has no daemon, it prints what the operator must check instead.
func (a *app) checkRetire(ctx context.Context, path string) error {
	r, err := key.Load(path)
	if err != nil {
		return err
	}
	ctx, cancel := a.withTimeout(ctx)
	defer cancel()
	g, err := a.client().Group(ctx, "")
	switch {
	case errors.Is(err, publish.ErrUnreachable):
		a.note("no daemon answers on this host; before you copy the file to a node, check with rollcall key status there that key %v no longer signs",
			r[0].ID())
	case err != nil:
		return fmt.Errorf("ask the daemon which key signs: %w", err)
	case len(r) > 1 && g.Committed != 0 && g.Key == r[0].ID().String():
		return fmt.Errorf(
			"retire cluster key %s: %v still signs the frames of this node's group; run rollcall key status on the group's leader to see which nodes lack the next key",
			path, r[0].ID())
	}
	return nil
}

func (a *app) keyStatusCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "status",
		Short: "Show which keys the members hold and which key signs",
		Long: `Show which keys the members of this node's group hold, and which key signs their frames. Only the
group's leader knows the keys of other members, so run the command there. -o nodeset lists the
members that lack the next key.`,
		Example: "  rollcall key status\n  rollcall key status -o nodeset",
		Args:    exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.showOrWatch(c.Context(), watch, a.keyStatus)
		},
	}
	watchFlag(c, &watch, "refresh the output every second")
	return c
}

// keyDocument is the JSON output of `rollcall key status`.
type keyDocument struct {
	Cluster string      `json:"cluster"`
	Group   uint16      `json:"group"`
	Leader  string      `json:"leader"`
	Signs   string      `json:"signs"`          // Signs is the id of the signing key.
	Next    string      `json:"next,omitempty"` // Next is the id of the key that will sign next.
	Keys    []keyHolder `json:"keys"`
	// Awaited is a hostlist of the members that are not known to hold the next key.
	Awaited string `json:"awaited,omitempty"`
}

// keyHolder lists the nodes that hold one key.
type keyHolder struct {
	ID    string `json:"id"`
	Use   string `json:"use"` // Use is signs, next or old.
	Count int    `json:"nnodes"`
	Nodes string `json:"nodes"`
}

// keysOf groups the members by key. The signing key comes first and the next key second.
func keysOf(g *publish.GroupDocument) keyDocument {
	holders := map[string][]string{g.Key: nil, g.NextKey: nil}
	ids := []string{g.Key, g.NextKey}
	var awaited []string
	for _, m := range g.Members {
		for _, id := range m.Keys {
			if _, known := holders[id]; !known {
				ids = append(ids, id)
			}
			holders[id] = append(holders[id], m.Name)
		}
		if g.NextKey != "" && !slices.Contains(m.Keys, g.NextKey) {
			awaited = append(awaited, m.Name)
		}
	}
	d := keyDocument{
		Cluster: g.Cluster, Group: g.Group, Leader: g.Leader, Signs: g.Key, Next: g.NextKey,
		Keys: []keyHolder{}, Awaited: hostlist.Fold(awaited),
	}
	for i, id := range ids {
		if id == "" {
			continue
		}
		use := [...]string{"signs", "next", "old"}[min(i, 2)]
		d.Keys = append(d.Keys, keyHolder{ID: id, Use: use, Count: len(holders[id]), Nodes: hostlist.Fold(holders[id])})
	}
	return d
}

func (a *app) keyStatus(ctx context.Context) error {
	g, err := a.client().Group(ctx, "")
	if err != nil {
		return err
	}
	d := keysOf(g)
	switch a.output {
	case outputJSON:
		return a.json(d)
	case outputNodeset:
		_, err := fmt.Fprintln(a.stdout, d.Awaited)
		return err
	}
	if !a.noHeader {
		fmt.Fprintf(a.stdout, "cluster %s, group %d: %s\n", d.Cluster, d.Group, strings.Join(d.summary(g), "; "))
	}
	var rows [][]string
	for _, k := range d.Keys {
		rows = append(rows, []string{k.ID, k.Use, strconv.Itoa(k.Count), dash(k.Nodes)})
	}
	return a.rows([]string{"KEY", "USE", "NNODES", "NODELIST"}, rows)
}

// summary describes the progress of a rotation and the next step.
func (d *keyDocument) summary(g *publish.GroupDocument) []string {
	if d.Signs == "" {
		return []string{"no key signs here yet; run rollcall status to see what this node is waiting for"}
	}
	text := []string{fmt.Sprintf("key %s signs", dash(d.Signs))}
	old := slices.IndexFunc(d.Keys, func(k keyHolder) bool { return k.Use == "old" })
	switch {
	case g.Role != "leader" && d.Leader == "":
		text = append(text, "only a leader knows the keys of the other members, and this node follows none")
	case g.Role != "leader":
		text = append(text, fmt.Sprintf("only the leader, %s, knows the keys of the other members", d.Leader))
	case d.Next != "":
		text = append(text, fmt.Sprintf("%s will sign once all members hold it, still missing on %s", d.Next, dash(d.Awaited)))
	case old >= 0:
		text = append(text, fmt.Sprintf("retire %s with rollcall key retire FILE", d.Keys[old].ID))
	}
	return text
}
