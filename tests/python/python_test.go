package python

import (
	"cmp"
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/view/hostlist"
)

// interpreter returns the path of Python, which must be able to import the given modules.
func interpreter(t *testing.T, modules string) string {
	t.Helper()
	python := cmp.Or(os.Getenv("ROLLCALL_PYTHON"), "/usr/bin/python3")
	must.Need(t, "needs Python with "+modules+"; run: make install-tools TOOLS=python", exec.Command(python, "-c", "import "+modules).Run())
	return python
}

// copyOf copies a directory of the tree. The test's cached result then depends on its files, and the tree stays clean.
func copyOf(t *testing.T, dir, target string) string {
	t.Helper()
	must.Do(t, os.CopyFS(target, os.DirFS(filepath.Join("../..", dir))))
	return target
}

// run runs a shell script in a directory, and returns its output.
func run(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-euc", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// find returns the first group of each match in a file of the tree.
func find(t *testing.T, file, pattern string) (found []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", file))
	must.Do(t, err)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		found = append(found, match[1])
	}
	if found == nil {
		t.Fatalf("%s has no match for %s", file, pattern)
	}
	return found
}

func TestModulePassesItsUnitTests(t *testing.T) {
	t.Parallel()
	out := run(t, copyOf(t, "tests/python", t.TempDir()), `timeout 300 "$PYTHON" -W error -m unittest -v`,
		"PYTHON="+interpreter(t, "unittest"), "PYTHONPATH="+copyOf(t, "view/python", t.TempDir()))
	if !regexp.MustCompile(`\nRan [1-9][0-9]* tests`).MatchString(out) || strings.Contains(out, "Traceback") || strings.Contains(out, "Warning") {
		t.Errorf("the tests did not run cleanly:\n%s", out)
	}
}

// TestNodeSetsMeanTheSameAsInGo compares the module's parser with that of the commands. Each random text that the
// commands accept must have the same names, and no text may cause another exception than ValueError.
func TestNodeSetsMeanTheSameAsInGo(t *testing.T) {
	t.Parallel()
	refused := []string{"n[1", "n]1[", "n[[1]]", "n[]", "n[2-1]", "n[1-4/0]", "n[a]", "n[1-99999999999999999999]", "n[1-2000]m[1-2000]"}
	sets := append(slices.Clone(refused), "n[08-11,7]", " a, b\r\n", "r[1-2]n[01-02]-ib0,x", "n[0-10/5]", "n[9-10].example.org")
	parts, random := []string{"n", "-", ",", " ", "[", "]", "0", "7", "/", "[1-3]", "[09-11,", "2]"}, rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		set := ""
		for range random.IntN(7) {
			set += parts[random.IntN(len(parts))]
		}
		sets = append(sets, set)
	}
	input, err := json.Marshal(sets)
	must.Do(t, err)
	const program = `import json, os, rollcall
for node_set in json.loads(os.environ["SETS"]):
    try:
        print(*rollcall._list_names(node_set))
    except ValueError:
        print("refused")`
	out := run(t, copyOf(t, "view/python", t.TempDir()), `"$PYTHON" -c "$PROGRAM"`,
		"PYTHON="+interpreter(t, "json"), "PROGRAM="+program, "SETS="+string(input))
	lines := strings.Split(out, "\n")
	for i, set := range sets {
		names, err := hostlist.Expand(set)
		if i < len(refused) {
			names = []string{"refused"}
		} else if err != nil {
			continue
		}
		if want := strings.Join(names, " "); lines[i] != want {
			t.Errorf("%q: got %.80q, want %.80q", set, lines[i], want)
		}
	}
}

// TestPipInstallsModule runs the manual's commands for a checkout and for a Git server. It uses no network, so Git
// finds the server's repository in a directory, and pip builds with the installed setuptools.
func TestPipInstallsModule(t *testing.T) {
	t.Parallel()
	python := interpreter(t, "setuptools, wheel, pip") // Importing setuptools after pip fails.
	_, err := exec.LookPath("git")
	must.Need(t, "needs git", err)
	version := find(t, "cmd/internal/packaging/version/version.go", `const Number = "(.*)"`)[0]
	sources := find(t, "docs/programs.md", `(?m)^    pip install (.*)$`)
	if len(sources) != 2 {
		t.Fatalf("the manual installs from %q, want a checkout and a Git server", sources)
	}
	checkout := t.TempDir()
	copyOf(t, "view/python", filepath.Join(checkout, "view/python"))
	run(t, checkout, "git init -q; git add .; git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm tree")
	for _, source := range sources {
		source = strings.Replace(source, "https://git.example.com/hpc/rollcall.git", "file://"+checkout, 1)
		target := t.TempDir()
		env := []string{"PYTHON=" + python, "TARGET=" + target}
		run(t, checkout, `"$PYTHON" -m pip --isolated install --no-index --no-build-isolation --no-cache-dir --target "$TARGET" `+source, env...)
		got := run(t, target, `export LC_ALL=C; ls -d rollcall-* rollcall/*.*; "$PYTHON" -Sc 'import rollcall; print(rollcall.Watch)'`, env...)
		if want := "rollcall-" + version + ".dist-info\nrollcall/__init__.py\nrollcall/py.typed\n<class 'rollcall.Watch'>\n"; got != want {
			t.Errorf("pip install %s resulted in:\n%swant:\n%s", source, got, want)
		}
	}
}
