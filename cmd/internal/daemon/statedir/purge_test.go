package statedir

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"rollcall/tests/must"
)

// TestPurgeDeletesEveryFile runs the package's script on a state_dir. It takes the names from files.go, so that it also
// fails for a new file that the script does not know.
func TestPurgeDeletesEveryFile(t *testing.T) {
	source, err := os.ReadFile("files.go")
	must.Do(t, err)
	root := t.TempDir()
	dir := filepath.Join(root, "var/lib/rollcall")
	must.Do(t, os.MkdirAll(dir, 0o700))
	for _, match := range regexp.MustCompile(`File += "(.+?)"`).FindAllStringSubmatch(string(source), -1) {
		must.Do(t, os.WriteFile(filepath.Join(dir, match[1]), nil, Mode))
	}
	for _, file := range oldFiles {
		must.Do(t, os.WriteFile(filepath.Join(dir, file), nil, Mode))
	}
	_, err = os.Stat(filepath.Join(dir, IdentityFile))
	must.Do(t, err)

	script, err := os.ReadFile("../../packaging/removed.sh") // The cache of test results tracks only what the test reads.
	must.Do(t, err)
	c := exec.CommandContext(t.Context(), "sh", "-c", string(script), "removed.sh", "purge")
	c.Env = append(os.Environ(), "DPKG_ROOT="+root)
	out, err := c.CombinedOutput()
	if left, _ := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the purge left %v: %v: %s", left, err, out)
	}
}
