package packages

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// kept is where a Debian is kept from one run to the next; remove it to have a newer one.
const kept = tree + "/bin/site/debian-12.tar"

// debian unpacks a Debian 12 with systemd, which is made the first time.
func debian(t *testing.T) string {
	t.Helper()
	if _, err := os.Stat(kept); errors.Is(err, fs.ErrNotExist) {
		must.Do(t, os.MkdirAll(filepath.Dir(kept), 0o755))
		made := strings.TrimSuffix(kept, ".tar") + ".new.tar"
		run(t, "mmdebstrap", "--quiet", "--mode=root", "--variant=essential", "--include=iproute2,passwd,rpm,systemd-sysv",
			"bookworm", strings.TrimPrefix(made, tree+"/"))
		must.Do(t, os.Rename(made, kept))
	}
	dir := t.TempDir()
	run(t, "tar", "-xf", strings.TrimPrefix(kept, tree+"/"), "-C", dir, "--exclude=./dev/*")
	return dir
}

// boot makes the calling process the first one of a host. Its arguments are the unpacked Debian, an empty directory,
// the host's control group, its name, what it has in /mnt, and the names and addresses of all hosts.
const boot = `
echo $$ >"$3/cgroup.procs"
exec unshare --cgroup --mount --propagation private bash -euc '
mount -t tmpfs tmpfs "$2"
cd "$2"
mkdir changes work root
mount -t overlay overlay -o "lowerdir=$1,upperdir=changes,workdir=work" root
cd root
echo "$4" >etc/hostname
echo "$6" >etc/hosts
mount --bind "$5" mnt
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -t tmpfs tmpfs run
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
mount -o remount,bind,ro proc/sys # kernel parameters are those of the machine
mount -t sysfs sysfs sys
mount -t bpf bpf sys/fs/bpf
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -o remount,bind,ro sys
mount -t tmpfs -o mode=755 tmpfs dev
for device in full null ptmx random tty urandom zero; do
	touch dev/$device
	mount --bind /dev/$device dev/$device
done
mkdir old
pivot_root . old
cd /
umount -l old
rmdir old
exec env -i container=rollcall "NOTIFY_SOCKET=/mnt/$4" /sbin/init
' bash "$@"`

// host is a container with a systemd of its own.
type host struct {
	*testing.T
	name string
	init int // process
}

// start boots hosts that see each other on eth0. Each has the packages in /mnt.
func start(t *testing.T, packages string, names ...string) (hosts []*host) {
	t.Helper()
	lower := debian(t)
	network, err := netlab.Create(netlab.Config{Lab: "packages", Nodes: names})
	must.Do(t, err)
	t.Cleanup(func() {
		network.Close()
		if err := netlab.Remove("packages"); err != nil {
			t.Error(err)
		}
	})
	groups := controlGroups(t)
	addresses := "127.0.0.1 localhost\n"
	for _, n := range network.Nodes() {
		addresses += fmt.Sprintln(n.IPv4, n.Name)
	}
	sockets := map[string]*net.UnixConn{}
	for _, name := range names {
		socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(packages, name), Net: "unixgram"})
		must.Do(t, err)
		defer socket.Close()
		sockets[name] = socket
		group := filepath.Join(groups, "rc-packages-"+name)
		must.Do(t, os.MkdirAll(group, 0o755))
		c := exec.Command("bash", "-euc", boot, "bash", lower, t.TempDir(), group, name, packages, addresses)
		c.Stdout, c.Stderr = os.Stdout, os.Stderr
		c.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
			Pdeathsig:  unix.SIGKILL,
		}
		must.Do(t, network.Start(name, c))
		t.Cleanup(func() {
			_ = c.Process.Kill()
			_ = c.Wait()
			removeGroup(t, group)
		})
		hosts = append(hosts, &host{t, name, c.Process.Pid})
	}
	for _, h := range hosts {
		h.booted(sockets[h.name])
	}
	return hosts
}

// controlGroups gives a directory where control groups can be made.
func controlGroups(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("cgroup2", dir, "cgroup2", 0, ""); err != nil {
		t.Fatalf("mount control groups: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Errorf("unmount control groups: %v", err)
		}
	})
	return dir
}

// removeGroup removes a control group whose processes have ended, and those below it.
func removeGroup(t *testing.T, dir string) {
	t.Helper()
	below, err := os.ReadDir(dir)
	for _, e := range below {
		if e.IsDir() {
			removeGroup(t, filepath.Join(dir, e.Name()))
		}
	}
	if err = errors.Join(err, os.Remove(dir)); err != nil {
		t.Error(err)
	}
}

// booted waits until the host's systemd says on the socket that it has started everything.
func (h *host) booted(socket *net.UnixConn) {
	h.Helper()
	must.Do(h, socket.SetReadDeadline(time.Now().Add(time.Minute)))
	for said := make([]byte, 4096); ; {
		n, err := socket.Read(said)
		if err != nil {
			h.Fatalf("wait for %s to boot: %v", h.name, err)
		}
		if strings.Contains(string(said[:n]), "READY=1") {
			return
		}
	}
}

// does runs a line of shell on the host that must succeed.
func (h *host) does(line string) string {
	h.Helper()
	out, err := h.command(line).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		out = append(out, exit.Stderr...)
	}
	if err != nil {
		journal, _ := h.command("journalctl -n 40 --no-pager").CombinedOutput()
		h.Fatalf("%s: %s: %v\n%s\n%s", h.name, line, err, out, journal)
	}
	return string(out)
}

func (h *host) command(line string) *exec.Cmd {
	return exec.CommandContext(h.Context(), "nsenter", "--all", "--target", strconv.Itoa(h.init),
		"env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-ec", line)
}

// has writes a file of the host.
func (h *host) has(path, mode, text string) {
	h.Helper()
	c := h.command("install -m " + mode + " /dev/stdin " + path)
	c.Stdin = strings.NewReader(text)
	if out, err := c.CombinedOutput(); err != nil {
		h.Fatalf("%s: write %s: %v: %s", h.name, path, err, out)
	}
}
