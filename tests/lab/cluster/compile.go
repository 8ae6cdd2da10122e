package cluster

import (
	"fmt"
	"os/exec"
	"strings"
)

// Compile runs go build with the given flags and packages. The output is a file, or an existing directory. The
// programs are static, like the shipped ones, so that they also run in guests.
func Compile(output string, args ...string) error {
	build := exec.Command("go", append([]string{"build", "-buildvcs=false", "-o", output}, args...)...)
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}
