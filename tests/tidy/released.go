package tidy

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/token"
	"go/types"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/exp/apidiff"
)

// growingConstant matches the reports about constants that count kinds or versions, and are meant to grow.
var growingConstant = regexp.MustCompile(`\.(EventKinds|ProtocolVersion|States): value changed from (\d+) to (\d+)$`)

// PublicAPI returns the packages of the source tree in dir that the manual offers to programs, flattened into
// one. It type-checks only their declarations, because compiling every release takes minutes. The packages of the
// standard library and of other modules come from the module that contains the working directory.
func PublicAPI(dir string) (*types.Package, error) {
	tree, err := Load(dir)
	if err != nil {
		return nil, err
	}
	d := declarations{fset: tree.Fset, files: map[string][]*ast.File{}, checked: map[string]*types.Package{}}
	for _, f := range tree.Files {
		if f.Syntax == nil || f.Test() || f.Syntax.Name.Name == "main" {
			continue
		}
		isBuilt, err := build.Default.MatchFile(filepath.Join(dir, f.Dir()), path.Base(f.Path))
		if err != nil {
			return nil, fmt.Errorf("read the build constraints of %s: %w", f.Path, err)
		}
		if isBuilt {
			name := path.Join(Module, f.Dir())
			d.files[name] = append(d.files[name], f.Syntax)
		}
	}
	public := slices.DeleteFunc(slices.Sorted(maps.Keys(d.files)), func(name string) bool { return !isSupported(name) })
	d.foreign, err = Importer(".", d.foreignImports(public)...)
	if err != nil {
		return nil, err
	}
	var packages []*types.Package
	for _, name := range public {
		p, err := d.Import(name)
		if err != nil {
			return nil, fmt.Errorf("import %s from %s: %w", name, dir, err)
		}
		packages = append(packages, p)
	}
	return Flatten(packages...), nil
}

// declarations is an importer that type-checks the packages of one source tree without their function bodies.
type declarations struct {
	fset    *token.FileSet
	files   map[string][]*ast.File // files holds the source of the tree's packages by import path.
	checked map[string]*types.Package
	foreign types.Importer // foreign imports all other packages.
}

func (d declarations) Import(name string) (*types.Package, error) {
	if d.files[name] == nil {
		return d.foreign.Import(name)
	}
	if p := d.checked[name]; p != nil {
		return p, nil
	}
	config := types.Config{Importer: d, IgnoreFuncBodies: true}
	p, err := config.Check(name, d.fset, d.files[name], nil)
	if err != nil {
		return nil, err
	}
	d.checked[name] = p
	return p, nil
}

// foreignImports returns the packages outside the tree that the given packages import, directly or through the tree.
func (d declarations) foreignImports(packages []string) []string {
	reached := slices.Clone(packages)
	for i := 0; i < len(reached); i++ {
		for _, f := range d.files[reached[i]] {
			for _, spec := range f.Imports {
				name, _ := strconv.Unquote(spec.Path.Value)
				if !slices.Contains(reached, name) {
					reached = append(reached, name)
				}
			}
		}
	}
	return slices.DeleteFunc(reached, func(name string) bool { return d.files[name] != nil })
}

func isPublic(path string) bool {
	parts := strings.Split(path, "/")
	return (len(parts) == 1 || parts[1] != "cmd" && parts[1] != "tests") && !slices.Contains(parts, "internal")
}

// isSupported reports whether a package is for users. The other public packages serve the daemon and the simulators.
func isSupported(path string) bool {
	return isPublic(path) && (path == Module || within(path, Module+"/view"))
}

// CheckReleased requires that programs which were written against the API of a release still compile.
func CheckReleased(version string, released, now *types.Package) []Finding {
	var found []Finding
	for _, c := range apidiff.Changes(released, now).Changes {
		if !c.Compatible && !reportsGrowth(c.Message) {
			found = append(found, Finding{"release " + version, c.Message})
		}
	}
	return found
}

// reportsGrowth reports whether a message says that a growing constant has become larger.
func reportsGrowth(message string) bool {
	m := growingConstant.FindStringSubmatch(message)
	if m == nil {
		return false
	}
	before, _ := strconv.Atoi(m[2])
	after, _ := strconv.Atoi(m[3])
	return after > before
}
