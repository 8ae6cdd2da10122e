package setup

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
)

const serviceHead = "cluster = \"tofu\"\ninterfaces = [\"eth0\"]\nseats = \"founders\"\n"

func TestConfigCheckSaysWhatServiceNodesSurvive(t *testing.T) {
	for _, c := range []struct{ founders, first, want, unwanted string }{
		{"h1", "h1", "no view is valid while h1 is down", "their own"},
		{"h[1-2]", "h[1-2]", "a crash of the founder with the deciding vote", "cut off"},
		{"h[1-3]", "h[1-3]", "without any 1 of the 3 founders", "their own"},
		{"h[1-3]", "h[1-3]", "while group 0 is cut off", "recover"},
		{"h1", "h1,cn9", "give the founders a group of their own", "cut off"},
	} {
		file := clitest.WriteFile(t, "rollcall.toml", serviceHead+"founders = \""+c.founders+"\"\n[[group]]\nid = 0\nnodes = \""+c.first+
			"\"\n[[group]]\nid = 1\nnodes = \"cn[1-4]\"\n")
		r := invoke(t.Context(), "/nowhere", "config", "check", file)
		said := strings.ReplaceAll(r.Stderr, file, "")
		if r.Code != 0 || !strings.Contains(said, "however many other nodes") || !strings.Contains(said, c.want) ||
			strings.Contains(said, c.unwanted) {
			t.Errorf("%+v: exit code %d: %s", c, r.Code, r.Stderr)
		}
	}
}

func TestConfigCheckSaysWhatOneHeadCostsVMs(t *testing.T) {
	const vms = "[virtual]\nhosts = \"cn[1-4]\"\nbridge = \"br0\"\naddresses = \"10.78.0.0/16\"\ncpus = 4\nmemory = \"8G\"\n"
	for _, c := range []struct {
		founders, virtual string
		warns             bool
	}{{"h1", vms, true}, {"h[1-2]", vms, true}, {"h[1-3]", vms, false}, {"h1", "", false}} {
		file := clitest.WriteFile(t, "rollcall.toml", serviceHead+"founders = \""+c.founders+"\"\n[[group]]\nid = 0\nnodes = \""+c.founders+
			"\"\n[[group]]\nid = 1\nnodes = \"cn[1-4]\"\n"+c.virtual)
		r := invoke(t.Context(), "/nowhere", "config", "check", file)
		if r.Code != 0 || strings.Contains(r.Stderr, "all VMs are cut off") != c.warns {
			t.Errorf("%+v: exit code %d: %s", c, r.Code, r.Stderr)
		}
	}
}

func TestSeatsOfFoundersNeedGroups(t *testing.T) {
	file := clitest.WriteFile(t, "rollcall.toml", serviceHead+"founders = \"h1\"\n[[group]]\nid = 0\nnodes = \"h1,cn[1-4]\"\n")
	if r := invoke(t.Context(), "/nowhere", "config", "check", file); r.Code == 0 || !strings.Contains(r.Stderr, "a group of their own") {
		t.Errorf("exit code %d: %s", r.Code, r.Stderr)
	}
}

// The service nodes keep their own group when the file is updated, whether or not the source lists them.
func TestConfigGenerateSetsServiceNodesApart(t *testing.T) {
	const service = "id    = 0\nname  = \"service\"\nnodes = \"h[1-3]\"\n"
	r := invoke(t.Context(), "/nowhere", "config", "generate", "--from", "hostlist", "cn[1-4],h1", "--service", "h[1-3]")
	if r.Code != 0 || !strings.Contains(r.Stdout, service) || !strings.Contains(r.Stdout, `"cn[1-4]"`) ||
		!strings.Contains(r.Stderr, "any 1 of the 3") {
		t.Fatalf("%+v", r)
	}
	file := clitest.WriteFile(t, "rollcall.toml", serviceHead+"founders = \"h[1-3]\"\n"+r.Stdout)
	for _, source := range []string{"cn[1-6]", "cn[1-6],h[1-3]"} {
		r = invoke(t.Context(), "/nowhere", "config", "generate", "--from", "hostlist", source, "--keep", file)
		if r.Code != 0 || !strings.Contains(r.Stdout, service) || !strings.Contains(r.Stdout, `"cn[1-6]"`) ||
			!strings.Contains(r.Stderr, "any 1 of the 3") {
			t.Errorf("%s: %+v", source, r)
		}
	}
}
