package tidy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// TestReleased checks that programs written for the previous release still compile.
func TestReleased(t *testing.T) {
	if shallow, _ := git("rev-parse", "--is-shallow-repository"); string(shallow) != "false\n" {
		must.SkipForHost(t, "the sources of the releases are in the git history, which this tree lacks")
	}
	before, err := Importer(releasedSource(t), "./view/publish")
	must.Do(t, err)
	after := exports(t, "./view/publish")
	for dir, withdrawn := range Supported {
		released, err := before.Import(Module + "/" + dir)
		must.Do(t, err)
		now, err := after.Import(Module + "/" + dir)
		must.Do(t, err)
		expectNone(t, CheckReleased(released, now, withdrawn))
	}
}

// releasedSource returns a temporary module with the directory view of Release. It has today's dependencies, so that
// nothing must be downloaded.
func releasedSource(t *testing.T) string {
	archive, err := git("archive", Release, "view")
	must.Do(t, err)
	extract := exec.Command("tar", "-x")
	extract.Dir, extract.Stdin = t.TempDir(), bytes.NewReader(archive)
	must.Do(t, extract.Run())
	for _, name := range []string{"go.mod", "go.sum"} {
		must.Do(t, os.WriteFile(filepath.Join(extract.Dir, name), []byte(text(t, filepath.Join(root, name))), 0o644))
	}
	return extract.Dir
}

func git(arguments ...string) ([]byte, error) {
	return exec.Command("git", append([]string{"-C", root}, arguments...)...).Output()
}

func TestReleasedRule(t *testing.T) {
	const original = `package x
		type T uint8
		type S struct { F T; g int }
		type I interface { M() }
		const States = 7
		func F(l ...T) {}`
	for _, c := range []struct {
		from, to            string
		withdrawn, findings []string
	}{
		{"g int", "g, More string", nil, nil},
		{"F T;", "", nil, []string{"S.F: removed"}},
		{"F T;", "", []string{"S.F"}, nil},
		{"l ...T", "l []T", nil, []string{"F: changed"}},
		{"l ...T", "l []T", []string{"F"}, []string{"F: changed", "F is listed as withdrawn"}},
		{"= 7", "= 10", nil, nil},
		{"= 7", "= 1", nil, []string{"States: value changed"}},
		{"M()", "M(); More()", nil, []string{"I.More: added"}},
		{"g int", "g func()", nil, []string{"old is comparable, new is not"}},
	} {
		text := strings.Replace(original, c.from, c.to, 1)
		compare(t, text, CheckReleased(check(t, original, nil), check(t, text, nil), c.withdrawn), c.findings)
	}
}
