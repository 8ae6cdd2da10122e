package tidy

import (
	"bytes"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"rollcall/tests/must"
)

// TestReleased checks that programs written for any release still compile.
func TestReleased(t *testing.T) {
	if shallow, _ := git("rev-parse", "--is-shallow-repository"); string(shallow) != "false\n" {
		must.SkipForHost(t, "the sources of the releases are in the git history, which this tree lacks")
	}
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	must.Do(t, err)
	now, err := PublicAPI(root)
	must.Do(t, err)
	list := regexp.MustCompile(`(?m)^RELEASES := (.+)$`).FindSubmatch(makefile)
	if list == nil {
		t.Fatal("the Makefile has no line RELEASES := version:commit ...")
	}
	for release := range strings.FieldsSeq(string(list[1])) {
		version, commit, _ := strings.Cut(release, ":")
		released, err := PublicAPI(sourceOf(t, commit))
		must.Do(t, err)
		expectNone(t, CheckReleased(version, released, now))
	}
}

// sourceOf returns a temporary directory with the Go source of a release's libraries.
func sourceOf(t *testing.T, commit string) string {
	archive, err := git("archive", commit, "*.go", ":!*_test.go", ":!cmd", ":!tests")
	must.Do(t, err)
	extract := exec.Command("tar", "-x")
	extract.Dir, extract.Stdin = t.TempDir(), bytes.NewReader(archive)
	must.Do(t, extract.Run())
	return extract.Dir
}

func git(arguments ...string) ([]byte, error) {
	return exec.Command("git", append([]string{"-C", root}, arguments...)...).Output()
}

func TestPublicAPIAcceptsAnyLayout(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.CopyFS(dir, fstest.MapFS{
		"go.mod":                   {Data: []byte("module rollcall")},
		"root.go":                  {Data: []byte("package rollcall; func F() {}")},
		"examples/example_test.go": {Data: []byte("package examples_test")},
		"watch/main.go":            {Data: []byte("package main; func G() {}; func main() {}")},
	}))
	api, err := PublicAPI(dir)
	must.Do(t, err)
	names := strings.Join(api.Scope().Names(), " ")
	if !strings.Contains(names, "F") || strings.Contains(names, "G") {
		t.Errorf("the API has the names %q, want F and not G", names)
	}
}

func TestReleasedRule(t *testing.T) {
	const original = `package x
		type T uint8
		type S struct { F T; g int }
		type I interface { M() }
		const ProtocolVersion = 7
		func F(l ...T) {}`
	api := func(text string) *types.Package { return Flatten(check(t, text, nil)) }
	for _, c := range []struct {
		from, to string
		findings []string
	}{
		{"g int", "g, More string", nil},
		{"type T uint8", "type T = Other; type Other uint8", nil},
		{"F T;", "", []string{"S.F: removed"}},
		{"l ...T", "l []T", []string{"F: changed"}},
		{"= 7", "= 10", nil},
		{"= 7", "= 1", []string{"ProtocolVersion: value changed"}},
		{"package x", "package y", []string{"with the name x: removed"}},
		{"M()", "M(); More()", []string{"I.More: added"}},
		{"g int", "g func()", []string{"old is comparable, new is not"}},
	} {
		text := strings.Replace(original, c.from, c.to, 1)
		compare(t, text, CheckReleased("0.1", api(original), api(text)), c.findings)
	}
}

// TestReleasedRuleFollowsAliases moves a type to an internal package, and then changes it there.
func TestReleasedRuleFollowsAliases(t *testing.T) {
	api := func(fields string) *types.Package {
		inner := types.NewPackage(Module+"/control/internal/inner", "inner")
		declared := check(t, "package x; type S struct { "+fields+" }", nil).Scope().Lookup("S").Type().Underlying()
		moved := types.NewNamed(types.NewTypeName(0, inner, "S", nil), declared, nil)
		p := types.NewPackage(Module+"/control", "x")
		p.Scope().Insert(types.NewTypeName(0, p, "S", moved))
		return Flatten(p)
	}
	original := Flatten(check(t, "package x; type S struct { F int }", nil))
	compare(t, "the move", CheckReleased("0.1", original, api("F int")), nil)
	compare(t, "the change", CheckReleased("0.2", api("F int"), api("G int")), []string{"S.F: removed"})
}

// TestReleasedRuleNoticesLostAlias turns an alias for the type of another public package into a type of its own.
// Programs that pass a value from one package to the other then fail to compile.
func TestReleasedRuleNoticesLostAlias(t *testing.T) {
	declare := func(p *types.Package) *types.Named {
		named := types.NewNamed(types.NewTypeName(0, p, "Feature", nil), types.NewStruct(nil, nil), nil)
		p.Scope().Insert(named.Obj())
		return named
	}
	api := func(isAlias bool) *types.Package {
		inner, outer := types.NewPackage(Module+"/dataplane/kernel", "kernel"), types.NewPackage(Module+"/dataplane", "dataplane")
		if feature := declare(inner); isAlias {
			outer.Scope().Insert(types.NewTypeName(0, outer, "Feature", feature))
		} else {
			declare(outer)
		}
		return Flatten(inner, outer)
	}
	compare(t, "the same alias", CheckReleased("0.1", api(true), api(true)), nil)
	compare(t, "the lost alias", CheckReleased("0.1", api(true), api(false)), []string{"Feature: changed"})
}
