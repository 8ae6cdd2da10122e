package vm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
	"rollcall/tests/vm/remote"
	"rollcall/view/publish"
)

const single = `
cluster    = "solo"
interfaces = ["eth0"]
founders   = "n1"
found_wait = "2s"

[[group]]
id    = 0
nodes = "n1"
`

// host is a VM with Debian 12's systemd and kernel, on which Rollcall is installed as the manual describes.
type host struct {
	*rig
	*machine.Machine
	disk string
}

// TestService checks the shipped systemd unit through startup, a crash, an upgrade, a restart and a reboot. The host
// starts without a host name, a key or a configuration.
func TestService(t *testing.T) {
	kernelOf(t, "6.1")
	h := &host{rig: newRig(t, nil), disk: debianDisk(t)}
	h.start()
	h.installService()
	h.shell(": >/var/lib/rollcall.persistent") // The guest's root file system may be in memory.
	h.shell("systemctl daemon-reload; systemctl enable --now rollcalld")

	dir := t.TempDir()
	key, config := filepath.Join(dir, "key"), filepath.Join(dir, "rollcall.toml")
	if out, err := exec.Command(binaries+"/rollcall", "keygen", key).CombinedOutput(); err != nil {
		t.Fatalf("generate a key: %v: %s", err, out)
	}
	h.must(os.WriteFile(config, []byte(single), 0o644))
	h.expectWaiting("rollcall.toml: no such file")
	h.shell("systemctl reload rollcalld") // A reload must not kill a daemon that is still waiting.
	h.install(config, "/etc/rollcall/rollcall.toml", "0644")
	h.expectWaiting("localhost is in no group")
	h.shell("hostname n1")
	h.expectWaiting("cluster.key: no such file")
	h.install(key, "/etc/rollcall/cluster.key", "0400")
	first := h.awaitMember()
	if first.Adopted || first.Plane != "kernel" || first.Pacing.Pacer != "kernel" || !first.Realtime || !first.Locked ||
		len(first.Warnings) > 0 {
		t.Errorf("the unit's sandbox restricts the daemon: %+v", first)
	}
	if restarts := h.shell("systemctl show --value -p NRestarts rollcalld"); strings.TrimSpace(restarts) != "0" {
		t.Errorf("the daemon was restarted %s times while it waited for its files", restarts)
	}
	h.checkSlurmUnit()

	pid := first.PID
	for _, step := range []struct{ name, command string }{
		{"killed as by the watchdog", "systemctl kill --signal=ABRT rollcalld"},
		{"upgraded", "cd /usr/sbin; cp rollcalld next; mv next rollcalld; systemctl restart rollcalld"},
		{"stopped and started", "systemctl stop rollcalld; " + portIsReserved + "; systemctl start rollcalld"},
	} {
		h.shell(step.command)
		h.shell(fmt.Sprintf("until p=$(systemctl show --value -p MainPID rollcalld)\n"+
			"[ $p != 0 ] && [ $p != %d ]; do sleep 0.1; done", pid))
		s := h.awaitMember()
		if pid = s.PID; !s.Adopted || s.Incarnation != first.Incarnation {
			t.Errorf("%s: the incarnation changed, or the kernel's state was not adopted: %+v", step.name, s)
		}
	}
	h.shell("systemctl reload rollcalld")
	h.shell("until [ $(systemctl list-units --no-legend --state=running 'rollcall-check@*' | wc -l) = 1 ]; do sleep 0.1; done")

	_, _ = h.Run(t.Context(), "systemctl", "reboot") // The reboot may cut this command off.
	<-h.Exited()
	h.start()
	h.expectWaiting("localhost is in no group")
	h.checkReservation()
	// When the last node leaves gracefully, it closes the instance.
	h.shell(`grep '"closed":true' /var/lib/rollcall/record.json`)
	h.shell("hostname n1")
	if s := h.awaitMember(); s.Incarnation == first.Incarnation {
		t.Errorf("the incarnation survived a reboot: %+v", s)
	}
}

// installService copies the daemon, the command and their units into the VM.
func (h *host) installService() {
	h.Helper()
	h.install(binaries+"/rollcalld", "/usr/sbin/rollcalld", "0755")
	h.install(binaries+"/rollcall", "/usr/bin/rollcall", "0755")
	for _, unit := range []string{"rollcalld.service", "rollcall-ports.service", "rollcall-check.socket", "rollcall-check@.service"} {
		h.install("../../cmd/internal/packaging/"+unit, "/etc/systemd/system/"+unit, "0644")
	}
}

// portIsReserved is a command that succeeds if a socket is bound to UDP port 7746 on all IPv4 addresses.
const portIsReserved = "grep -q ' 00000000:1E42 ' /proc/net/udp"

// checkReservation checks that the ports were reserved before ordinary services could start, and that they are released
// when a release without that unit is installed.
func (h *host) checkReservation() {
	h.Helper()
	h.shell(portIsReserved + `
		since() { systemctl show --value -p ActiveEnterTimestampMonotonic $1; }
		[ $(since rollcall-ports) -le $(since basic.target) ]
		rm /etc/systemd/system/rollcall-ports.service; systemctl daemon-reload
		if ` + portIsReserved + `; then exit 1; fi`)
}

func (h *host) start() {
	h.Helper()
	kernel, initramfs := h.bootFiles("6.1")
	m, err := h.Start(machine.Options{
		Number: 1, Kernel: kernel, Initramfs: initramfs, Disk: h.disk, Log: filepath.Join(h.logs, "n1"),
	})
	h.must(err)
	h.Machine = m
}

// shell runs a shell command that must succeed.
func (h *host) shell(line string) string {
	h.Helper()
	out := h.run(h.T, h.Machine, "sh", "-ec", line)
	if h.Failed() {
		h.Fatalf("%s\n%s", out, h.journal())
	}
	return out
}

