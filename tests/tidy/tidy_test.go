package tidy

import (
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const root = "../.."

func tree(t *testing.T) *Tree {
	t.Helper()
	loaded, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

func expectNone(t *testing.T, found []Finding) {
	t.Helper()
	for _, f := range found {
		t.Error(f)
	}
}

func TestImports(t *testing.T)  { expectNone(t, CheckImports(tree(t))) }
func TestLicense(t *testing.T)  { expectNone(t, CheckLicense(tree(t))) }
func TestMapNames(t *testing.T) { expectNone(t, CheckMapNames(tree(t))) }

func TestPurity(t *testing.T) {
	expectNone(t, CheckPurity(tree(t), exports(t, "./view/...", "./control/...")))
}

func TestEnums(t *testing.T) {
	scopes := make(map[string]*types.Scope)
	imports := exports(t, "./view", "./control/rules")
	for _, dir := range []string{"view", "control/rules"} {
		p, err := imports.Import(Module + "/" + dir)
		if err != nil {
			t.Fatal(err)
		}
		scopes[dir] = p.Scope()
	}
	expectNone(t, CheckEnums(tree(t), scopes, EnumPairs))
}

// pages returns the texts of the manual by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	texts := map[string]string{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && (d.Name() == "bin" || strings.HasPrefix(d.Name(), ".")):
			return filepath.SkipDir
		case d.Name() == "README.md" || strings.HasPrefix(path, root+"/docs/") && filepath.Ext(path) == ".md":
			texts[strings.TrimPrefix(path, root+"/")] = text(t, path)
		}
		return nil
	})
	if err != nil || len(texts) < 10 {
		t.Fatalf("found %d pages, expected at least 10: %v", len(texts), err)
	}
	return texts
}

func text(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestNamedTests(t *testing.T) {
	documents := pages(t)
	documents["control/doc.go"] = text(t, root+"/control/doc.go")
	expectNone(t, CheckNamedTests(tree(t), documents))
}

func TestLinks(t *testing.T) {
	expectNone(t, CheckLinks(pages(t), func(path string) bool {
		_, err := os.Stat(filepath.Join(root, path))
		return err == nil
	}))
}

func exports(t *testing.T, packages ...string) types.Importer {
	t.Helper()
	i, err := Importer(root, packages...)
	if err != nil {
		t.Fatal(err)
	}
	return i
}
