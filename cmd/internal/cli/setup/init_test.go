package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
)

// fakeHead is a head node on which tests run init.
type fakeHead struct {
	hostname  string
	addresses []string          // addresses holds this host's addresses with their prefix lengths.
	hosts     map[string]string // hosts maps names to addresses.
	dir       string            // dir replaces /etc/rollcall.
	onLookup  func()            // onLookup runs between init's first check and its first write, unless it is nil.
}

// newFakeHead returns a head node with a public and a private network. Its name resolves to the private address.
func newFakeHead(t *testing.T) *fakeHead {
	return &fakeHead{
		hostname: "head1.example.org", addresses: []string{"192.0.2.7/24", "10.1.0.254/16"}, dir: filepath.Join(t.TempDir(), "rollcall"),
		hosts: map[string]string{"head1": "10.1.0.254", "cn001": "10.1.0.1", "cn002": "10.1.0.2", "cn003": "10.1.1.3"},
	}
}

func (h *fakeHead) name() (string, error) { return h.hostname, nil }

func (h *fakeHead) subnets() (subnets []netip.Prefix, _ error) {
	for _, address := range h.addresses {
		subnets = append(subnets, netip.MustParsePrefix(address).Masked())
	}
	return subnets, nil
}

func (h *fakeHead) listensAt(c *config.Config) ([]netip.Addr, error) {
	for _, text := range h.addresses {
		if address := netip.MustParsePrefix(text).Addr(); c.Rails()[0].Subnet().Contains(address) {
			return []netip.Addr{address}, nil
		}
	}
	return nil, errors.New("no such interface")
}

func (h *fakeHead) path(name string) string { return filepath.Join(h.dir, name) }

// runInit runs the command. Its output calls the files' directory DIR.
func (h *fakeHead) runInit(t *testing.T, args ...string) clitest.Result {
	var out, errs strings.Builder
	env := command.Environment{Stdout: &out, Stderr: &errs}
	env.Getenv = func(name string) string { return map[string]string{"ROLLCALL_CONFIG": h.path("rollcall.toml")}[name] }
	env.Lookup = func(_ context.Context, host string) ([]netip.Addr, error) {
		if h.onLookup != nil && host == "head1" {
			h.onLookup()
		}
		address, err := netip.ParseAddr(h.hosts[host])
		return []netip.Addr{address}, err
	}
	commands := func(shared *command.App) []*cobra.Command {
		a := &app{App: shared, host: h}
		return []*cobra.Command{a.initCommand()}
	}
	code := command.Run(t.Context(), env, commands, append([]string{"init"}, args...))
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(errs.String())), func(line string) bool {
		return strings.Contains(line, config.StateDirRemedy) // This note depends on the computer that runs the test.
	})
	return clitest.Result{Code: code, Stdout: out.String(), Stderr: strings.ReplaceAll(strings.Join(lines, ""), h.dir, "DIR")}
}

// files returns the contents of the files in the directory, by name.
func (h *fakeHead) files() map[string]string {
	files := map[string]string{}
	entries, _ := os.ReadDir(h.dir) // The directory may be missing.
	for _, e := range entries {
		text, _ := os.ReadFile(h.path(e.Name())) // A dangling link has no contents.
		files[e.Name()] = string(text)
	}
	return files
}

// settings returns the configuration that init wrote, without its comment and its key_file.
func (h *fakeHead) settings() string {
	_, text, _ := strings.Cut(h.files()["rollcall.toml"], "\n")
	return strings.Replace(text, fmt.Sprintf("key_file   = %q\n", h.path("cluster.key")), "", 1)
}

// TestInitWritesTheExampleOfTheManual also checks that the packaged example has the same settings.
func TestInitWritesTheExampleOfTheManual(t *testing.T) {
	h := newFakeHead(t)
	got := h.runInit(t, "--cluster", "tofu", "cn[001-003]")
	want := clitest.Result{Code: command.ExitOK, Stdout: `ID  NAME     TRANSPORT  NNODES  NODELIST
0   service  udp        1       head1
1   -        udp        3       cn[001-003]
`, Stderr: `heartbeats will use the subnet 10.1.0.0/16, because the nodes' names resolve to it
wrote DIR/cluster.key; keep it secret
wrote DIR/rollcall.toml
DIR/rollcall.toml: good: cluster tofu, 4 nodes in 2 groups, founders head1
DIR/rollcall.toml: the founders hold all seats, so the cluster continues however many other nodes lose power
DIR/rollcall.toml: no view is valid while head1 is down; with three founders, any one may fail

Next steps:
  Install the package on cn[001-003], and copy both files to each of these nodes:
    scp -p DIR/rollcall.toml DIR/cluster.key NODE:DIR/
  Start the daemon on every node:
    rollcalld --config DIR/rollcall.toml
  Show the members, and run rollcall doctor on any node that stays absent:
    rollcall view
`}
	if diff := cmp.Diff(want.String(), got.String()); diff != "" {
		t.Fatalf("output (-want +got):\n%s", diff)
	}
	written, err := config.Inventory(h.path("rollcall.toml"))
	must.Do(t, err)
	_, err = key.Load(written.KeyFile)
	must.Do(t, err)

	page, err := os.ReadFile("../../../../docs/install.md")
	must.Do(t, err)
	_, example, _ := strings.Cut(string(page), "```toml\n")
	example, _, _ = strings.Cut(example, "```")
	if diff := cmp.Diff(example, h.settings()); diff != "" {
		t.Errorf("the file differs from the manual (-manual +file):\n%s", diff)
	}
	packaged, err := config.Inventory("../../packaging/rollcall.toml")
	must.Do(t, err)
	for _, k := range config.Keys {
		if k.Name != "key_file" && k.Value(packaged) != k.Value(written) {
			t.Errorf("%s is %q in the packaged example, but init writes %q", k.Name, k.Value(packaged), k.Value(written))
		}
	}
}