func (h *host) journal() string {
	output, _ := h.Run(h.Context(), "journalctl", "-u", "rollcalld", "-n", "20", "--no-pager")
	return output
}

// install copies a file from the host into the VM.
func (h *host) install(from, to, mode string) {
	h.Helper()
	text, err := os.ReadFile(from)
	h.must(err)
	args := []string{"install", "-D", "-m", mode, "/dev/stdin", to}
	_, err = h.RunCommand(h.Context(), remote.Command{Args: args, Input: text})
	h.must(err)
}

// expectWaiting checks that both systemd and rollcall status show what the daemon is waiting for.
func (h *host) expectWaiting(what string) {
	h.Helper()
	h.shell("until systemctl show -p StatusText rollcalld | grep -q '=waiting since .*" + what + "'; do sleep 0.1; done\n" +
		"systemctl is-active rollcalld")
	if s := rollcallJSON[publish.StatusDocument](h.T, h.rig, h.Machine, "status"); !strings.Contains(s.Awaiting, what) || s.AwaitingSince.IsZero() {
		h.Errorf("the status does not say that the daemon waits for %q: %+v", what, s)
	}
}

// awaitMember waits until the node is in a view, and returns its status.
func (h *host) awaitMember() publish.StatusDocument {
	h.Helper()
	h.shell("until [ \"$(systemctl is-active rollcalld)\" = active ] && rollcall wait n1 alive -t 60s; do sleep 0.1; done")
	return rollcallJSON[publish.StatusDocument](h.T, h.rig, h.Machine, "status")
}

// makeDebian is a script that writes a disk image with Debian 12's systemd to $1. It selects packages as for a new
// installation and unpacks them without configuring them. A VM that runs one service needs only user names and a shell
// in addition.
const makeDebian = `
cd "$(dirname "$1")"
mkdir -p archives/partial root/usr/{bin,sbin,lib,lib64} root/etc
: >status
fetch() {
	apt-get -qq -y --download-only --no-install-recommends -o Debug::NoLocking=1 -o Dir::State::status="$PWD/status" \
		-o Dir::Cache::archives="$PWD/archives" install systemd-sysv coreutils dash grep hostname procps
}
fetch || { apt-get -qq update --error-on=any && fetch; } # apt may know of no packages yet, or of old ones
for dir in bin sbin lib lib64; do ln -s "usr/$dir" "root/$dir"; done
for archive in archives/*.deb; do
	dpkg-deb --fsys-tarfile "$archive" |
		tar -x -C root --keep-directory-symlink --exclude='./usr/share/'{doc,info,locale,man}
done
ln -sf dash root/bin/sh
echo 'root:x:0:0:root:/root:/bin/sh' >root/etc/passwd
echo 'root:x:0:' >root/etc/group
: >root/etc/machine-id # empty: not its first boot, which asks questions
echo localhost >root/etc/hostname
ln -s /dev/null root/etc/systemd/system/getty.target # nobody logs in
mkdir -p root/{dev,proc,sys,run,tmp,root,var/tmp}
truncate -s 400M "$1"
mke2fs -q -t ext4 -d root "$1"`

// debianDisk returns a private copy of the Debian image. The image is built once and cached with the kernels.
func debianDisk(t *testing.T) string {
	t.Helper()
	kept := filepath.Join(os.Getenv("ROLLCALL_VM"), "debian-12.ext4")
	run := func(script string, args ...string) {
		t.Helper()
		args = append([]string{"-euo", "pipefail", "-c", script, "bash"}, args...)
		if out, err := exec.CommandContext(t.Context(), "bash", args...).CombinedOutput(); err != nil {
			t.Fatalf("make a disk: %v: %s", err, out)
		}
	}
	if _, err := os.Stat(kept); errors.Is(err, fs.ErrNotExist) {
		scratch, err := os.MkdirTemp(filepath.Dir(kept), "debian-")
		must.Do(t, err)
		defer os.RemoveAll(scratch)
		made := filepath.Join(scratch, "disk")
		run(makeDebian, made)
		must.Do(t, os.Rename(made, kept))
	}
	own := filepath.Join(t.TempDir(), "disk")
	run(`cp --sparse=always "$1" "$2"`, kept, own)
	return own
}

// scontrol is a fake that reports one node, which Rollcall has set DOWN and whose slurmd is not listening.
const scontrol = `#!/bin/sh
case "$2" in
config) echo 'SlurmdPort = 6818' ;;
node) printf 'NodeName=n1\n   NodeAddr=127.0.0.1 NodeHostName=n1 \n   State=DOWN \n'
	printf '   Reason=rollcall: 5 rounds unanswered, gone since epoch 7, 2026-12-21T07:20:13 [root@2026-12-21T07:20:13]\n' ;;
esac
`

// checkSlurmUnit checks that the sandbox of rollcall-slurm.service lets it reach the daemon, scontrol and the network.
func (h *host) checkSlurmUnit() {
	h.Helper()
	script := filepath.Join(h.TempDir(), "scontrol")
	h.must(os.WriteFile(script, []byte(scontrol), 0o600))
	h.install(script, "/usr/bin/scontrol", "0755")
	h.install("../../cmd/internal/packaging/rollcall-slurm.service", "/etc/systemd/system/rollcall-slurm.service", "0644")
	h.shell("systemctl daemon-reload; systemctl start rollcall-slurm\n" +
		"until journalctl -u rollcall-slurm | grep 'n1: back, but its slurmd is silent'; do sleep 0.1; done\n" +
		"systemctl stop rollcall-slurm; [ -d /var/lib/rollcall-slurm ]")
}
