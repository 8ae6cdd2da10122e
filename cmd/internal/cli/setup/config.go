package setup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/setup/inventory"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/disk"
	"rollcall/view/hostlist"
)

func (a *app) configCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "config",
		Short:   "Check the configuration or generate its groups",
		Long:    "Check or generate the configuration file that all nodes share. These commands need no daemon.",
		Example: "  rollcall config check\n  rollcall config generate --from hostlist 'cn[001-960]'",
		Args:    command.Exactly(0),
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(a.configCheckCommand(), a.configGenerateCommand())
	return c
}

func (a *app) configCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check the configuration and list its groups",
		Long: `Check a configuration file (default: ` + config.DefaultPath + `) and list its groups. This host
does not need to be a node of the cluster. To also check a node's interfaces and key file, run
rollcalld --check on that node.`,
		Example:           "  rollcall config check\n  rollcall config check new.toml",
		Args:              command.AtMost(1),
		ValidArgsFunction: command.Positional(command.Files),
		PreRunE:           a.NoNodeset,
		RunE: func(c *cobra.Command, args []string) error {
			path := a.ConfigPath()
			if len(args) > 0 {
				path = args[0]
			}
			cfg, err := command.Interruptible(c.Context(), func() (*config.Config, error) { return config.Inventory(path) })
			if err != nil {
				return err
			}
			return a.printInventory(cfg)
		},
	}
}

// checkedGroup is one row of the output of `rollcall config check`.
type checkedGroup struct {
	ID        uint16 `json:"id"`
	Name      string `json:"name,omitempty"`
	Transport string `json:"transport"`
	Count     int    `json:"count"`
	Nodes     string `json:"nodes"` // Nodes is a hostlist.
}

func (a *app) printInventory(c *config.Config) error {
	doc := struct {
		Cluster string `json:"cluster"`
		Count   int    `json:"count"`
		// OneNode lists the keys that make the file specific to one node.
		OneNode  []string       `json:"of_one_node,omitempty"`
		Founders string         `json:"founders"`
		Prefer   string         `json:"prefer,omitempty"`
		Avoid    string         `json:"avoid,omitempty"`
		Groups   []checkedGroup `json:"groups"`
		Seats    string         `json:"seats"`
	}{c.Cluster, 0, c.NodeSpecificKeys(), hostlist.Fold(c.Founders), hostlist.Fold(c.Prefer), hostlist.Fold(c.Avoid), nil, c.Seats}
	rows := make([][]string, len(c.Groups))
	for i := range c.Groups {
		g := &c.Groups[i]
		l := checkedGroup{g.ID, g.Name, c.TransportOf(g), len(g.Nodes), hostlist.Fold(g.Nodes)}
		doc.Groups = append(doc.Groups, l)
		doc.Count += l.Count
		rows[i] = []string{strconv.Itoa(int(l.ID)), command.Dash(l.Name), l.Transport, strconv.Itoa(l.Count), l.Nodes}
	}
	if a.Output == command.OutputJSON {
		return a.JSON(doc)
	}
	groups := "groups"
	if len(doc.Groups) == 1 {
		groups = "group"
	}
	good := "good"
	if keys := c.NodeSpecificKeys(); len(keys) > 0 {
		good = fmt.Sprintf("valid only for %s, because it sets %s (remove that from a file that all nodes share)", c.Node, strings.Join(keys, ", "))
	}
	a.Note("%s: %s: cluster %s, %d nodes in %d %s, founders %s", c.File, good, c.Cluster, doc.Count, len(doc.Groups), groups, doc.Founders)
	if c.Seats == config.SeatsFounders {
		for _, line := range append(describeSurvival(c.Founders, c.Groups), describeCostForVMs(c)...) {
			a.Note("%s: %s", c.File, line)
		}
	} else if cost := foundersWarning(c); cost != "" {
		a.Note("%s: %s", c.File, cost)
	}
	return a.Rows([]string{"ID", "NAME", "TRANSPORT", "NNODES", "NODELIST"}, rows)
}

// foundersWarning returns a warning if the loss of one founder or one group would leave no majority of founders. A
// majority is needed to bootstrap the cluster and to recover from a power failure. The result is empty if there is no
// such risk, or if every node is a founder.
func foundersWarning(c *config.Config) string {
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
		return "the cluster can start or recover from a power failure only while all founders are running; with three founders, one may be missing"
	case len(c.Groups) > 1 && 2*(founders-most) <= founders:
		return fmt.Sprintf("%d of %d founders are in group %d, so the cluster cannot start or recover from a power failure without that group; "+
			"with founders in three groups, any one group may be missing", most, founders, at.ID)
	}
	return ""
}

