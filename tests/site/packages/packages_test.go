package packages

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/dataplane/plane"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

const configuration = `
cluster    = "depot"
interfaces = ["eth0"]
founders   = "n[1-3]"

[virtual]
hosts     = "n1"
bridge    = "none"
addresses = "10.78.0.0/24"
cpus      = 1
memory    = "1G"

[[group]]
id    = 0
nodes = "n[1-3]"
`

// build runs a command that builds the packages, and moves them into dir.
func build(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	run(t, name, args...)
	must.Do(t, os.Mkdir(dir, 0o755))
	for _, format := range []string{"deb", "rpm", "tar.gz"} {
		made, err := filepath.Glob(tree + "/bin/packages/*." + format)
		if err != nil || len(made) != 1 {
			t.Fatalf("%s made %q: %v", name, made, err)
		}
		must.Do(t, os.Rename(made[0], filepath.Join(dir, "rollcall."+format)))
	}
}

// useArchive unpacks the archive on its input, and uses its Python module and C header in a private cluster.
const useArchive = `home=$(mktemp -d '/tmp/home of a user.XXXXXX'); trap 'rm -r "$home"' EXIT; cd "$home"
tar -xzf -
export PATH="$home/rollcall/bin:$PATH" PYTHONPATH="$home/rollcall/python" ROLLCALL_SOCKET="$home/none"
printf '#include <rollcall.h>\nint main(void) { struct rollcall r; return rollcall_open(&r, getenv("ROLLCALL_SOCKET")); }' |
	gcc -I rollcall/include -x c -o app -
rollcall run --private --nodes "$(uname -n)" -- sh -ec './app; python3 -c "import rollcall; assert rollcall.valid()"'`

// TestPackages follows the life cycle of the packages. Three hosts install the .deb and upgrade it while the cluster
// runs, and one host purges it. That host then does the same with the .rpm.
func TestPackages(t *testing.T) {
	must.Suite(t, "site")
	packages := t.TempDir()
	build(t, packages+"/old", "make", "packages", "VERSION=old")
	build(t, packages+"/new", "make", "packages", "VERSION=new")
	build(t, packages+"/again", "cmd/internal/packaging/packages.sh")
	run(t, "diff", "-r", packages+"/new", packages+"/again") // The build must be reproducible.
	const asNobody = `setpriv --reuid 65534 --regid 65534 --clear-groups env -i PATH=/usr/bin:/bin sh -ec "$0" <"$1"`
	run(t, "sh", "-ec", asNobody, useArchive, packages+"/new/rollcall.tar.gz")
	run(t, "lintian", "--allow-root", "--fail-on", "error,warning", packages+"/new/rollcall.deb")
	run(t, "make", "install", "PREFIX=/usr/local", "DESTDIR="+packages+"/local", "VERSION=local")
	run(t, "cp", "-r", "--parents", "cmd/internal/packaging", packages)
	hosts := start(t, packages, "n1", "n2", "n3")
	first, last := hosts[0], hosts[2]
	before := last.snapshot()

	for _, h := range hosts {
		h.run("dpkg -i /mnt/old/rollcall.deb")
		if out := h.run("systemctl is-enabled rollcalld || systemctl is-active rollcalld || true"); out != "disabled\ninactive\n" {
			t.Errorf("%s: the unconfigured service is %q, want disabled and inactive", h.name, out)
		}
	}
	if mode := first.run("stat -c '%a %U' /etc/rollcall"); mode != "755 root\n" {
		t.Errorf("/etc/rollcall was created with %s", mode)
	}
	key := first.run("rollcall keygen /etc/rollcall/cluster.key 2>/dev/null; cat /etc/rollcall/cluster.key")
	for _, h := range hosts {
		h.writeFile("/etc/rollcall/cluster.key", "0400", key)
		h.writeFile("/etc/rollcall/rollcall.toml", "0644", configuration)
		h.run("systemctl enable --now rollcalld")
	}
	first.run("rollcall wait 'n[1-3]' alive -t 60s && systemctl enable --now rollcall-vmd")
	for _, h := range hosts {
		h.upgrade("dpkg -i /mnt/new/rollcall.deb")
	}
	if out := first.run("systemctl show -P ActiveState -P NRestarts rollcall-vmd"); out != "active\n0\n" && out != "0\nactive\n" {
		t.Errorf("unexpected state of rollcall-vmd: %q", out)
	}
	const vmd = "rollcall/cmd/internal/vm/vmd"
	run(t, "go", "test", "-c", "-o", packages+"/vmd.test", vmd)
	confined := first.run(
		"ROLLCALL_SUITE=guest nsenter --mount --target $(systemctl show -P MainPID rollcall-vmd) /mnt/vmd.test -test.v -test.run '^TestConfine$'")
	if !strings.Contains(confined, "--- PASS: TestConfine") {
		t.Errorf("VMs do not get their own systemd scopes:\n%s", confined)
	}
	must.RecordGuest(t, vmd, confined)
	// The hook uses systemd-run to leave the service's sandbox, as the manual recommends.
	first.run("install -d /etc/rollcall/hooks.d; mkfifo /run/hook-output")
	first.writeFile("/etc/rollcall/hooks.d/10-report", "0755", "#!/bin/sh\n[ -z \"$ROLLCALL_REMOVED\" ] ||\n"+
		"systemd-run --quiet --collect sh -c \"echo $ROLLCALL_REMOVED is gone >/run/hook-output\"\n")
	last.imitateImport("/usr/lib/python3/dist-packages")
	last.run("dpkg --purge rollcall")
	if out := first.run("timeout 60 cat /run/hook-output"); out != "n3 is gone\n" {
		t.Errorf("unexpected output of the hook after the removal: %q", out)
	}
	first.run("rollcall wait n3 left -t 60s")
	if diff := cmp.Diff(before, last.snapshot()); diff != "" {
		t.Errorf("the purge did not restore the host's state (-before +after):\n%s", diff)
	}
	expectGroups(t, first)

	required := strings.Fields(last.run("rpm -qp --requires /mnt/old/rollcall.rpm"))
	if !slices.Contains(required, "/bin/sh") || !slices.Contains(required, "systemd") {
		t.Errorf("the .rpm requires only %q", required)
	}
	// The RPM database of a Debian host lists none of the required packages.
	last.run("install -d -m 0700 /etc/rollcall; rpm --force-debian -i --nodeps /mnt/old/rollcall.rpm")
	if mode := last.run("stat -c %a /etc/rollcall"); mode != "700\n" {
		t.Errorf("the installation changed the mode of an existing /etc/rollcall to %s", mode)
	}
	last.run(fmt.Sprintf(`for protocol in udp tcp; do grep -q "protocol=\"$protocol\" port=\"%d\"" /usr/lib/firewalld/services/rollcall.xml; done`,
		plane.DefaultPort))
	last.writeFile("/etc/rollcall/cluster.key", "0400", key)
	last.writeFile("/etc/rollcall/rollcall.toml", "0644", configuration)
	last.run("systemctl enable --now rollcalld && rollcall wait n3 alive -t 60s")
	last.upgrade("rpm --force-debian -U --nodeps --force /mnt/new/rollcall.rpm")
	out := last.run("rpm --force-debian -V --nodeps rollcall; rpm --force-debian -qd rollcall")
	if !strings.Contains(out, "\n/usr/share/doc/rollcall/manual/README.md\n") {
		t.Errorf("rpm does not list the manual: %s", out)
	}
	last.imitateImport("/usr/share/rollcall/python")
	last.run("rpm --force-debian -e rollcall")
	first.run("rollcall wait n3 left -t 60s")
	left := strings.Fields(last.run(
		"cd /; find etc run sys/fs/bpf usr -xdev ! -path 'run/systemd/*' -path '*rollcall*' -o -path '*clustershell*' | sort"))
	if diff := cmp.Diff([]string{"etc/rollcall", "etc/rollcall/cluster.key", "etc/rollcall/rollcall.toml"}, left); diff != "" {
		t.Errorf("unexpected files after rpm -e (-want +got):\n%s", diff)
	}
	hosts[1].checkTwoInstallations()
	hosts[1].checkWaitsInsteadOfRestarting()
	hosts[1].checkPrivilegedPorts()
}

