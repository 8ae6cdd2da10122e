package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config/key"
	"rollcall/view"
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
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(command.Files),
		RunE: func(_ *cobra.Command, args []string) error {
			if _, err := key.Create(args[0]); err != nil {
				return err
			}
			a.Note("wrote %s with mode 0400; copy it to every node of the cluster, and keep it secret", args[0])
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
 2. Wait until the next key signs, which happens once every member of a group holds it. On any
    node, rollcall key status shows the nodes of all groups that still lack it.
 3. Run rollcall key retire FILE to remove the old key. Copy the file to every node and reload.
    From then on, a host that has only the old key is rejected.

A step that is run out of order fails and changes nothing.`,
		Example: "  rollcall key status\n  rollcall key rotate /etc/rollcall/cluster.key",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.keyStatusCommand(), a.keyReloadCommand(), a.keyRotateCommand(), a.keyRetireCommand())
	return c
}

func (a *app) keyReloadCommand() *cobra.Command {
	return a.SimpleCommand(publish.ReloadKeys, &cobra.Command{
		Use:   "reload",
		Short: "Make this node's daemon reload its key file",
		Long: `Make this node's daemon reload its key file. The daemon accepts new keys immediately, and stops
accepting removed keys after ten seconds. If the file lacks the key that signs the group's frames,
the daemon rejects the file and keeps its current keys.`,
		Example: "  rollcall key reload\n  pdsh -a rollcall key reload",
	}, "reloaded; run rollcall key status to see which nodes hold which key")
}

func (a *app) keyRotateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rotate FILE",
		Short: "Add the next key to a key file",
		Long: `Generate the next key and add it to the key file. Nodes that load the file accept both keys. This
is the first step of a rotation; rollcall key --help lists all steps.`,
		Example:           "  rollcall key rotate /etc/rollcall/cluster.key",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(command.Files),
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := key.Rotate(args[0])
			if err != nil {
				return err
			}
			a.Note("added key %v after %v; copy %s to every node and run rollcall key reload there", r[1].ID(), r[0].ID(), args[0])
			return nil
		},
	}
}

func (a *app) keyRetireCommand() *cobra.Command {
	force := false
	c := &cobra.Command{
		Use:   "retire FILE",
		Short: "Remove the old key from a key file",
		Long: `Remove the old key from the key file. This is the last step of a rotation. The command asks
the daemons of all groups, and fails if the old key still signs anywhere.

It also fails while a configured node is out of the view or does not answer, unless you give
--force. Such a node needs the new file before it can rejoin. On a host that has neither a daemon
nor a configuration, the command only warns that it cannot ask.`,
		Example:           "  rollcall key retire /etc/rollcall/cluster.key",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(command.Files),
		RunE: func(c *cobra.Command, args []string) error {
			if err := a.checkRetire(c.Context(), args[0], force); err != nil {
				return err
			}
			id, err := key.Retire(args[0])
			if err != nil {
				return err
			}
			a.Note("removed key %v; copy %s to every node and run rollcall key reload there", id, args[0])
			return nil
		},
	}
	c.Flags().BoolVar(&force, "force", false, "retire the key although the keys of some nodes are unknown")
	return c
}

// checkRetire returns an error unless every node is known to sign with the key that would remain.
func (a *app) checkRetire(ctx context.Context, path string, force bool) error {
	r, err := key.Load(path)
	if err != nil || len(r) < 2 { // Retire explains why a single key must stay.
		return err
	}
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	keys, err := a.surveyKeys(ctx)
	if errors.Is(err, publish.ErrUnreachable) {
		if _, noConfig := os.Stat(a.ConfigPath()); force || errors.Is(noConfig, fs.ErrNotExist) {
			a.Note("no daemon answers on this host; before you copy the file, check with rollcall key status on a node that key %v no longer signs",
				r[0].ID())
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("ask the daemons which key signs: %w", err)
	}
	old, next := r[0].ID().String(), r[1].ID().String()
	if signing := keys.nodes(func(s *publish.Setup) bool { return s.Key == old }); len(signing) > 0 {
		return fmt.Errorf("retire cluster key %s: %s still signs the frames of %.300s; run rollcall key status to see which nodes lack the next key",
			path, old, hostlist.Fold(signing))
	}
	if others := keys.nodes(func(s *publish.Setup) bool { return s.Key != next }); len(others) > 0 && !force {
		return fmt.Errorf("retire cluster key %s: %.300s do not sign with %s; check that this is the cluster's current file, or use --force",
			path, hostlist.Fold(others), next)
	}
	if len(keys.silent) > 0 && !force {
		return fmt.Errorf("retire cluster key %s: the members %.300s do not answer, so they may still use %s; "+
			"copy the file to them and restart their daemons", path, hostlist.Fold(keys.silent), old)
	}
	if len(keys.away) > 0 && !force {
		return fmt.Errorf("retire cluster key %s: the keys of %.300s are unknown; "+
			"copy the file to these nodes and reload it, or use --force if they are switched off", path, hostlist.Fold(keys.away))
	}
	return nil
}

// keySurvey is what this node can learn about the keys of all nodes.
type keySurvey struct {
	group  *publish.GroupDocument
	setups []publish.Setup
	silent []string // silent lists the members whose keys are unknown.
	away   []string // away lists the configured nodes that are out of the view.
}

// surveyKeys asks all daemons for their keys. A leader also knows those of its members that do not answer.
func (a *app) surveyKeys(ctx context.Context) (*keySurvey, error) {
	g, err := a.Client().Group(ctx, "")
	if err != nil {
		return nil, err
	}
	status, d, err := a.StatusAndView(ctx, a.Client())
	if err != nil {
		return nil, err
	}
	k, known := &keySurvey{group: g}, map[string]bool{}
	if answers, err := a.Client().Verify(ctx); err == nil { // Otherwise the other nodes count as silent.
		k.setups = answers.Setups
	} else if command.IsThrottled(err) {
		return nil, err
	}
	for _, name := range k.nodes(func(*publish.Setup) bool { return true }) {
		known[name] = true
	}
	for _, m := range g.Members {
		isMember := g.Committed != 0 && (m.State == view.Alive || m.State == view.Stale || m.State == view.Suspect)
		if isMember && len(m.Keys) > 0 && !known[m.Name] {
			known[m.Name] = true
			k.setups = append(k.setups, publish.Setup{Keys: m.Keys, Key: g.Key, NextKey: g.NextKey, Nodes: []string{m.Name}})
		}
	}
	for _, m := range d.Members {
		switch {
		case known[m.Name], status.Virtual && m.State == view.Absent:
		case m.Incarnation != "":
			k.silent = append(k.silent, m.Name)
		default:
			k.away = append(k.away, m.Name)
		}
	}
	return k, nil
}

// nodes returns the nodes whose keys are known and satisfy selects.
func (k *keySurvey) nodes(selects func(*publish.Setup) bool) (names []string) {
	for i := range k.setups {
		if selects(&k.setups[i]) {
			names = append(names, k.setups[i].Nodes...)
		}
	}
	return names
}

func (a *app) keyStatusCommand() *cobra.Command {
	watch := false
	c := &cobra.Command{
		Use:   "status",
		Short: "Show which keys the members hold and which key signs",
		Long: `Ask the daemons of all groups which keys they hold, and which key signs their frames. The next key
is shown as next until it signs in every group. The command also names the nodes whose keys are
unknown. -o nodeset lists the members that are not known to hold the next key.`,
		Example: "  rollcall key status\n  rollcall key status -o nodeset",
		Args:    command.Exactly(0),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ShowOrWatch(c.Context(), watch, a.keyStatus)
		},
	}
	command.WatchFlag(c, &watch, "refresh the output every second")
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
	// Unknown is a hostlist of the configured nodes that are out of the view or did not answer.
	Unknown string `json:"unknown,omitempty"`
}

// keyHolder lists the nodes that hold one key.
type keyHolder struct {
	ID    string `json:"id"`
	Use   string `json:"use"` // Use is signs, next or old.
	Count int    `json:"nnodes"`
	Nodes string `json:"nodes"`
}

// document groups the nodes by key. The signing key comes first and the next key second. While groups sign with
// different keys, the signing key is the older one, which more nodes hold.
func (k *keySurvey) document() keyDocument {
	d := keyDocument{
		Cluster: k.group.Cluster, Group: k.group.Group, Leader: k.group.Leader, Keys: []keyHolder{},
		Unknown: hostlist.Fold(slices.Concat(k.silent, k.away)),
	}
	holders, signing := map[string][]string{}, map[string]bool{}
	for _, s := range k.setups {
		for _, id := range s.Keys {
			holders[id] = append(holders[id], s.Nodes...)
		}
		signing[s.Key], d.Next = true, cmp.Or(d.Next, s.NextKey)
	}
	delete(signing, d.Next)
	for _, id := range slices.SortedFunc(maps.Keys(signing), func(a, b string) int { return len(holders[b]) - len(holders[a]) }) {
		if d.Signs == "" {
			d.Signs = id
		} else {
			d.Next = cmp.Or(d.Next, id)
		}
	}
	if d.Next != "" {
		d.Awaited = hostlist.Fold(append(k.nodes(func(s *publish.Setup) bool { return !slices.Contains(s.Keys, d.Next) }), k.silent...))
	} else if len(holders) > 1 { // The rotation seems complete, but the old key may still sign for the silent members.
		d.Awaited = hostlist.Fold(k.silent)
	}
	for i, id := range append([]string{d.Signs, d.Next}, slices.Sorted(maps.Keys(holders))...) {
		if id != "" && (i < 2 || id != d.Signs && id != d.Next) {
			use := [...]string{"signs", "next", "old"}[min(i, 2)]
			d.Keys = append(d.Keys, keyHolder{ID: id, Use: use, Count: len(holders[id]), Nodes: hostlist.Fold(holders[id])})
		}
	}
	return d
}

func (a *app) keyStatus(ctx context.Context) error {
	keys, err := a.surveyKeys(ctx)
	if err != nil {
		return err
	}
	d := keys.document()
	switch a.Output {
	case command.OutputJSON:
		return a.JSON(d)
	case command.OutputNodeset:
		if d.Signs == "" { // Scripts rely on the exit code 0.
			a.Note("the list is empty because the keys of the members are unknown; run rollcall status to see what this node is waiting for")
		}
		_, err := fmt.Fprintln(a.Stdout, d.Awaited)
		return err
	}
	if !a.NoHeader {
		fmt.Fprintf(a.Stdout, "cluster %s, group %d: %s\n", d.Cluster, d.Group, strings.Join(d.summary(), "; "))
	}
	var rows [][]string
	for _, k := range d.Keys {
		rows = append(rows, []string{k.ID, k.Use, strconv.Itoa(k.Count), command.Dash(k.Nodes)})
	}
	return a.Rows([]string{"KEY", "USE", "NNODES", "NODELIST"}, rows)
}

// summary describes the progress of a rotation and the next step.
func (d *keyDocument) summary() []string {
	if d.Signs == "" {
		return []string{"no key signs here yet; run rollcall status to see what this node is waiting for"}
	}
	text := []string{fmt.Sprintf("key %s signs", command.Dash(d.Signs))}
	old := slices.IndexFunc(d.Keys, func(k keyHolder) bool { return k.Use == "old" })
	switch {
	case d.Next != "" && d.Awaited == "":
		text = append(text, d.Next+" will sign in a moment")
	case d.Next != "":
		text = append(text, fmt.Sprintf("%s will sign once all members hold it, still missing on %s", d.Next, d.Awaited))
	case d.Awaited != "":
		text = append(text, fmt.Sprintf("it will sign everywhere once the members %.300s answer and hold it", d.Awaited))
	case old >= 0 && d.Unknown == "":
		text = append(text, fmt.Sprintf("retire %s with rollcall key retire FILE", d.Keys[old].ID))
	}
	if d.Unknown != "" {
		text = append(text, fmt.Sprintf("the keys of %.300s are unknown", d.Unknown))
	}
	return text
}