func (a *app) configGenerateCommand() *cobra.Command {
	var (
		from, topology, keep, to, service string
		size                              int
	)
	c := &cobra.Command{
		Use:   "generate --from slurm-topology FILE | --from hostlist NODESET",
		Short: "Generate the groups of the configuration",
		Long: `Generate the [[group]] tables of the configuration from Slurm's topology or from a hostlist.

With slurm-topology, each leaf switch becomes a group. Large switches are split and small neighbors
are merged. FILE is slurm.conf or its directory. Nodes are listed by their NodeHostname, and those
outside the topology are grouped by name, unless their state is FUTURE. To read only a topology,
give its file, or - for standard input. Slurm's default topology is used unless --topology is set.

With hostlist, the nodes are divided into groups of equal size.

With --service, the named nodes get a group of their own, even if the source does not list them.
Make them the founders, and set seats = "founders". With --keep, a file that has this setting names
the service nodes by itself.

With --keep, the command updates an existing file and preserves its other keys and its comments.
Nodes never change their group and groups keep their ids. A new node joins the group of its switch
or a new group. Changes are reported on standard error. An invalid result is never written.`,
		Example: `  rollcall config generate --from slurm-topology /etc/slurm --size 64
  rollcall config generate --from hostlist 'cn[001-960]' --keep rollcall.toml --write rollcall.toml`,
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(command.Files),
		RunE: func(c *cobra.Command, args []string) error {
			text, err := command.Interruptible(c.Context(), func() (string, error) {
				source, err := a.readSource(c.InOrStdin(), from, args[0], topology)
				if err != nil {
					return "", err
				}
				if service == "" {
					return a.generate(source, size, keep, nil)
				}
				apart, err := inventory.ReadHostlist(service)
				if err != nil {
					return "", fmt.Errorf("--service: %w", err)
				}
				return a.generate(source, size, keep, apart[0].Nodes)
			})
			if err != nil {
				return err
			}
			if to == "" {
				_, err := io.WriteString(a.Stdout, text)
				return err
			}
			if err := disk.Rewrite(to, []byte(text), 0o644); err != nil {
				return fmt.Errorf("write configuration: %w", err)
			}
			return nil
		},
	}
	c.Flags().StringVar(&from, "from", "", "`SOURCE` of the nodes: slurm-topology or hostlist")
	command.CompleteFlag(c, "from", command.OneOf("slurm-topology", "hostlist"))
	groupingFlags(c, &topology, &size)
	c.Flags().StringVar(&service, "service", "", "`NODESET` of the service nodes, which get a group of their own")
	c.Flags().StringVar(&keep, "keep", "", "existing configuration `FILE` whose groups and other keys are kept")
	c.Flags().StringVar(&to, "write", "", "write to `FILE` instead of standard output, keeping its mode, owner and links")
	command.CompleteFlag(c, "keep", command.Files)
	command.CompleteFlag(c, "write", command.Files)
	return c
}

// generate returns the new groups as text. If keep names a file, it returns the whole updated file.
func (a *app) generate(source nodeSource, size int, keep string, service []string) (string, error) {
	if keep == "" {
		return a.generateGroups(source, size, service)
	}
	old, voters, err := config.Groups(keep)
	if err != nil {
		return "", err
	}
	if service == nil {
		service = voters
	}
	racks, err := a.racksOf(source, old)
	if err != nil {
		return "", err
	}
	groups, notes, err := inventory.Extend(old, inventory.SetApart(racks, service), size)
	if err != nil {
		return "", err
	}
	if voters != nil {
		notes = append(notes, describeSurvival(voters, groups)...)
	}
	head, sections, err := config.Sections(keep)
	if err != nil {
		return "", err
	}
	if len(sections) != len(old) {
		return "", fmt.Errorf("%s: write every group as a [[group]] table", keep)
	}
	text, lost, err := inventory.Edit(head, sections, old, groups)
	if err != nil {
		return "", fmt.Errorf("%s: %w", keep, err)
	}
	if err := config.Check("generated", []byte(text)); err != nil {
		return "", fmt.Errorf("the result would not be valid; correct %s first:\n%w", keep, err)
	}
	for _, note := range append(notes, lost...) {
		a.Note("%s", note)
	}
	return text, nil
}

// generateGroups returns the groups of a new cluster as text.
func (a *app) generateGroups(source nodeSource, size int, service []string) (string, error) {
	racks, err := a.racksOf(source, nil)
	if err != nil {
		return "", err
	}
	groups, err := inventory.Plan(inventory.SetApart(racks, service), size)
	if err != nil {
		return "", err
	}
	text := inventory.Format(groups)
	head := fmt.Sprintf("cluster = \"some\"\ninterfaces = [\"some\"]\nfounders = %q\n", groups[0].Nodes[0])
	if err := config.Check("generated", []byte(head+text)); err != nil {
		return "", fmt.Errorf("the generated groups are not valid:\n%w", err)
	}
	if service != nil {
		a.Note("with founders = %q and seats = %q: %s", hostlist.Fold(service), config.SeatsFounders,
			strings.Join(describeSurvival(service, groups), "; "))
	}
	return text, nil
}

// readSource reads the nodes from the source that --from names.
func (a *app) readSource(stdin io.Reader, from, source, topology string) (nodeSource, error) {
	switch from {
	case "hostlist":
		return readHostlistSource(source, topology)
	case "slurm-topology":
		return a.readSlurmSource(stdin, source, topology)
	}
	return nodeSource{}, errors.New("specify the source: --from slurm-topology FILE or --from hostlist NODESET")
}

// groupingFlags adds the flags that control how nodes are divided into groups.
func groupingFlags(c *cobra.Command, topology *string, size *int) {
	c.Flags().StringVar(topology, "topology", "", "`NAME` of the topology to use from a topology.yaml")
	c.Flags().IntVar(size, "size", 64, "maximum `NUMBER` of nodes in a group, 1 to 256")
}
