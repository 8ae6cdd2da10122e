package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Compile runs go build with the given flags and packages. The output is a file, or an existing directory. The
// programs are static, like the shipped ones, so that they also run in guests, unless DetectsRaces is true.
func Compile(output string, args ...string) error {
	flags := []string{"build", "-buildvcs=false", "-o", output}
	cgo := "CGO_ENABLED=0"
	if DetectsRaces() {
		flags = append(flags, "-race")
		cgo = "CGO_ENABLED=1" // The race detector is written in C++.
	}
	build := exec.Command("go", append(flags, args...)...)
	build.Env = append(build.Environ(), cgo)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// DetectsRaces reports whether ROLLCALL_RACE is 1, which makes Compile include the race detector.
func DetectsRaces() bool { return os.Getenv("ROLLCALL_RACE") == "1" }
