package tidy

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// core is the part that all other parts build on.
const core = "membership"

// placementDirs lists the VM code in control/. It is there because one view decides both the members and the hosts of
// the VMs.
var placementDirs = []string{"control/virtual", "control/internal/placement"}

// placementUsers lists the only files of the core that may import placementDirs. The list should not grow.
var placementUsers = []string{
	"cmd/internal/config/virtual.go", "control/host.go", "control/internal/hierarchy/group_state.go",
	"control/internal/leader/admit.go", "control/internal/leader/leader.go",
	"control/internal/member/rosters.go", "control/internal/member/state.go",
	"control/internal/node/install.go", "control/internal/node/node.go",
	"control/internal/protocol/config.go", "control/internal/protocol/message.go", "control/internal/protocol/step.go",
	"control/internal/record/record.go", "control/internal/record/validate.go",
}

// vmHostDirs lists the directories of the code that runs VMs on a host.
var vmHostDirs = []string{"cmd/rollcall-vmd", "cmd/internal/vm", "dataplane/fence"}

// partDirs lists the directories of the other parts, as docs/internals/architecture.md describes them.
var partDirs = map[string][]string{
	"VMs":                       slices.Concat(vmHostDirs, placementDirs),
	"jobs":                      {"cmd/internal/job", "cmd/internal/slurm"},
	"the search for sick nodes": {"cmd/internal/health"},
}

// assemblers lists the files and directories that put the parts together, and may therefore import all of them.
var assemblers = []string{
	"cmd/internal/daemon/parts.go", "cmd/internal/cli", "cmd/rollcall", "cmd/testbridge", "tests",
	"dataplane/names.go", // It keeps the released names of the VM fence.
}

// fenceNames lists the released names through which package dataplane exposes the VM fence.
var fenceNames = []string{"Fence", "Right", "Fenced", "CountFenced", "Freeze", "Thaw"}

// CheckFenceNames requires that code which may not import the VM fence does not use it through package dataplane.
func CheckFenceNames(t *Tree) []Finding {
	var found []Finding
	for _, f := range t.Files {
		if f.Syntax == nil || f.Test() || partMayImport(f.Path, "dataplane/fence") {
			continue
		}
		prefix := dataplanePrefix(f)
		qualifiers := map[*ast.Ident]string{}
		for node := range ast.Preorder(f.Syntax) {
			switch n := node.(type) {
			case *ast.SelectorExpr:
				qualifiers[n.Sel] = types.ExprString(n.X) + "."
			case *ast.Ident:
				if qualifiers[n] == prefix && slices.Contains(fenceNames, n.Name) {
					found = append(found, Finding{t.at(n.Pos()), partOf(f.Path) + " may not use the VM fence; see tests/tidy/parts.go"})
				}
			}
		}
	}
	return found
}

// dataplanePrefix returns the text that precedes the names of package dataplane in a file.
func dataplanePrefix(f *File) string {
	if f.Dir() == "dataplane" {
		return ""
	}
	for _, spec := range f.Syntax.Imports {
		if spec.Name != nil && spec.Path.Value == `"`+Module+`/dataplane"` {
			return strings.TrimLeft(spec.Name.Name+".", ".") // A dot import needs no prefix.
		}
	}
	return "dataplane."
}

// partOf returns the part to which a file or directory belongs.
func partOf(path string) string {
	for part, dirs := range partDirs {
		if withinAny(path, dirs) {
			return part
		}
	}
	return core
}

// partMayImport reports whether a file may import a directory. Each part may import only itself and the core.
func partMayImport(file, dir string) bool {
	from, to := partOf(file), partOf(dir)
	switch {
	case to == core, to == from:
		return true
	case withinAny(dir, placementDirs) && slices.Contains(placementUsers, file):
		return true
	}
	return from == core && withinAny(file, assemblers)
}

func withinAny(path string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return within(path, root) })
}
