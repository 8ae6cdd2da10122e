package packages

import (
	"fmt"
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
list-unit-files*) printf '%s enabled\n' rollcall-backup.service rollcalld.service ;;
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

// TestRemovalNeedsAnswersOfRunningSystemd checks that the script fails before it changes a unit if a query fails. In a
// chroot, systemctl cannot show a service, and the script must continue.
func TestRemovalNeedsAnswersOfRunningSystemd(t *testing.T) {
	script, err := os.ReadFile(tree + "/cmd/internal/packaging/removing.sh")
	must.Do(t, err)
	for _, c := range []struct {
		failing  string
		inChroot bool
	}{{"show", false}, {"list-unit-files", false}, {"show", true}} {
		fakes := t.TempDir() // This is the whole PATH, so the script cannot change the running system.
		systemctl := strings.Replace(oldSystemctl, "\n", "\n[ $1 != "+c.failing+" ] || exit 1\n", 1)
		must.Do(t, os.WriteFile(fakes+"/systemctl", []byte(systemctl), 0o755))
		must.Do(t, os.WriteFile(fakes+"/systemd-detect-virt", fmt.Appendln(nil, "#!/bin/sh\n", c.inChroot), 0o755))
		for _, tool := range []string{"/sed", "/grep"} {
			must.Do(t, os.Symlink("/bin"+tool, fakes+tool))
		}
		remove := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(string(script), "/run/systemd/system", fakes), "sh", "remove")
		remove.Env = []string{"PATH=" + fakes, "DPKG_ROOT=" + fakes, "RUNNING=/usr/sbin/rollcalld"}
		out, err := remove.CombinedOutput()
		disabled, refused := strings.Contains(string(out), "disable rollcalld"), strings.Contains(string(out), "systemctl "+c.failing)
		if (err == nil) != c.inChroot || disabled != c.inChroot || refused == c.inChroot {
			t.Errorf("%+v: %v: %s", c, err, out)
		}
	}
}

// TestRemovalShutsGuestsDownBeforeTheNodeLeaves checks the order of the steps, because guests that shut down may need
// their network.
func TestRemovalShutsGuestsDownBeforeTheNodeLeaves(t *testing.T) {
	script, err := os.ReadFile(tree + "/cmd/internal/packaging/removing.sh")
	must.Do(t, err)
	fakes := t.TempDir() // This is the whole PATH, so the script cannot change the running system.
	systemctl := strings.NewReplacer("rollcall-backup", "rollcall-vmd", `no }"`, `no }"; echo ActiveState=active`).Replace(oldSystemctl)
	const echo = "#!/bin/sh\necho \"${0##*/} $*\"\n"
	for name, text := range map[string]string{
		"systemctl": systemctl, "systemd-detect-virt": "#!/bin/sh\nexit 1\n", "rm": "#!/bin/sh\n", "rollcall": echo, "rollcall-vmd": echo,
	} {
		must.Do(t, os.WriteFile(filepath.Join(fakes, name), []byte(text), 0o755))
	}
	for _, tool := range []string{"/sed", "/grep", "/timeout"} {
		must.Do(t, os.Symlink("/bin"+tool, fakes+tool))
	}
	remove := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(string(script), "/run/systemd/system", fakes), "sh", "remove")
	remove.Env = []string{"PATH=" + fakes, "DPKG_ROOT=" + fakes, "RUNNING=/usr/sbin/rollcalld"}
	const want = "systemctl stop rollcall-vmd.service\nrollcall-vmd end\nrollcall leave "
	if out, err := remove.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
		t.Errorf("%v: %s\nwant %s", err, out, want)
	}
}

// TestRefusedRemovalRestartsNothing runs installed.sh as dpkg does after a removal has failed. The script must not
// need systemd then, because a second failure would leave the package half-configured.
func TestRefusedRemovalRestartsNothing(t *testing.T) {
	script, err := os.ReadFile(tree + "/cmd/internal/packaging/installed.sh")
	must.Do(t, err)
	fakes := t.TempDir() // This is the whole PATH, so the script cannot change the running system.
	must.Do(t, os.WriteFile(fakes+"/systemctl", []byte(oldSystemctl), 0o755))
	for action, usesSystemd := range map[string]bool{"abort-remove": false, "configure": true} {
		c := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(string(script), "/run/systemd/system", fakes), "sh", action)
		c.Env = []string{"PATH=" + fakes}
		if out, err := c.Output(); err != nil || strings.Contains(string(out), "systemctl") != usesSystemd {
			t.Errorf("installed.sh %s: %v: %s", action, err, out)
		}
	}
}
