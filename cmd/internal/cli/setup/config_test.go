package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
	"rollcall/view/hostlist"
)

const configHead = `# the machine room
cluster    = "tofu"
interfaces = ["hsn0"]
founders   = "cn1,cn5"
`

func TestConfigGenerate(t *testing.T) {
	topology := clitest.WriteFile(t, "topology.conf", "SwitchName=s0 Nodes=cn[1-4]\nSwitchName=s1 Nodes=cn[5-8]\n")
	made := invoke(t.Context(), "/nowhere", "config", "generate", "--from", "slurm-topology", topology, "--size", "4")
	if made.Code != command.ExitOK ||
		made.Stdout != "[[group]]\nid    = 0\nname  = \"s0\"\nnodes = \"cn[1-4]\"\n\n[[group]]\nid    = 1\nname  = \"s1\"\nnodes = \"cn[5-8]\"\n" {
		t.Fatalf("generate: %v", made)
	}
	file := clitest.WriteFile(t, "rollcall.toml", configHead+made.Stdout)
	good := invoke(t.Context(), "/nowhere", "config", "check", file)
	if good.Code != command.ExitOK || !strings.Contains(good.Stderr, "8 nodes in 2 groups, founders cn[1,5]") ||
		!strings.Contains(good.Stdout, "0   s0    udp        4       cn[1-4]") {
		t.Fatalf("check: %v", good)
	}

	keep := []string{"config", "generate", "--from", "hostlist", "--size", "4", "--keep", file, "--write", file}
	if r := invoke(t.Context(), "/nowhere", append(keep, "cn[1-9]")...); r.Code != command.ExitOK ||
		r.Stdout != "" || !strings.Contains(r.Stderr, "group 2: created with cn9") {
		t.Errorf("generate with --keep: %v", r)
	}
	want := configHead + made.Stdout + "\n[[group]]\nid    = 2\nnodes = \"cn9\"\n"
	if text, err := os.ReadFile(file); err != nil || string(text) != want {
		t.Errorf("wrote, %v:\n%s", err, text)
	}
	// Removing a founder would make the file invalid, so the file must not change.
	r := invoke(t.Context(), "/nowhere", append(keep, "cn[1-4,6-9]")...)
	if r.Code != command.ExitError || !strings.Contains(r.Stderr, "cn5 is in no group") {
		t.Errorf("generate without a founder: %v", r)
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != want {
		t.Errorf("a refused result was written, %v:\n%s", err, text)
	}
}

// TestConfigGenerateAllowsFutureFounders checks that a file may name founders whose groups are about to be generated.
func TestConfigGenerateAllowsFutureFounders(t *testing.T) {
	file := clitest.WriteFile(t, "rollcall.toml", configHead+"[[group]]\nid = 0\nnodes = \"cn[1-4]\"\n")
	args := []string{"config", "generate", "--from", "hostlist", "--size", "4", "cn[1-8]", "--keep", file, "--write", file}
	if r := invoke(t.Context(), "/nowhere", args...); r.Code != command.ExitOK {
		t.Errorf("generate a second group: %v", r)
	}
	r := invoke(t.Context(), "/nowhere", "config", "check", file)
	if r.Code != command.ExitOK || !strings.Contains(r.Stderr, "8 nodes in 2 groups, founders cn[1,5]") {
		t.Errorf("check what was written: %v", r)
	}
}

// TestConfigGenerateReadsSlurmsTopology checks that topology.yaml takes precedence in a directory, and that naming the
// other file causes a warning.
func TestConfigGenerateReadsSlurmsTopology(t *testing.T) {
	conf := clitest.WriteFile(t, "topology.conf", "SwitchName=old Nodes=cn[1-4]\n")
	generate := func(args ...string) clitest.Result {
		return invoke(t.Context(), "/nowhere", append([]string{"config", "generate", "--from", "slurm-topology"}, args...)...)
	}
	dir := filepath.Dir(conf)
	if r := generate(dir); r.Code != command.ExitOK || !strings.Contains(r.Stdout, `"old"`) || r.Stderr != "" {
		t.Errorf("a topology.conf alone: %v", r)
	}
	const text = "# caf\xe9\n- topology: a\n  tree: {switches: [{switch: new, nodes: cn1}]}\n- topology: b\n" +
		"  tree: {switches: [{switch: other, nodes: cn1}]}\n"
	must.Do(t, os.WriteFile(filepath.Join(dir, "topology.yaml"), []byte("\ufeff"+strings.ReplaceAll(text, "\n", "\r\n")), 0o600))
	if r := generate(dir); r.Code != command.ExitOK || !strings.Contains(r.Stdout, `"new"`) || r.Stderr != "" {
		t.Errorf("both: %v", r)
	}
	if r := generate(dir, "--topology", "b"); r.Code != command.ExitOK || !strings.Contains(r.Stdout, `"other"`) {
		t.Errorf("by name: %v", r)
	}
	if r := generate(conf); r.Code != command.ExitOK || !strings.Contains(r.Stdout, `"old"`) || !strings.Contains(r.Stderr, "Slurm ignores it") {
		t.Errorf("the one that Slurm does not read: %v", r)
	}
}

func TestConfigCommandsRejectBadInput(t *testing.T) {
	file := clitest.WriteFile(t, "bad.toml",
		strings.Replace(configHead, "cn5", "cn2", 1)+"[[group]]\nid = 0\nnodes = \"cn[1-4]\"\n[[group]]\nid = 1\nnodes = \"cn5\"\n")
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"config", "check", file}, "bad.toml:4: founders: cn1 and cn2 are both in group 0"},
		{[]string{"config", "check", file + ".not"}, "read configuration: "},
		{[]string{"config", "generate", "cn[1-2]"}, "specify the source"},
		{[]string{"config", "generate", "--from", "slurm-topology", file + ".not"}, "read topology: "},
		{[]string{"config", "generate", "--from", "hostlist", "cn[1-5]", "--topology", "a"}, "remove --topology"},
		{[]string{"config", "generate", "--from", "hostlist", "cn[1-5]", "--keep", file}, "both in group 0"},
	} {
		if r := invoke(t.Context(), "/nowhere", test.args...); r.Code != command.ExitError || r.Stdout != "" ||
			!strings.Contains(r.Stderr, test.want) {
			t.Errorf("%v: got %v, want %s", test.args, r, test.want)
		}
	}
}

