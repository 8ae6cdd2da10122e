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

// debianCache is the Debian root file system that is reused between runs. Delete it to get a newer one.
const debianCache = tree + "/bin/site/debian-12.tar"

// debian unpacks a Debian 12 root file system with systemd, and builds it first if it is not cached.
func debian(t *testing.T) string {
	t.Helper()
	if _, err := os.Stat(debianCache); errors.Is(err, fs.ErrNotExist) {
		must.Do(t, os.MkdirAll(filepath.Dir(debianCache), 0o755))
		made := strings.TrimSuffix(debianCache, ".tar") + ".new.tar"
		run(t, "mmdebstrap", "--quiet", "--mode=root", "--variant=essential", "--include=iproute2,passwd,rpm,systemd-sysv",
			"bookworm", strings.TrimPrefix(made, tree+"/"))
		must.Do(t, os.Rename(made, debianCache))
	}
	dir := t.TempDir()
	run(t, "tar", "-xf", strings.TrimPrefix(debianCache, tree+"/"), "-C", dir, "--exclude=./dev/*")
	return dir
}

// boot is a shell script that becomes the init process of a container. Its arguments are the root file system, an empty
// directory, the cgroup, the host name, the directory to mount on /mnt, and the content of /etc/hosts.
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
mount -o remount,bind,ro proc/sys # sysctls belong to the real host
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

// host is a container that runs its own systemd.
type host struct {
	*testing.T
	name string
	init int // init is the PID of the container's systemd.
}

// start boots containers that are connected through eth0. Each has the directory packages mounted on /mnt.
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
		h.waitForBoot(sockets[h.name])
	}
	return hosts
}

// controlGroups mounts the cgroup2 file system on a temporary directory and returns its path.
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

// removeGroup removes a cgroup and its descendants. Their processes must have exited.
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

// waitForBoot waits until the container's systemd sends READY=1 to the notification socket.
func (h *host) waitForBoot(socket *net.UnixConn) {
	h.Helper()
	must.Do(h, socket.SetReadDeadline(time.Now().Add(time.Minute)))
	for output := make([]byte, 4096); ; {
		n, err := socket.Read(output)
		if err != nil {
			h.Fatalf("wait for %s to boot: %v", h.name, err)
		}
		if strings.Contains(string(output[:n]), "READY=1") {
			return
		}
	}
}

// run runs a shell command in the container and returns its output. It fails the test if the command fails.
func (h *host) run(line string) string {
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

// writeFile writes a file in the container.
func (h *host) writeFile(path, mode, text string) {
	h.Helper()
	c := h.command("install -m " + mode + " /dev/stdin " + path)
	c.Stdin = strings.NewReader(text)
	if out, err := c.CombinedOutput(); err != nil {
		h.Fatalf("%s: write %s: %v: %s", h.name, path, err, out)
	}
}