// upgrade installs the new package while the daemon runs, and checks that the view does not change.
func (h *host) upgrade(command string) {
	h.Helper()
	view := h.view()
	h.run(command + " && rollcall wait " + h.name + " alive -t 60s")
	if now := h.view(); now != view {
		h.Errorf("%s: %s changed the view to %s from %s", h.name, command, now, view)
	}
	if out := h.run("rollcall version"); strings.Contains(out, "old") {
		h.Errorf("%s still runs the old version: %s", h.name, out)
	}
}

// imitateImport checks that a directory contains the Python module, and leaves the file that Python would compile.
func (h *host) imitateImport(dir string) {
	h.Helper()
	h.run("cd " + dir + "/rollcall && ls __init__.py py.typed && mkdir __pycache__ && touch __pycache__/__init__.cpython-311.pyc")
}

// view returns the instance, epoch and hash of the host's view.
func (h *host) view() string {
	h.Helper()
	var d publish.Document
	must.Do(h, json.Unmarshal([]byte(h.run("rollcall view -o json")), &d))
	return fmt.Sprintf("%d.%d %s", d.Instance, d.Epoch, d.Hash)
}

// snapshot lists everything that a package could leave behind: files, pins, user groups, attached programs, processes
// and units.
func (h *host) snapshot() []string {
	h.Helper()
	return strings.Split(h.run(`
find / /run /sys/fs/bpf -xdev ! -path '/var/log/*' ! -path '/run/systemd/*' ! -path '/run/log/*' | sort
cat /etc/group /etc/gshadow
ip -details link show eth0
grep -h rollcall /proc/[0-9]*/comm || true
systemctl list-units --all --plain --no-legend 'rollcall*'`), "\n")
}