// TestConfigKeepsText checks that --keep changes nothing in the file except the node lists.
func TestConfigKeepsText(t *testing.T) {
	const before = configHead + `
# the first row
[[group]]
id    = 0
name  = "row0"           # feed A
nodes = 'cn[1-4]'        # four
transport = "udp"

[[group]] # the second
nodes = """cn5,
cn6"""
id    = 1

# call facilities first
[[group]]
id = 2
nodes = "cn[7-8]"
# the end`
	for _, ends := range []string{"\n", "\r\n"} {
		text := func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", ends) }
		file := clitest.WriteFile(t, "rollcall.toml", text(before))
		generate := func(nodes, message string) {
			t.Helper()
			r := invoke(t.Context(), "/nowhere", "config", "generate", "--from", "hostlist", "--size", "4", nodes, "--keep", file, "--write", file)
			if r.Code != command.ExitOK || r.Stderr != message {
				t.Errorf("%s: %v", nodes, r)
			}
		}
		expect := func(want string) {
			t.Helper()
			if got, err := os.ReadFile(file); err != nil || string(got) != strings.ReplaceAll(want, "\n", ends) {
				t.Errorf("%v, got\n%q\nwant\n%q", err, got, want)
			}
		}
		generate("cn[1-8]", "")
		expect(before)
		generate("cn[1-3,5-8]", "group 0: removed cn4\n")
		after := strings.Replace(before, "'cn[1-4]'", `"cn[1-3]"`, 1)
		expect(after)
		generate("cn[1-3,5-6,9-17]", `group 2: removed cn[7-8]
group 2: dropped, because no node is left
group 0: added cn9
group 1: added cn[10-11]
group 3: created with cn[12-14]
group 4: created with cn[15-17]
group 2: its comments were removed: # call facilities first # the end
`)
		after = strings.NewReplacer(`"cn[1-3]"`, `"cn[1-3,9]"`, "\"\"\"cn5,\ncn6\"\"\"", `"cn[5-6,10-11]"`).Replace(after)
		after, _, _ = strings.Cut(after, "# call")
		expect(after + "[[group]]\nid    = 3\nnodes = \"cn[12-14]\"\n\n[[group]]\nid    = 4\nnodes = \"cn[15-17]\"\n")
	}
}

