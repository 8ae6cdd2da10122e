package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// oldSystemctl plays the systemctl of systemd 239, which has no option -P. It prints the commands that change a unit.
const oldSystemctl = `#!/bin/sh
case "$*" in
'show -p ExecStart '*) echo "ExecStart={ path=$RUNNING ; argv[]=$RUNNING ; ignore_errors=no }" ;;
show*) exit 1 ;;
list-unit-files*) echo "$3 enabled" ;;
*) echo "systemctl $*" ;;
esac
`

// TestRemovalFindsItsOwnService checks that the script acts on the package's service and on no other installation's,
// whatever the operator's environment contains.
func TestRemovalFindsItsOwnService(t *testing.T) {
	fakes := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(fakes, "systemctl"), []byte(oldSystemctl), 0o755))
	// The script takes this for a chroot, and so leaves the running system alone.
	must.Do(t, os.WriteFile(filepath.Join(fakes, "systemd-detect-virt"), []byte("#!/bin/sh\n"), 0o755))
	for running, want := range map[string]string{
		"/usr/sbin/rollcalld":       "systemctl --quiet disable rollcalld.service",
		"/usr/local/sbin/rollcalld": "from another installation",
	} {
		c := exec.CommandContext(t.Context(), tree+"/cmd/internal/packaging/removing.sh", "remove")
		c.Env = []string{"PATH=" + fakes + ":/usr/bin:/bin", "PREFIX=/usr/local", "RUNNING=" + running}
		if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("while %s runs: %v: %s, want %q", running, err, out, want)
		}
	}
}
