package tidy

import (
	"fmt"
	"go/types"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/exp/apidiff"
)

var (
	// lostComparability matches the reports about three structs that ceased to be comparable before release 0.3.
	lostComparability = regexp.MustCompile(`^Package rollcall/control(\.Evidence|\.HostInput|/virtual\.Order): old is comparable`)
	// growingConstant matches the reports about constants that count kinds or versions, and are meant to grow.
	growingConstant = regexp.MustCompile(`\.(EventKinds|ProtocolVersion|States): value changed from (\d+) to (\d+)$`)
)

// PublicAPI compiles the packages of the source tree in dir that programs outside this module may import, and
// flattens them into one.
func PublicAPI(dir string) (*types.Package, error) {
	list := exec.Command("go", "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
	list.Dir = dir
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages in %s: %w", dir, err)
	}
	paths := slices.DeleteFunc(strings.Fields(string(out)), func(path string) bool { return !isPublic(path) })
	imports, err := Importer(dir, paths...)
	if err != nil {
		return nil, err
	}
	var packages []*types.Package
	for _, path := range paths {
		p, err := imports.Import(path)
		if err != nil {
			return nil, fmt.Errorf("import %s from %s: %w", path, dir, err)
		}
		packages = append(packages, p)
	}
	return Flatten(packages...), nil
}

func isPublic(path string) bool {
	parts := strings.Split(path, "/")
	return (len(parts) == 1 || parts[1] != "cmd" && parts[1] != "tests") && !slices.Contains(parts, "internal")
}

// CheckReleased requires that programs which were written against the API of a release still compile.
func CheckReleased(version string, released, now *types.Package) []Finding {
	var found []Finding
	for _, c := range apidiff.Changes(released, now).Changes {
		if !c.Compatible && !lostComparability.MatchString(c.Message) && !reportsGrowth(c.Message) {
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
