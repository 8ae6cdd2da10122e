package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// releasedPackages lists the versions of the packages that releases 0.2 to 0.4 build. Release 0.1 has no packages.
var releasedPackages = []string{"0.0.0+20261221194458", "0.0.0+20261226123530-1", "0.0.0+20261226213702-1"}

// shell runs a script in dir, which may be relative to the tree, and returns its trimmed output.
func shell(t *testing.T, dir, script string) string {
	t.Helper()
	return strings.TrimSpace(run(t, "bash", "-euo", "pipefail", "-c", `cd "$0"; `+script, dir))
}

// expectUpgrades checks that dpkg and rpm both rank a package version above each of the older ones.
func expectUpgrades(t *testing.T, newer string, older ...string) {
	t.Helper()
	for _, old := range older {
		if err := exec.CommandContext(t.Context(), "dpkg", "--compare-versions", newer, "gt", old).Run(); err != nil {
			t.Errorf("dpkg does not rank %s above %s: %v", newer, old, err)
		}
		if run(t, "rpm", "--eval", fmt.Sprintf("%%{lua: print(rpm.ver(%q) > rpm.ver(%q))}", newer, old)) != "true\n" {
			t.Errorf("rpm does not rank %s above %s", newer, old)
		}
	}
}

// versionRepository is a git repository that contains only package version and a command that prints the version.
type versionRepository struct {
	*testing.T
	dir string
}

// newVersionRepository sets the version number to 0.5, so that the tests need no change for a release.
func newVersionRepository(t *testing.T) versionRepository {
	r := versionRepository{t, t.TempDir()}
	run(t, "cp", "-r", "--parents", ".gitattributes", "cmd/internal/packaging/version", r.dir)
	const main = `package main; import "rollcall/cmd/internal/packaging/version"; func main() { println(version.String()) }`
	must.Do(t, os.WriteFile(filepath.Join(r.dir, "cmd/main.go"), []byte(main), 0o644))
	shell(t, r.dir, `git init -q; go mod init rollcall; echo '$Format:%ct %H$' >cmd/internal/packaging/version/archived.txt`)
	r.setNumber("0.5")
	return r
}

func (r versionRepository) setNumber(number string) {
	shell(r.T, r.dir, `sed -i 's/^const Number = .*/const Number = "`+number+`"/' cmd/internal/packaging/version/version.go`)
}

func (r versionRepository) commit(date string) {
	shell(r.T, r.dir, "git add -A; GIT_COMMITTER_DATE="+date+
		" git -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -q --allow-empty -m test")
}

// describe returns a fact about the tree in dir, as describe.sh prints it.
func describe(t *testing.T, dir, fact string) string {
	t.Helper()
	return shell(t, dir, "cmd/internal/packaging/version/describe.sh "+fact)
}

// TestVersionOfEachKindOfTree checks that the Makefile's script and a plain go build find the same version.
func TestVersionOfEachKindOfTree(t *testing.T) {
	must.Suite(t, "site")
	r, copied := newVersionRepository(t), t.TempDir()
	expect := func(kind, dir, want string) {
		t.Helper()
		script, built := describe(t, dir, "version"), shell(t, dir, "go run -buildvcs=true ./cmd")
		if script != want || built != want {
			t.Errorf("%s: describe.sh prints %q and go build gives %q, want %q", kind, script, built, want)
		}
	}
	r.commit("2027-01-02T03:04:05+01:00")
	commit := shell(t, r.dir, "git rev-parse HEAD")
	version := "0.5-20270102020405-g" + commit[:8]
	expect("checkout", r.dir, version)
	if got := shell(t, r.dir, "git rev-parse "+version); got != commit {
		t.Errorf("git resolves %s to %s, want %s", version, got, commit)
	}
	shell(t, r.dir, "cp -r cmd go.mod "+copied+"; echo >>cmd/main.go")
	expect("changed checkout", r.dir, version+"-dirty")
	expect("copy", copied, "0.5")
	expectUpgrades(t, describe(t, copied, "package")+"-1", releasedPackages...)

	shell(t, r.dir, "git archive --prefix=unpacked/ HEAD | tar -xm")
	r.commit("2027-02-01T00:00:00Z")
	expect("archive inside another checkout", r.dir+"/unpacked", version)
}

func TestLaterPackagesAreUpgrades(t *testing.T) {
	must.Suite(t, "site")
	r := newVersionRepository(t)
	older := append([]string{}, releasedPackages...)
	expectNewest := func() {
		t.Helper()
		version := describe(t, r.dir, "package") + "-1"
		expectUpgrades(t, version, older...)
		older = append(older, version)
	}
	for range 11 { // A rebase creates many commits in one second.
		r.commit("2027-01-02T03:04:05Z")
		expectNewest()
	}
	shell(t, r.dir, "echo >>cmd/main.go")
	expectNewest()
	for _, number := range []string{"0.5", "0.5.1", "0.6", "0.10"} {
		r.setNumber(number)
		r.commit("2027-01-02T03:04:06Z")
		expectNewest()
	}
}

// TestBuildFromArchive builds the last commit without git, and checks the version in everything that it builds.
func TestBuildFromArchive(t *testing.T) {
	must.Suite(t, "site")
	if _, err := os.Stat(tree + "/.git"); err != nil {
		t.Skip("requires a git checkout")
	}
	dir := t.TempDir()
	shell(t, ".", "git archive HEAD | tar -x -C "+dir)
	shell(t, dir, "make packages")
	version := describe(t, dir, "version")
	if commit := shell(t, ".", "git rev-parse HEAD"); !strings.HasSuffix(version, "-g"+commit[:8]) {
		t.Errorf("the version %s does not name the commit %s", version, commit)
	}
	for _, command := range []string{"rollcall", "rollcalld", "rollcall-vmd", "rollcall-lab"} {
		if out := shell(t, dir, "bin/"+command+" --version"); !strings.HasSuffix(out, " "+version) {
			t.Errorf("%s --version prints %q, want the version %s", command, out, version)
		}
	}
	number, _, _ := strings.Cut(version, "-")
	if pages := shell(t, dir, `grep -LF '"Rollcall `+number+`"' bin/manual/*.[158] || [[ $? = 1 ]]`); pages != "" {
		t.Errorf("these man pages lack the version %s:\n%s", number, pages)
	}
	want := describe(t, dir, "package") + "-1"
	deb := shell(t, dir, "dpkg-deb --field bin/packages/*.deb Version")
	rpm := shell(t, dir, "rpm -qp --queryformat '%{EVR}' bin/packages/*.rpm")
	if deb != want || rpm != want {
		t.Errorf("the .deb has the version %s and the .rpm %s, want %s", deb, rpm, want)
	}
	expectUpgrades(t, want, releasedPackages...)
}
