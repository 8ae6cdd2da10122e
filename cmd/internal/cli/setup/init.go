package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/setup/inventory"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/names"
	"rollcall/view/hostlist"
)

// initOptions holds the argument and the flags of `rollcall init`. An empty value leaves the choice to the command.
type initOptions struct {
	nodes, slurm, topology string
	cluster, heads, path   string
	interfaces             []string
	size                   int
}

func (a *app) initCommand() *cobra.Command {
	var o initOptions
	c := &cobra.Command{
		Use:   "init NODESET | --slurm DIRECTORY",
		Short: "Create the configuration and the key of a new cluster",
		Long: `Write the configuration and the key of a new cluster, with this host as its head node. The nodes
come from a hostlist or from Slurm's files, and are grouped as by rollcall config generate.
Heartbeats use the subnet of this host in which the nodes' names resolve, or one that contains
all such subnets.

The command prints its choices and the next steps, and starts nothing. It never overwrites a file.
It fails if the configuration exists, and uses the key next to it if there already is one.`,
		Example: "  rollcall init 'cn[001-064]'\n  rollcall init --slurm /etc/slurm --heads 'head[1-3]'",
		Args:    command.AtMost(1),
		PreRunE: a.NoNodeset,
		RunE: func(c *cobra.Command, args []string) error {
			if (len(args) == 0) == (o.slurm == "") {
				return errors.New("give either the nodes, as in rollcall init 'cn[001-064]', " +
					"or Slurm's files, as in rollcall init --slurm /etc/slurm")
			}
			o.nodes = strings.Join(args, "")
			site, err := command.Interruptible(c.Context(), func() (*newSite, error) { return a.planSite(c.Context(), c.InOrStdin(), &o) })
			if err != nil {
				return err
			}
			return a.createSite(site)
		},
	}
	flags := c.Flags()
	flags.StringVar(&o.slurm, "slurm", "", "take the nodes from the `DIRECTORY` of slurm.conf")
	flags.StringVar(&o.cluster, "cluster", "", "`NAME` of the cluster (default: Slurm's ClusterName, or "+defaultCluster+")")
	flags.StringVar(&o.heads, "heads", "", "`NODESET` of all head nodes, including this host")
	flags.StringSliceVar(&o.interfaces, "interfaces", nil, "`LIST` of subnets or interfaces for heartbeats")
	flags.StringVar(&o.path, "config", a.ConfigPath(), "`FILE` to write; overrides ROLLCALL_CONFIG")
	groupingFlags(c, &o.topology, &o.size)
	command.CompleteFlag(c, "slurm", command.Files)
	command.CompleteFlag(c, "config", command.Files)
	return c
}

// defaultCluster is the name of a cluster for which neither the operator nor Slurm gives one.
const defaultCluster = "hpc"

// newSite describes the configuration that init writes.
type newSite struct {
	path       string // path is absolute.
	cluster    string
	head       string   // head is this host's node.
	founders   []string // founders lists all head nodes.
	interfaces []string
	contacts   []string // contacts is empty if the founders' names suffice.
	groups     []config.Group
}

func (s *newSite) keyPath() string {
	return filepath.Join(filepath.Dir(s.path), "cluster.key")
}

// nodes returns all nodes, including the founders.
func (s *newSite) nodes() (nodes []string) {
	for i := range s.groups {
		nodes = append(nodes, s.groups[i].Nodes...)
	}
	return nodes
}

