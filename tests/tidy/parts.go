package tidy

import "slices"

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
	"control/protocol/config.go", "control/protocol/message.go", "control/protocol/step.go",
	"control/record/record.go", "control/record/validate.go",
}

// partDirs lists the directories of the other parts, as docs/internals/architecture.md describes them.
var partDirs = map[string][]string{
	"VMs":                       append([]string{"cmd/rollcall-vmd", "cmd/internal/vm", "dataplane/fence"}, placementDirs...),
	"jobs":                      {"cmd/internal/job", "cmd/internal/slurm"},
	"the search for sick nodes": {"cmd/internal/health"},
}

// fakeDaemon is the directory of the daemon against which all commands are tested. Only tests may import it.
const fakeDaemon = "cmd/internal/cli/clitest"

// testDirs lists the directories that only tests use, and that may therefore import every part.
var testDirs = []string{fakeDaemon, "cmd/testbridge", "tests"}

// partOf returns the part to which a file or directory belongs.
func partOf(path string) string {
	for part, dirs := range partDirs {
		if withinAny(path, dirs) {
			return part
		}
	}
	return core
}

// partMayImport reports whether a file may import a directory. A part may import only itself and the core, and the core
// may import a part only in a main package.
func partMayImport(f *File, dir string) bool {
	from, to := partOf(f.Path), partOf(dir)
	switch {
	case to == core, to == from:
		return true
	case from != core:
		return false
	case withinAny(dir, placementDirs) && slices.Contains(placementUsers, f.Path):
		return true
	}
	return f.Syntax.Name.Name == "main" || withinAny(f.Path, testDirs)
}

func withinAny(path string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return within(path, root) })
}
