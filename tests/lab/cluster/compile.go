package cluster

import (
	"fmt"
	"os/exec"
	"strings"
)

// Compile runs go build with the given flags and packages. The output is a file, or an existing directory.
func Compile(output string, args ...string) error {
	build := exec.Command("go", append([]string{"build", "-buildvcs=false", "-o", output}, args...)...)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}
