package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/inventory"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/disk"
	"rollcall/view/hostlist"
)

func (a *app) configCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "config",
		Short:   "Check the cluster's configuration, or write its groups",
		Long:    "The configuration is one file for the whole cluster; these commands work without a daemon.",
		Example: "  rollcall config check\n  rollcall config generate --from hostlist 'cn[001-960]'",
		Args:    exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.configCheckCommand(), a.configGenerateCommand())
	return c
}

func (a *app) configCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check the configuration for the whole cluster, and list its groups",
		Long: `Check the file, by default ` + config.DefaultPath + `, as every node will read it, and list its
groups. This host need not be a node of the cluster. What only a node can tell (its interface, its
key) is checked there, by rollcalld --check.`,
		Example:           "  rollcall config check\n  rollcall config check new.toml",
		Args:              atMost(1),
		ValidArgsFunction: inTurn(files),
		PreRunE:           a.noNodeset,
		RunE: func(c *cobra.Command, args []string) error {
			path := config.DefaultPath
			if len(args) > 0 {
				path = args[0]
			}
			cfg, err := config.Inventory(path)
			if err != nil {
				return err
			}
			return a.inventory(cfg)
		},
	}
}

// checkedGroup is a line of `rollcall config check`.
type checkedGroup struct {
	ID        uint16 `json:"id"`
	Name      string `json:"name,omitempty"`
	Transport string `json:"transport"`
	Count     int    `json:"count"`
	Nodes     string `json:"nodes"` // hostlist
}

func (a *app) inventory(c *config.Config) error {
	doc := struct {
		Cluster  string         `json:"cluster"`
		Count    int            `json:"count"`
		OneNode  []string       `json:"of_one_node,omitempty"` // keys that make it a file for one node alone
		Founders string         `json:"founders"`
		Prefer   string         `json:"prefer,omitempty"`
		Avoid    string         `json:"avoid,omitempty"`
		Groups   []checkedGroup `json:"groups"`
	}{c.Cluster, 0, c.NodeSpecificKeys(), hostlist.Fold(c.Founders), hostlist.Fold(c.Prefer), hostlist.Fold(c.Avoid), nil}
	rows := make([][]string, len(c.Groups))
	for i := range c.Groups {
		g := &c.Groups[i]
		l := checkedGroup{g.ID, g.Name, c.TransportOf(g), len(g.Nodes), hostlist.Fold(g.Nodes)}
		doc.Groups = append(doc.Groups, l)
		doc.Count += l.Count
		rows[i] = []string{strconv.Itoa(int(l.ID)), dash(l.Name), l.Transport, strconv.Itoa(l.Count), l.Nodes}
	}
	if a.output == outputJSON {
		return a.json(doc)
	}
	groups := "groups"
	if len(doc.Groups) == 1 {
		groups = "group"
	}
	good := "good"
	if keys := c.NodeSpecificKeys(); len(keys) > 0 {
		good = fmt.Sprintf("for %s alone, since it sets %s: leave that out of the file for all nodes. Else good", c.Node, strings.Join(keys, ", "))
	}
	a.note("%s: %s: cluster %s, %d nodes in %d %s, founders %s", c.File, good, c.Cluster, doc.Count, len(doc.Groups), groups, doc.Founders)
	if cost := foundersCost(c); cost != "" {
		a.note("%s: %s", c.File, cost)
	}
	return a.rows([]string{"ID", "NAME", "TRANSPORT", "NNODES", "NODELIST"}, rows)
}

// foundersCost says what it costs to have these founders, of which a majority has to be there when the cluster
// begins, or comes back from a power cut; empty: any of them may be lost, and any group.
func foundersCost(c *config.Config) string {
	founders, nodes, most := len(c.Founders), 0, 0
	at := &c.Groups[0]
	for i := range c.Groups {
		g, in := &c.Groups[i], 0
		for _, name := range c.Founders {
			if slices.Contains(g.Nodes, name) {
				in++
			}
		}
		if nodes += len(g.Nodes); in > most {
			most, at = in, g
		}
	}
	switch {
	case nodes <= founders:
		return ""
	case founders < 3:
		return "the cluster can only begin, and come back from a power cut, while all its founders run; with three, one may be missing"
	case len(c.Groups) > 1 && 2*(founders-most) <= founders:
		return fmt.Sprintf("%d of %d founders are in group %d: the cluster can not begin, or come back from a power cut, without that group; "+
			"with founders in three groups, any one may be missing", most, founders, at.ID)
	}
	return ""
}