// TestFoundersWarning checks the warnings about too few founders and about too many founders in one group.
func TestFoundersWarning(t *testing.T) {
	for _, c := range []struct {
		founders string
		groups   []string
		want     string
	}{
		{"a1", []string{"a1"}, ""},
		{"a[1-2]", []string{"a[1-2]"}, ""},
		{"a[1-3]", []string{"a[1-9]"}, ""},
		{"a1,b1,c1", []string{"a[1-9]", "b[1-9]", "c[1-9]"}, ""},
		{"a1", []string{"a[1-4]"}, "with three founders, one may be missing"},
		{"a1,b1", []string{"a[1-4]", "b[1-4]"}, "with three founders, one may be missing"},
		{"a1,b[1-2]", []string{"a[1-4]", "b[1-4]"}, "2 of 3 founders are in group 1"},
	} {
		list := func(names string) []string {
			l, err := hostlist.Expand(names)
			must.Do(t, err)
			return l
		}
		conf := &config.Config{Founders: list(c.founders)}
		for i, nodes := range c.groups {
			conf.Groups = append(conf.Groups, config.Group{ID: uint16(i), Nodes: list(nodes)})
		}
		if got := foundersWarning(conf); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

// TestConfigCheckReportsNodeSpecificKeys checks that a file with a node-specific key is not reported as good for the
// whole cluster.
func TestConfigCheckReportsNodeSpecificKeys(t *testing.T) {
	groups := "[[group]]\nid = 0\nnodes = \"cn[1-8]\"\n"
	for _, line := range []string{`node = "cn1"`, `address = "10.0.0.1"`, `rpc = "10.0.0.1:7746"`} {
		key, _, _ := strings.Cut(line, " ")
		r := invoke(t.Context(), "/nowhere", "config", "check", clitest.WriteFile(t, "rollcall.toml", line+"\n"+configHead+groups))
		if r.Code != command.ExitOK || strings.Contains(r.Stderr, ": good") ||
			!strings.Contains(r.Stderr, "valid only for cn1, because it sets "+key) {
			t.Errorf("%s: %v", line, r)
		}
	}
}

// slurmDir returns a directory with a slurm.conf and, unless its text is empty, a topology.conf.
func slurmDir(t *testing.T, conf, topology string) string {
	t.Helper()
	dir := filepath.Dir(clitest.WriteFile(t, "slurm.conf", conf))
	if topology != "" {
		must.Do(t, os.WriteFile(filepath.Join(dir, "topology.conf"), []byte(topology), 0o600))
	}
	return dir
}

func TestConfigGenerateListsEveryHostOfSlurmConf(t *testing.T) {
	const (
		conf, topology = "NodeName=cn[1-4] NodeHostname=host[1-4]\nNodeName=gpu[1-2]\n", "SwitchName=s0 Nodes=cn[1-4]\n"
		both           = "[[group]]\nid    = 0\nname  = \"s0\"\nnodes = \"host[1-4]\"\n\n[[group]]\nid    = 1\nnodes = \"gpu[1-2]\"\n"
		flat           = "[[group]]\nid    = 0\nnodes = \"gpu[1-2],host[1-4]\"\n"
	)
	for _, c := range []struct{ topology, file, want, note string }{
		{topology, "", both, "including gpu[1-2] from slurm.conf"},
		{topology, "slurm.conf", both, "listing cn[1-4] by their NodeHostname"},
		{"", "", flat, "grouped by name"},
		{"# No switches yet.\n", "", flat, "grouped by name"},
		{topology, "topology.conf", "[[group]]\nid    = 0\nname  = \"s0\"\nnodes = \"cn[1-4]\"\n", "give its directory"},
	} {
		r := invoke(t.Context(), "/nowhere", "config", "generate", "--from", "slurm-topology", filepath.Join(slurmDir(t, conf, c.topology), c.file))
		if r.Code != command.ExitOK || r.Stdout != c.want || !strings.Contains(r.Stderr, c.note) {
			t.Errorf("%+v: %v", c, r)
		}
	}
}
