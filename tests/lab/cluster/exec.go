package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// LabVariable is the environment variable that holds the lab's name for commands that run on a node.
const LabVariable = "ROLLCALL_LAB"

// localDir is the directory at which a command sees the directory of its own node, so that the node's socket has the
// default path. The path must be the same on all nodes, because MPI launchers copy their environment to other nodes. On
// the host it is only an empty mount point.
var localDir = filepath.Dir(publish.DefaultSocket)

// binDir returns the directory that comes first in the PATH of commands on a node.
func binDir(lab string) string { return filepath.Join(labDir(lab), "bin") }

func (n *Node) tempDir() string { return filepath.Join(n.Dir, "tmp") }

// StartOn starts a command on a node. The caller must wait for the command.
//
// The command sees the node's network devices, host name and boot ID, and resolves the names of the lab's nodes.
// The node's daemon is at the default socket, which ROLLCALL_SOCKET also names. TMPDIR is a directory of the node, and
// all other files are shared with the host. When the node crashes or the lab is removed, the command and its
// descendants are killed.
func (c *Cluster) StartOn(name string, cmd *exec.Cmd) error {
	if cmd.Dir == "" {
		cmd.Dir, _ = os.Getwd() // Without a working directory, the command starts in the root directory.
	}
	cmd.Env = c.environment(cmd.Environ())
	if c.options.DieWithParent && cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	}
	return c.enter(name, cmd.Start)
}

// Exec is like StartOn, but replaces the calling process with the command. It returns only if it fails.
func (c *Cluster) Exec(name string, args []string) error {
	env := c.environment(os.Environ())
	return c.enter(name, func() error {
		// The command must be found in the node's PATH.
		if err := os.Setenv("PATH", searchPath(c.options.Lab, os.Getenv("PATH"))); err != nil {
			return err
		}
		program, err := exec.LookPath(args[0])
		if err != nil {
			return err
		}
		return syscall.Exec(program, args, env)
	})
}

// InstallSSH makes ssh on the lab's nodes run the given rollcall-lab binary, so that mpirun and mpiexec can start
// processes on other nodes.
func (c *Cluster) InstallSSH(labBinary string) error {
	dir := binDir(c.options.Lab)
	next := filepath.Join(dir, fmt.Sprintf(".ssh.%d", os.Getpid()))
	target, err := filepath.Abs(labBinary)
	if err == nil {
		err = errors.Join(makeDir(dir, 0o755), os.Symlink(target, next))
	}
	if err == nil {
		err = os.Rename(next, filepath.Join(dir, "ssh"))
	}
	if err != nil {
		return fmt.Errorf("install ssh in lab %s: %w", c.options.Lab, err)
	}
	return nil
}

// RemoteShell runs a shell command on a node with the caller's standard streams, and returns its exit status. It
// behaves like ssh in two ways that matter to launchers. If ctx ends, the command keeps running. If the node crashes,
// the caller learns nothing: RemoteShell blocks until ctx ends, the node boots or the lab is removed.
func (c *Cluster) RemoteShell(ctx context.Context, name, script string) (int, error) {
	const connectionLost = 255 // This is the status of ssh itself.
	n, err := c.Node(name)
	if err != nil {
		return 0, err
	}
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := c.StartOn(name, cmd); err != nil {
		return 0, err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case <-ctx.Done():
		return connectionLost, nil
	case <-exited:
	}
	if status := cmd.ProcessState.ExitCode(); status >= 0 && !exists(n.offFile()) {
		return status, nil
	}
	for exists(n.offFile()) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	return connectionLost, nil
}

// environment returns env with the variables that a command on a node needs. It removes the marker, because a launcher
// would copy the marker to other nodes.
func (c *Cluster) environment(env []string) []string {
	lab, path := c.options.Lab, "/usr/sbin:/usr/bin:/sbin:/bin"
	var kept []string
	for _, entry := range env {
		switch name, value, _ := strings.Cut(entry, "="); name {
		case "PATH":
			path = value
		case markerVariable, LabVariable, "ROLLCALL_SOCKET", "ROLLCALL_CONFIG", "TMPDIR", "ROLLCALL_TMPDIR":
		default:
			kept = append(kept, entry)
		}
	}
	return append(kept, LabVariable+"="+lab, "PATH="+searchPath(lab, path),
		"ROLLCALL_SOCKET="+publish.DefaultSocket, "ROLLCALL_CONFIG="+filepath.Join(localDir, "rollcall.toml"),
		"TMPDIR="+filepath.Join(localDir, "tmp"), "ROLLCALL_TMPDIR="+filepath.Join(localDir, "tmp")) // The nodes share /tmp.
}

// searchPath returns path with the lab's own commands in front.
func searchPath(lab, path string) string {
	others := slices.DeleteFunc(filepath.SplitList(path), func(dir string) bool { return dir == binDir(lab) })
	return strings.Join(append([]string{binDir(lab)}, others...), ":")
}

// enter calls start on a thread that sees the named node as its host.
func (c *Cluster) enter(name string, start func() error) error {
	n, err := c.Node(name)
	if err != nil {
		return err
	}
	if exists(n.offFile()) {
		return fmt.Errorf("run a command on %s: the node is powered off; use the boot command", name)
	}
	err = errors.Join(makeDir(n.tempDir(), os.ModeSticky|0o777), os.MkdirAll(localDir, 0o755), n.ensureBootID())
	if err == nil {
		mount := func() error { return errors.Join(bind(n.Dir, localDir), n.disableDNS(), remountSysfs()) }
		boot := netlab.Boot{ID: n.bootID(), Hosts: hostsFile(n.Lab), Hostname: c.options.hostname(name), Mount: mount}
		boot.HidesProcesses = c.options.HidesProcesses
		err = c.network.RunBooted(name, boot, start)
	}
	if err != nil {
		return fmt.Errorf("run a command on %s: %w", name, err)
	}
	return nil
}

// disableDNS makes the C library resolve host names from /etc/hosts alone, because a node cannot reach a name server.
func (n *Node) disableDNS() error {
	const system = "/etc/nsswitch.conf"
	text, err := os.ReadFile(system)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	own := filepath.Join(n.Dir, "nsswitch.conf")
	// Commands that start simultaneously write the same bytes. Replacing the file would detach it from their mounts.
	f, err := os.OpenFile(own, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(regexp.MustCompile(`(?m)^hosts:.*$`).ReplaceAll(text, []byte("hosts: files")))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return bind(own, system)
}

// remountSysfs makes /sys list the devices of the calling thread's network namespace. It keeps the file systems below
// /sys/fs, which contain the cgroups and the lab's BPF pins.
func remountSysfs() error {
	kept, err := unix.OpenTree(unix.AT_FDCWD, "/sys/fs", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return fmt.Errorf("copy the mounts below /sys/fs: %w", err)
	}
	defer unix.Close(kept)
	// EBUSY means that the right sysfs is already mounted, because the caller runs on the same node.
	if err := unix.Mount("sysfs", "/sys", "sysfs", 0, ""); err == unix.EBUSY {
		return nil
	} else if err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	if err := unix.MoveMount(kept, "", unix.AT_FDCWD, "/sys/fs", unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("restore the mounts below /sys/fs: %w", err)
	}
	return nil
}

func bind(source, target string) error {
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", source, target, err)
	}
	return nil
}

// makeDir creates a directory if necessary, and sets its mode regardless of the umask.
func makeDir(path string, mode os.FileMode) error {
	return errors.Join(os.MkdirAll(path, mode), os.Chmod(path, mode))
}
