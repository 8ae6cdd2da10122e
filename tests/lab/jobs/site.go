// Package jobs runs a real parallel job on the nodes of a lab, and reports what its ranks do. The job counts primes and
// writes checkpoints; its source is in the directory programs. "rollcall-lab mpi" and the tests in tests/site/mpi use
// this package.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"rollcall/tests/lab/cluster"
)

// Site is a lab on which a runtime is installed.
type Site struct {
	*cluster.Cluster
	// Dir is a temporary directory that all nodes share. It contains the runtime's commands and the jobs' directories.
	// It is also the user's home, in which rollcall/bin leads to Rollcall's commands, as if the archive were unpacked.
	Dir string
	// Runtime is the software that is installed.
	Runtime Runtime

	ctx    context.Context
	env    []string // env is the environment of a user who logs in to a node.
	shells []net.Listener
	// shellPort is the port on which shells run the commands of user.
	shellPort int
	// user runs the jobs. It is nil if root does.
	user *syscall.Credential
}

// Launch starts a lab and installs a runtime on it. The rollcall command must be in the same directory as the daemon.
// Launch writes progress messages to out. The caller must call Down.
func Launch(ctx context.Context, out io.Writer, o cluster.Options, r Runtime) (*Site, error) {
	dir, err := os.MkdirTemp("", "rollcall-jobs-")
	if err != nil {
		return nil, err
	}
	// Events.Alive compares paths with those in /proc, which contain no links.
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return nil, err
	}
	s := &Site{Dir: dir, Runtime: r, ctx: ctx, shellPort: shellPort}
	if r.Unprivileged {
		s.user = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	if err := errors.Join(r.install(dir), s.giveToUser(dir)); err != nil {
		return nil, errors.Join(fmt.Errorf("install the runtime: %w", err), os.RemoveAll(dir))
	}
	if r.WithoutDaemons {
		s.Cluster, err = cluster.Build(o)
	} else {
		s.Cluster, _, err = cluster.Launch(ctx, out, o)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	commands, archive := filepath.Dir(s.Options().Daemon), filepath.Join(dir, "rollcall")
	if err := errors.Join(os.Mkdir(archive, 0o755), os.Symlink(commands, filepath.Join(archive, "bin"))); err != nil {
		return nil, errors.Join(err, s.Down())
	}
	path := []string{filepath.Join(dir, "programs"), commands, os.Getenv("PATH")}
	s.env = append([]string{"PATH=" + strings.Join(path, ":"), "HOME=" + dir}, r.Env...)
	for _, node := range s.Names() {
		if err := s.serveShell(node); err != nil {
			return nil, errors.Join(err, s.Down())
		}
	}
	return s, nil
}

// nobody is the ID of the user and the group that run unprivileged jobs.
const nobody = 65534

// AddUser returns the site as a second ordinary user sees it. Call it only once, and call Down only on the receiver.
func (s *Site) AddUser() (*Site, error) {
	other := &Site{Cluster: s.Cluster, Dir: s.Dir, Runtime: s.Runtime, ctx: s.ctx, shellPort: shellPort + 1}
	other.user = &syscall.Credential{Uid: nobody - 1, Gid: nobody - 1}
	other.env = append(slices.Clone(s.env), fmt.Sprint("LAB_SSH_PORT=", other.shellPort))
	err := os.Chmod(s.Dir, 0o755)
	for _, node := range s.Names() {
		err = errors.Join(err, other.serveShell(node))
	}
	s.shells = append(s.shells, other.shells...)
	return other, err
}

// giveToUser makes the jobs' user the owner of a file or a tree.
func (s *Site) giveToUser(root string) error {
	if s.user == nil {
		return nil
	}
	return filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(s.user.Uid), int(s.user.Gid)))
	})
}

// startAs starts a command on a node. The user is nil for root.
func (s *Site) startAs(user *syscall.Credential, node string, cmd *exec.Cmd) error {
	if user != nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user, Pdeathsig: syscall.SIGKILL}
	}
	return s.StartOn(node, cmd)
}

// Down ends all jobs, and removes the lab and the site's directory.
func (s *Site) Down() error {
	for _, l := range s.shells {
		l.Close()
	}
	return errors.Join(s.Cluster.Down(), os.RemoveAll(s.Dir))
}

// Reboot boots a crashed node, and waits until all nodes of the lab are members.
func (s *Site) Reboot(node string) error {
	if err := errors.Join(s.Kill(node), s.Boot(node), s.serveShell(node)); err != nil {
		return err
	}
	return s.AwaitAllAlive()
}

// AwaitAllAlive waits until all nodes of the lab are members.
func (s *Site) AwaitAllAlive() error {
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	w, err := s.Watch(s.Names()...)
	if err != nil {
		return err
	}
	defer w.Stop()
	_, err = w.AllAlive(ctx, s.Names()...)
	return err
}