// addRack moves cn003 into a second rack, in which the head node has another interface.
func addRack(h *fakeHead) {
	h.addresses = append(h.addresses, "10.2.0.254/16")
	h.hosts["cn003"] = "10.2.0.3"
}

func TestInitChooses(t *testing.T) {
	const (
		subnet = "interfaces = [\"10.1.0.0/16\"]\n"
		heads  = "name  = \"service\"\nnodes = \"head1\"\n"
	)
	slurm := slurmDir(t, "ClusterName=Big_Iron\nNodeName=n[1-2] NodeHostname=cn[001-002]\nNodeName=cn003,localhost\n", "SwitchName=s0 Nodes=n[1-2]")
	neighbors := slurmDir(t, "NodeName=cn[001-003]\n",
		"SwitchName=s0 Nodes=cn[001-002]\nSwitchName=s1 Nodes=cn003\nSwitchName=top Switches=s[0-1]")
	for name, c := range map[string]struct {
		args    string
		prepare func(*fakeHead)
		want    []string // want lists parts of the file and of the messages.
	}{
		"names and groups from Slurm": {"--slurm " + slurm, nil,
			[]string{`"big-iron"`, heads, "name  = \"s0\"\nnodes = \"cn[001-002]\"\n", "id    = 2\nnodes = \"cn003\"\n"}},
		"this host among the nodes": {"HEAD1.example.org,cn001", nil, []string{`"hpc"`, heads, "id    = 1\nnodes = \"cn001\"\n"}},
		"a single host": {"head1", func(h *fakeHead) { h.addresses = h.addresses[1:] },
			[]string{subnet + "founders   = \"head1\"\n\n", "this host has no other", "Next steps:\n  Start"}},
		"a name that does not resolve": {"cn[001-004]", nil, []string{subnet, "found no address for cn004;"}},
		"a head with a public name": {"cn001 --heads head[1-3]", func(h *fakeHead) { h.hosts["head1"] = "192.0.2.7" },
			[]string{subnet, `contacts   = ["10.1.0.254:7746", "head2:7746", "head3:7746"]`, `founders   = "head[1-3]"`}},
		"a head with a loopback name":        {"cn001", func(h *fakeHead) { h.hosts["head1"] = "127.0.1.1" }, []string{`["10.1.0.254:7746"]`}},
		"an interface in each rack":          {"cn[001-003]", addRack, []string{`interfaces = ["10.0.0.0/14"]`, "several networks of this host"}},
		"small neighboring switches":         {"--slurm " + neighbors, nil, []string{"name  = \"s0-s1\"\nnodes = \"cn[001-003]\"\n"}},
		"switches that do not fit one group": {"--size 2 --slurm " + neighbors, nil, []string{`name  = "s0"`, `name  = "s1"`}},
		"the operator's subnet": {"cn[001-003] --interfaces 10.0.0.0/8", func(h *fakeHead) { h.hosts["cn003"] = "10.2.0.3" },
			[]string{`interfaces = ["10.0.0.0/8"]`}},
	} {
		h := newFakeHead(t)
		if c.prepare != nil {
			c.prepare(h)
		}
		r := h.runInit(t, strings.Fields(c.args)...)
		for _, want := range c.want {
			if r.Code != command.ExitOK || !strings.Contains(h.settings()+r.Stderr, want) {
				t.Errorf("%s: want %q in\n%s%v", name, want, h.settings(), r)
			}
		}
	}
}

