package hostlist

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// These tests compare the package with Slurm and ClusterShell. They are skipped unless the tools are installed (Debian
// packages slurm-client and clustershell).

// runTool runs a command and returns the words of its output.
func runTool(t *testing.T, env []string, tool string, args ...string) []string {
	t.Helper()
	cmd := exec.Command(tool, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %.200q: %v: %.200s", tool, args, err, out)
	}
	return strings.Fields(string(out))
}

func requireTool(t *testing.T, tool, pkg string) {
	t.Helper()
	if _, err := exec.LookPath(tool); err != nil {
		t.Skipf("%s is not installed (Debian package %s)", tool, pkg)
	}
}

// namesWithShortNumbers generates names whose numbers fit in a machine word, as both tools require.
func namesWithShortNumbers(seed int) []string {
	var names []string
	for _, n := range anyNames().Filter(func(l []string) bool { return len(l) > 0 }).Example(seed) {
		if _, number := splitTrailingNumber(n); number == "" && strings.Trim(n[max(0, len(n)-digitsMax):], "0123456789") == "" {
			continue
		}
		names = append(names, n)
	}
	return append(names, "last1")
}

func slurm(t *testing.T) []string {
	requireTool(t, "scontrol", "slurm-client")
	conf := filepath.Join(t.TempDir(), "slurm.conf")
	text := "ClusterName=lab\nSlurmctldHost=x(127.0.0.1)\nAuthType=auth/none\nNodeName=n1\nPartitionName=a Nodes=ALL\n"
	must.Do(t, os.WriteFile(conf, []byte(text), 0o644))
	return []string{"SLURM_CONF=" + conf}
}

func TestSlurmReadsWhatFoldWrites(t *testing.T) {
	env := slurm(t)
	for seed := range 40 {
		names := namesWithShortNumbers(seed)
		folded := Fold(names)
		if got := runTool(t, env, "scontrol", "show", "hostnames", folded); !slices.Equal(got, Sorted(names)) {
			t.Errorf("Slurm expands %q to %q, want %q", folded, got, Sorted(names))
		}
	}
	var odd []string
	for i := range 8000 {
		odd = append(odd, fmt.Sprint("n", 2*i+1))
	}
	if got := runTool(t, env, "scontrol", "show", "hostnames", Fold(odd)); !slices.Equal(got, odd) {
		t.Errorf("Slurm expands 8000 odd-numbered names incorrectly (got %d names)", len(got))
	}
	all, err := Expand("n[1-70000]")
	must.Do(t, err)
	if got := runTool(t, env, "scontrol", "show", "hostnames", Fold(all)); !slices.Equal(got, all) {
		t.Errorf("Slurm expands 70000 consecutive names incorrectly (got %d names)", len(got))
	}
}

func TestExpandReadsAsSlurmDoes(t *testing.T) {
	env := slurm(t)
	for _, list := range []string{"n[01-03,05]", "n[08-100]", "n[9-11]", "r[1-2]n[01-02]", "n[3,1]", "n1,n1", "[1-3]", "n[098-101]"} {
		want := runTool(t, env, "scontrol", "show", "hostnames", list)
		if got, err := Expand(list); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v, Slurm %q", list, got, err, want)
		}
	}
}

func TestClusterShellReadsWhatFoldWrites(t *testing.T) {
	requireTool(t, "nodeset", "clustershell")
	for seed := range 25 {
		names := namesWithShortNumbers(seed)
		folded := Fold(names)
		got := runTool(t, nil, "nodeset", "-e", folded)
		slices.SortFunc(got, Compare)
		if !slices.Equal(got, Sorted(names)) {
			t.Errorf("ClusterShell expands %q to %q, want %q", folded, got, Sorted(names))
		}
		refolded := runTool(t, nil, "nodeset", "-f", folded)
		back, err := Expand(strings.Join(refolded, " "))
		if err != nil || !slices.Equal(Sorted(back), Sorted(names)) {
			t.Errorf("ClusterShell's list %q expands to %q, %v; want %q", refolded, back, err, Sorted(names))
		}
	}
}

func TestExpandReadsAsClusterShellDoes(t *testing.T) {
	requireTool(t, "nodeset", "clustershell")
	for _, list := range []string{
		"n[1-10/3]", "n[01-10/3]-ib[0-1]", "n[08,9]", "n[9-10]", "n[0-0]", "[1-2]", "a1[2-3]", "n[ 1-2 ]", "a b",
		"n[18446744073709551614-18446744073709551617]", "r[1-2]n[01-03]-ib0", "n[098-101]",
	} {
		want := runTool(t, nil, "nodeset", "-e", list)
		slices.SortFunc(want, Compare)
		if got, err := Expand(list); err != nil || !slices.Equal(Sorted(got), want) {
			t.Errorf("%q: %q, %v, ClusterShell %q", list, got, err, want)
		}
	}
}
