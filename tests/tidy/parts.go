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

// vmHostDirs lists the directories of the code that runs VMs on a host.
var vmHostDirs = []string{"cmd/rollcall-vmd", "cmd/internal/vm", "dataplane/fence"}

// partDirs lists the directories of the other parts, as docs/internals/architecture.md describes them.
var partDirs = map[string][]string{
	"VMs":                       slices.Concat(vmHostDirs, placementDirs),
	"jobs":                      {"cmd/internal/job", "cmd/internal/slurm"},
	"the search for sick nodes": {"cmd/internal/health"},
}

// fakeDaemon is the directory of the daemon against which all commands are tested. Only tests may import it.
const fakeDaemon = "cmd/internal/cli/clitest"

// assemblers lists the files and directories that put the parts together, and may therefore import all of them.
var assemblers = []string{
	"cmd/rollcalld/main.go", "cmd/rollcall/main.go", fakeDaemon, "cmd/testbridge", "tests",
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
