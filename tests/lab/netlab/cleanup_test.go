package netlab

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// TestCleanupSparesProductionPins checks that the pins of a lab are outside a real daemon's default pin directory, and
// that the CI script's cleanup matches the former but not the latter.
func TestCleanupSparesProductionPins(t *testing.T) {
	script, err := os.ReadFile("../../../.ci/run")
	must.Do(t, err)
	matchesLab := false
	for _, pattern := range regexp.MustCompile(bpffs+`/\S*\*`).FindAllString(string(script), -1) {
		for _, production := range []string{plane.DefaultPinDir, filepath.Join(plane.DefaultPinDir, "cluster")} {
			if ok, _ := filepath.Match(pattern, production); ok {
				t.Errorf("pattern %s in .ci/run matches %s", pattern, production)
			}
		}
		if ok, _ := filepath.Match(pattern, pinRoot("demo")); ok {
			matchesLab = true
		}
	}
	if !matchesLab {
		t.Errorf("no pattern in .ci/run matches %s", pinRoot("demo"))
	}
}