// text returns the contents of the configuration file.
func (s *newSite) text() []byte {
	list := func(items []string) string {
		var quoted []string
		for _, item := range items {
			quoted = append(quoted, strconv.Quote(item))
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	}
	text := []byte("# All nodes use this file. Add further keys above the groups; `man rollcall.toml` explains them.\n")
	text = fmt.Appendf(text, "cluster    = %q\ninterfaces = %s\nfounders   = %q\n", s.cluster, list(s.interfaces), hostlist.Fold(s.founders))
	if len(s.groups) > 1 {
		text = fmt.Appendf(text, "seats      = %q\n", config.SeatsFounders)
	}
	if len(s.contacts) > 0 {
		text = fmt.Appendf(text, "contacts   = %s\n", list(s.contacts))
	}
	if filepath.Dir(s.path) != filepath.Dir(config.DefaultPath) {
		text = fmt.Appendf(text, "key_file   = %q\n", s.keyPath())
	}
	return append(text, "\n"+inventory.Format(s.groups)...)
}

// parse checks the configuration as the head node's daemon will.
func (s *newSite) parse() (*config.Config, error) {
	c, err := config.Parse(s.path, s.text(), map[string]string{"node": s.head})
	if err != nil {
		return nil, fmt.Errorf("wrote nothing, because the configuration would not be valid; correct the command's flags:\n%w", err)
	}
	return c, nil
}

// planSite makes all choices and checks the result. It writes nothing.
func (a *app) planSite(ctx context.Context, stdin io.Reader, o *initOptions) (*newSite, error) {
	path, err := filepath.Abs(o.path)
	if err != nil {
		return nil, fmt.Errorf("locate %s: %w", o.path, err)
	}
	if _, err := os.Lstat(path); err == nil {
		return nil, configExistsError(path)
	}
	s := &newSite{path: path, interfaces: o.interfaces}
	if s.head, s.founders, err = a.chooseHeads(o.heads); err != nil {
		return nil, err
	}
	source, err := a.readInitSource(stdin, o)
	if err != nil {
		return nil, err
	}
	s.cluster = cmp.Or(o.cluster, clusterNameOf(source.slurm), defaultCluster)
	racks, err := a.racksOf(source, nil)
	if err != nil {
		return nil, err
	}
	for i := range racks { // A Slurm installation on one host often calls that host localhost.
		racks[i].Nodes = slices.DeleteFunc(racks[i].Nodes, isLocalhost)
	}
	if s.groups, err = inventory.Plan(inventory.SetApart(racks, s.founders), o.size); err != nil {
		return nil, err
	}
	if err := a.chooseNetwork(ctx, s); err != nil {
		return nil, err
	}
	c, err := s.parse()
	if err != nil {
		return nil, err
	}
	if err := c.CheckStateDir(); errors.Is(err, disk.ErrVolatile) {
		a.Note("%v; %s", err, config.StateDirRemedy)
	}
	return s, nil
}

func (a *app) readInitSource(stdin io.Reader, o *initOptions) (nodeSource, error) {
	switch {
	case o.slurm != "":
		return a.readSlurmSource(stdin, o.slurm, o.topology)
	case strings.Contains(o.nodes, "/"), slices.Contains([]string{slurmConfName, topologyYAMLName, topologyConfName}, o.nodes):
		return nodeSource{}, fmt.Errorf("%.200s is a path and not a list of nodes; to read Slurm's files, put --slurm before it", o.nodes)
	}
	return readHostlistSource(o.nodes, o.topology)
}

func isLocalhost(name string) bool {
	short, _, _ := strings.Cut(name, ".")
	return strings.EqualFold(short, "localhost")
}

// chooseHeads returns this host's node and all head nodes. list is the value of --heads.
func (a *app) chooseHeads(list string) (own string, all []string, err error) {
	host, err := a.host.name()
	if err != nil {
		return "", nil, fmt.Errorf("read this host's name: %w", err)
	}
	if host == "" || host == "(none)" || isLocalhost(host) {
		return "", nil, fmt.Errorf("this host's name is %q, which does not identify a node; set a name with hostnamectl", host)
	}
	short, _, _ := strings.Cut(host, ".")
	heads, err := inventory.ReadHostlist(cmp.Or(list, short))
	if err != nil {
		return "", nil, fmt.Errorf("read the head nodes: %w", err)
	}
	known := names.Hosts{}
	for _, name := range heads[0].Nodes {
		known.Add(name)
	}
	if own = cmp.Or(known.Find(host), known.Find(short)); own == "" {
		return "", nil, fmt.Errorf("--heads does not list this host, %s; add it, or run the command on a head node", host)
	}
	return own, heads[0].Nodes, nil
}

var notInClusterName = regexp.MustCompile(`[^a-z0-9-]`)

// clusterNameOf turns Slurm's ClusterName into a valid name. It returns "" if there is none.
func clusterNameOf(conf *inventory.SlurmConf) string {
	if conf == nil {
		return ""
	}
	return fmt.Sprintf("%.32s", notInClusterName.ReplaceAllString(conf.Cluster, "-"))
}

func configExistsError(path string) error {
	return fmt.Errorf("create configuration: %s already exists; to add nodes, use rollcall config generate --keep; "+
		"if no cluster uses the file, move it away first", path)
}

// createSite writes the key and then the configuration, and reports the result. It creates both files exclusively and
// deletes neither, so a run that fails or loses a race leaves at most a key, which the next run uses.
func (a *app) createSite(s *newSite) error {
	if err := os.MkdirAll(filepath.Dir(s.path), 0o755); err != nil {
		return fmt.Errorf("create configuration: %w; run the command as root, or name another file with --config", err)
	}
	if err := a.ensureKey(s.keyPath()); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; run the command as root, or name another file with --config", err)
	} else if err != nil {
		return err
	}
	if err := disk.Create(s.path, s.text(), 0o644); errors.Is(err, fs.ErrExist) {
		return configExistsError(s.path)
	} else if err != nil {
		return fmt.Errorf("create configuration: %w; fix that and repeat the command", err)
	}
	a.Note("wrote %s", s.path)
	c, err := config.Inventory(s.path)
	if err != nil {
		return err
	}
	if err := a.printInventory(c); err != nil {
		return err
	}
	a.Note("%s", s.nextSteps())
	return nil
}

// ensureKey creates a key file unless a valid one exists.
func (a *app) ensureKey(path string) error {
	_, err := key.Create(path)
	if err == nil {
		a.Note("wrote %s; keep it secret", path)
	}
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := key.Load(path); err != nil {
		return err
	}
	a.Note("using the existing key %s", path)
	return nil
}

// nextSteps returns the instructions that lead from the new files to the first view.
func (s *newSite) nextSteps() string {
	text := "\nNext steps:\n"
	if others := slices.DeleteFunc(s.nodes(), func(node string) bool { return node == s.head }); len(others) > 0 {
		text += fmt.Sprintf("  Install the package on %.300s, and copy both files to each of these nodes:\n    scp -p %s %s NODE:%s/\n",
			hostlist.Fold(others), s.path, s.keyPath(), filepath.Dir(s.path))
	}
	if s.path == config.DefaultPath {
		text += "  Start the daemon on every node:\n    systemctl enable --now rollcalld\n"
	} else {
		text += "  Start the daemon on every node:\n    rollcalld --config " + s.path + "\n"
	}
	return text + "  Show the members, and run rollcall doctor on any node that stays absent:\n    rollcall view"
}