func TestInitWritesNothingIfInDoubt(t *testing.T) {
	for _, c := range []struct {
		args, want string
		prepare    func(*fakeHead)
	}{
		{"", "give either the nodes", nil},
		{"cn001 --slurm /etc/slurm", "give either the nodes", nil},
		{"slurm.conf", "put --slurm before it", nil},
		{"--slurm " + t.TempDir(), "contains no slurm.conf", nil},
		{"--slurm " + slurmDir(t, "ClusterName=a\n", ""), "defines no node", nil},
		{"--slurm " + slurmDir(t, "NodeName=cn001\n", "SwitchName=a Nodez=cn001"), "topology line 1", nil},
		{"cn001 --cluster Tofu", "bad name", nil},
		{"cn001 --heads head[2-3]", "does not list this host", nil},
		{"cn001 --interfaces 10.9.0.0/16", "no such interface", nil},
		{"cn009", "choose among [192.0.2.0/24 10.1.0.0/16] with --interfaces", nil},
		{"cn[001-003]", "10.1.0.0/16 lacks cn003 (cn003 is 10.2.0.3)", func(h *fakeHead) { h.hosts["cn003"] = "10.2.0.3" }},
		{"cn[001-003]", "and this host, such as 10.0.0.0/14\n", func(h *fakeHead) { h.hosts["cn003"] = "10.2.0.3" }},
		{"cn[001-003]", "and this host, such as 10.0.0.0/14\n", func(h *fakeHead) {
			addRack(h)
			h.addresses = append(h.addresses, "10.3.0.254/16") // No node is in this network.
		}},
		{"cn[001-003]", "and this host\n", func(h *fakeHead) { h.hosts["cn003"] = "192.0.2.3" }},
		{"cn001", "in no subnet", func(h *fakeHead) { h.addresses = nil }},
		{"cn001", "set a name", func(h *fakeHead) { h.hostname = "localhost.localdomain" }},
	} {
		h := newFakeHead(t)
		if c.prepare != nil {
			c.prepare(h)
		}
		if r := h.runInit(t, strings.Fields(c.args)...); r.Code != command.ExitError || !strings.Contains(r.Stderr, c.want) || len(h.files()) > 0 {
			t.Errorf("init %s: want %q and no file, got %d files and %v", c.args, c.want, len(h.files()), r)
		}
	}
}

func TestInitNeverOverwrites(t *testing.T) {
	secret := string(key.Ring{key.Generate()}.Text())
	for name, c := range map[string]struct {
		file, text string // An empty text stands for a dangling link.
		isLate     bool   // isLate makes the file appear while init runs.
		code       int
		message    string
		files      int
	}{
		"a configuration":        {"rollcall.toml", "mine", false, command.ExitError, "already exists", 1},
		"a late configuration":   {"rollcall.toml", "mine", true, command.ExitError, "already exists", 2},
		"a link":                 {"rollcall.toml", "", false, command.ExitError, "already exists", 1},
		"a late link":            {"rollcall.toml", "", true, command.ExitError, "already exists", 2},
		"the key of a first try": {"cluster.key", secret, false, command.ExitOK, "using the existing key", 2},
		"a late key":             {"cluster.key", secret, true, command.ExitOK, "using the existing key", 2},
		"a damaged key":          {"cluster.key", "mine", false, command.ExitError, "load cluster key", 1},
		"a link for the key":     {"cluster.key", "", false, command.ExitError, "load cluster key", 1},
	} {
		h := newFakeHead(t)
		must.Do(t, os.Mkdir(h.dir, 0o755))
		var err error
		create := func() {
			if c.text == "" {
				err = os.Symlink("target", h.path(c.file))
			} else {
				err = os.WriteFile(h.path(c.file), []byte(c.text), 0o400)
			}
		}
		if c.isLate {
			h.onLookup = create
		} else {
			create()
		}
		r := h.runInit(t, "cn001")
		must.Do(t, err)
		if files := h.files(); r.Code != c.code || !strings.Contains(r.Stderr, c.message) || files[c.file] != c.text || len(files) != c.files {
			t.Errorf("%s: the files are %q after %v", name, files, r)
		}
	}
}

func TestOneOfSimultaneousInitsWins(t *testing.T) {
	h := newFakeHead(t)
	results := make([]clitest.Result, 8)
	var planned, runs sync.WaitGroup
	planned.Add(len(results))
	h.onLookup = func() {
		planned.Done()
		planned.Wait()
	}
	for i := range results {
		runs.Go(func() { results[i] = h.runInit(t, "cn001", "--cluster", fmt.Sprint("c", i)) })
	}
	runs.Wait()
	var winners []string
	for i, r := range results {
		if r.Code == command.ExitOK {
			winners = append(winners, fmt.Sprint("c", i))
		}
	}
	c, err := config.Inventory(h.path("rollcall.toml"))
	must.Do(t, err)
	if !slices.Equal(winners, []string{c.Cluster}) {
		t.Errorf("the runs %v succeeded, and the file is that of %s", winners, c.Cluster)
	}
	_, err = key.Load(c.KeyFile)
	must.Do(t, err)
}
