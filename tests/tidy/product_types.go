package tidy

import (
	"go/ast"
	"go/build"
	"go/types"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
)

// productFiles returns, by import path, the Go files that are built into the product on this platform.
func productFiles(t *Tree) map[string][]*ast.File {
	packages := map[string][]*ast.File{}
	for _, f := range t.Files {
		if f.Syntax == nil || f.Test() || strings.HasPrefix(f.Path, "tests/") {
			continue
		}
		platform := build.Default
		platform.OpenFile = func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(f.Text)), nil }
		if isBuilt, _ := platform.MatchFile(f.Dir(), path.Base(f.Path)); isBuilt {
			name := Module + "/" + f.Dir()
			packages[name] = append(packages[name], f.Syntax)
		}
	}
	return packages
}

// ProductImports returns the packages that the product imports and does not contain.
func ProductImports(t *Tree) []string {
	packages := productFiles(t)
	imported := map[string]bool{}
	for _, files := range packages {
		for _, f := range files {
			for _, spec := range f.Imports {
				if name := strings.Trim(spec.Path.Value, `"`); packages[name] == nil {
					imported[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(imported))
}

// checkProduct type-checks the whole product from its source, so that a declaration is the same object in all packages.
// The argument imports must provide the ProductImports. The findings are type errors.
func checkProduct(t *Tree, imports types.Importer) (*types.Info, []Finding) {
	c := productChecker{tree: t, others: imports, files: productFiles(t), checked: map[string]*types.Package{}, info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Instances: map[*ast.Ident]types.Instance{},
	}}
	for name := range c.files {
		_, _ = c.Import(name) // Errors become findings.
	}
	return c.info, c.found
}

type productChecker struct {
	tree    *Tree
	others  types.Importer
	files   map[string][]*ast.File
	checked map[string]*types.Package
	info    *types.Info
	found   []Finding
}

// Import implements types.Importer.
func (c *productChecker) Import(name string) (*types.Package, error) {
	if c.files[name] == nil {
		return c.others.Import(name)
	}
	if c.checked[name] == nil {
		config := types.Config{Importer: c, Error: func(err error) { c.found = append(c.found, Finding{name, err.Error()}) }}
		c.checked[name], _ = config.Check(name, c.tree.Fset, c.files[name], c.info)
	}
	return c.checked[name], nil
}