func (a *app) configGenerateCommand() *cobra.Command {
	var (
		from, topology, keep, to string
		size                     int
	)
	c := &cobra.Command{
		Use:   "generate --from slurm-topology FILE | --from hostlist NODESET",
		Short: "Write the groups of the configuration",
		Long: `Write the [[group]] tables of the configuration: one for each leaf switch of Slurm's
topology.yaml or topology.conf, where large ones are split and small neighbours merged; or a
hostlist cut in parts of equal size. FILE may be - for standard input, or the folder of slurm.conf,
of which the file is read that Slurm reads. Of several topologies in a topology.yaml it is the
cluster's, or the one of --topology.

With --keep the file's other keys come first and its groups stay as they are, with their comments:
nodes never change their group, groups keep their numbers, new nodes join the group of their switch
or make groups of their own. What changes is told on standard error. Nothing is written when the
result would not be valid.`,
		Example: `  rollcall config generate --from slurm-topology /etc/slurm --size 64
  rollcall config generate --from hostlist 'cn[001-960]' --keep rollcall.toml --write rollcall.toml`,
		Args:              exactly(1),
		ValidArgsFunction: inTurn(files),
		RunE: func(c *cobra.Command, args []string) error {
			racks, err := a.readRacks(c.InOrStdin(), from, args[0], topology)
			if err != nil {
				return err
			}
			text, err := a.generate(racks, size, keep)
			if err != nil {
				return err
			}
			if to == "" {
				_, err := io.WriteString(a.stdout, text)
				return err
			}
			if err := disk.Rewrite(to, []byte(text), 0o644); err != nil {
				return fmt.Errorf("write configuration: %w", err)
			}
			return nil
		},
	}
	c.Flags().StringVar(&from, "from", "", "`source`: slurm-topology or hostlist")
	completes(c, "from", oneOf("slurm-topology", "hostlist"))
	c.Flags().StringVar(&topology, "topology", "", "`name` of the topology to take from a topology.yaml")
	c.Flags().IntVar(&size, "size", 64, "most nodes of a group, 1 to 256")
	c.Flags().StringVar(&keep, "keep", "", "`file` whose groups and other keys stay")
	c.Flags().StringVar(&to, "write", "", "`file` to write to, instead of standard output; its mode, owner and links stay")
	completes(c, "keep", files)
	completes(c, "write", files)
	return c
}

// generate gives the new text, of the whole file where there is one to keep.
func (a *app) generate(racks []inventory.Rack, size int, keep string) (string, error) {
	if keep == "" {
		groups, err := inventory.Plan(racks, size)
		if err != nil {
			return "", err
		}
		text := inventory.Format(groups)
		head := fmt.Sprintf("cluster = \"some\"\ninterfaces = [\"some\"]\nfounders = %q\n", groups[0].Nodes[0])
		if err := config.Check("generated", []byte(head+text)); err != nil {
			return "", fmt.Errorf("what would be written is not valid:\n%w", err)
		}
		return text, nil
	}
	old, err := config.Groups(keep)
	if err != nil {
		return "", err
	}
	groups, notes, err := inventory.Extend(old, racks, size)
	if err != nil {
		return "", err
	}
	head, sections, err := config.Sections(keep)
	if err != nil {
		return "", err
	}
	if len(sections) != len(old) {
		return "", fmt.Errorf("%s: some group is not written as [[group]]; write all that way", keep)
	}
	text, lost, err := inventory.Edit(head, sections, old, groups)
	if err != nil {
		return "", fmt.Errorf("%s: %w", keep, err)
	}
	if err := config.Check("generated", []byte(text)); err != nil {
		return "", fmt.Errorf("what would be written is not valid; change %s first:\n%w", keep, err)
	}
	for _, note := range append(notes, lost...) {
		a.note("%s", note)
	}
	return text, nil
}

// readRacks reads what groups are made of: a hostlist, or a topology of Slurm.
func (a *app) readRacks(in io.Reader, from, what, topology string) ([]inventory.Rack, error) {
	switch {
	case from == "hostlist" && topology == "":
		return inventory.ReadHostlist(what)
	case from == "hostlist":
		return nil, errors.New("a hostlist has no topologies: leave out --topology")
	case from != "slurm-topology":
		return nil, errors.New("say what to read: --from slurm-topology FILE, or --from hostlist NODESET")
	}
	if what != "-" {
		f, err := a.openTopology(what)
		if err != nil {
			return nil, fmt.Errorf("read topology: %w", err)
		}
		defer f.Close()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, inventory.TopologyMax+1))
	if err != nil {
		return nil, fmt.Errorf("read topology: %w", err)
	}
	return inventory.ReadSlurm(string(text), topology)
}

// openTopology opens a file, or of a folder the one that Slurm reads: where there are both, the topology.yaml.
func (a *app) openTopology(path string) (*os.File, error) {
	const preferred, other = "topology.yaml", "topology.conf"
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		f, err := os.Open(filepath.Join(path, preferred))
		if errors.Is(err, fs.ErrNotExist) {
			return os.Open(filepath.Join(path, other))
		}
		return f, err
	}
	if filepath.Base(path) == other {
		beside := filepath.Join(filepath.Dir(path), preferred)
		if _, err := os.Stat(beside); err == nil {
			a.note("%s is read as you say, but Slurm ignores it: it reads %s", path, beside)
		}
	}
	return os.Open(path)
}
