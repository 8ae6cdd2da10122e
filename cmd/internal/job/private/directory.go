package private

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/names"
)

const (
	// directoryPrefix begins the name of the cluster's directory. The clients in view/ check the owner of such a directory.
	directoryPrefix = "rollcall-private-"
	socketName      = "rollcall.sock"
	// membersName is the file that holds the Directory.
	membersName = "members"
	// parentMax is the length limit of a parent directory in bytes, because the path of a Unix socket has only 107.
	parentMax = 58
)

// IsSocket reports whether a path names the socket of a private cluster, which may have ended.
func IsSocket(socket string) bool {
	return strings.HasPrefix(filepath.Base(filepath.Dir(socket)), directoryPrefix)
}

// Read returns the description of the private cluster with the given socket. It rejects another user's directory,
// because any user can take the name of one that was removed.
func Read(socket string) (*Directory, error) {
	dir, err := OpenOwn(filepath.Dir(socket), syscall.O_DIRECTORY)
	if err != nil {
		return nil, fmt.Errorf("find the job's private cluster: %w", err)
	}
	defer dir.Close()
	fd, err := unix.Openat(int(dir.Fd()), membersName, unix.O_RDONLY|unix.O_CLOEXEC, 0) // The path may lead elsewhere by now.
	if err != nil {
		return nil, fmt.Errorf("find the job's private cluster: open %s in %s: %w", membersName, dir.Name(), err)
	}
	f := os.NewFile(uintptr(fd), filepath.Join(dir.Name(), membersName))
	defer f.Close()
	var d Directory
	if text, err := io.ReadAll(io.LimitReader(f, messageMax)); err != nil || !decode(text, &d) {
		return nil, errors.Join(fmt.Errorf("find the job's private cluster: %s is damaged", f.Name()), err)
	}
	return &d, nil
}

// Finder returns a function that maps a name or an address to its member, or to nil.
func (d *Directory) Finder() func(host string) *Member {
	known, members := names.Hosts{}, map[string]*Member{}
	add := func(name string, m *Member) {
		if members[name] == nil {
			known.Add(name)
			members[name] = m
		}
	}
	for i := range d.Members { // A member's name takes precedence over another member's alias.
		add(d.Members[i].Name, &d.Members[i])
	}
	for i, m := range d.Members {
		for _, alias := range append(slices.Clone(m.Aliases), m.Address.String()) {
			add(alias, &d.Members[i])
		}
	}
	return func(host string) *Member { return members[known.Find(host)] }
}

// OpenOwn opens a file or a directory for reading, unless it is a link or belongs to another user.
func OpenOwn(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|flags, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		f.Close()
		return nil, fmt.Errorf("%s belongs to another user", path)
	}
	return f, nil
}

// zfsMagic is the type of a ZFS file system, which package unix lacks.
const zfsMagic = 0x2fc12fc1

// localFileSystems lists the types of file systems that nodes do not share.
var localFileSystems = []uint32{
	unix.TMPFS_MAGIC, unix.RAMFS_MAGIC, unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic,
}

// isUsableParent reports whether a directory can contain the directory of a private cluster. It must be local, because
// all nodes use the same path. Other users must not be able to rename its entries.
func isUsableParent(path string) bool {
	var fs unix.Statfs_t
	if !filepath.IsAbs(path) || len(path) > parentMax || unix.Statfs(path, &fs) != nil {
		return false
	}
	if target, err := filepath.EvalSymlinks(path); err != nil || !isProtected(target) { // A link has other ancestors.
		return false
	}
	isFull := fs.Blocks > 0 && fs.Bavail == 0
	return isProtected(path) && !isFull && slices.Contains(localFileSystems, uint32(fs.Type)) && unix.Access(path, unix.W_OK|unix.X_OK) == nil
}

// isProtected reports whether only the caller and root can rename the caller's entries in a directory and in its
// ancestors. The sticky bit does not restrict a directory's owner.
func isProtected(path string) bool {
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil {
		return false
	}
	hasOtherOwner := stat.Uid != 0 && int(stat.Uid) != os.Geteuid()
	hasOtherWriters := stat.Mode&(unix.S_IWGRP|unix.S_IWOTH) != 0 && stat.Mode&unix.S_ISVTX == 0
	if hasOtherOwner || hasOtherWriters {
		return false
	}
	return path == "/" || isProtected(filepath.Dir(path))
}

// directoryPattern matches the names that newPlan chooses for a cluster's directory.
const directoryPattern = directoryPrefix + `[a-z0-9]{16}`

var (
	directoryName = regexp.MustCompile(`^` + directoryPattern + `$`)
	// hostfileName matches the names that CreateHostfile chooses. Its group is the name of the cluster's directory.
	hostfileName = regexp.MustCompile(`^(` + directoryPattern + `)\.hostfile-[0-9]+$`)
)

// CreateHostfile creates the wrapper's host file next to the cluster's directory. A keeper removes the file once it
// has content and is closed, as after SIGKILL, and that directory is gone. The file is not in the directory, because it
// must outlast a killed keeper.
func (d *Directory) CreateHostfile() (*os.File, error) {
	f, err := os.CreateTemp(filepath.Dir(d.Path), filepath.Base(d.Path)+".hostfile-")
	if err != nil {
		return nil, err
	}
	if err := lock(f); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return f, nil
}

// lock marks a file or a directory as used until it is closed. It fails if another process uses it.
func lock(f *os.File) error {
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return nil
}

// sweep removes the user's directories whose keeper no longer runs, and the host files whose wrapper no longer runs.
// A directory remains only after a power failure, or if the keeper and its janitor got SIGKILL together.
func sweep(parent string) {
	entries, _ := os.ReadDir(parent) // The next keeper tries again.
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), directoryPrefix) {
			continue
		}
		f, err := OpenOwn(filepath.Join(parent, entry.Name()), syscall.O_NONBLOCK)
		if err != nil {
			continue
		}
		if mayBeAbandoned(f) && lock(f) == nil {
			_ = os.RemoveAll(f.Name())
		}
		f.Close()
	}
}

// mayBeAbandoned reports whether f is a cluster's directory or host file that only a lock can still mark as used. The
// creator takes that lock before it writes.
func mayBeAbandoned(f *os.File) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	if info.IsDir() {
		_, err = os.Stat(filepath.Join(f.Name(), membersName))
		return err == nil && directoryName.MatchString(info.Name()) // A user's copy has another name.
	}
	match := hostfileName.FindStringSubmatch(info.Name())
	if match == nil || info.Size() == 0 {
		return false
	}
	// A script can replace the locked file, as sed -i does, or copy it to other nodes. Its job then has the directory.
	_, err = os.Lstat(filepath.Join(filepath.Dir(f.Name()), match[1]))
	return errors.Is(err, os.ErrNotExist)
}

// janitorScript removes a directory when its standard input ends. It ignores the signals that Slurm sends to all
// processes of a job.
const janitorScript = `trap '' HUP INT QUIT ABRT USR1 USR2 ALRM TERM XCPU TSTP; read -r line; rm -rf -- "$0"`

// home is the directory of a private cluster on one node. Only its user can enter it, and thus reach the daemon.
type home struct {
	lock *os.File // lock is the open directory. Its lock keeps sweep and systemd-tmpfiles away.
	// janitor is a small process that removes the directory if the keeper is killed. It waits until all copies of
	// lifeline are closed.
	janitor  *exec.Cmd
	lifeline *os.File
}

// createHome creates the directory. It fails if the name is taken.
func createHome(d *Directory) (*home, error) {
	if err := os.Mkdir(d.Path, 0o700); err != nil {
		return nil, err
	}
	h := &home{}
	if err := h.furnish(d); err != nil {
		return nil, errors.Join(err, os.RemoveAll(d.Path), h.release())
	}
	return h, nil
}

func (h *home) furnish(d *Directory) (err error) {
	if h.lock, err = OpenOwn(d.Path, syscall.O_DIRECTORY); err != nil {
		return err
	}
	if err := lock(h.lock); err != nil {
		return err
	}
	input, lifeline, err := os.Pipe()
	if err != nil {
		return err
	}
	defer input.Close()
	janitor := exec.Command("/bin/sh", "-c", janitorScript, d.Path)
	janitor.Env, janitor.Stdin, janitor.SysProcAttr = childEnvironment(), input, &syscall.SysProcAttr{Setsid: true}
	if err := janitor.Start(); err != nil {
		return errors.Join(err, lifeline.Close())
	}
	h.janitor, h.lifeline = janitor, lifeline
	return os.WriteFile(filepath.Join(d.Path, membersName), encode(d), 0o600)
}

// remove removes the directory, unless it has done so before.
func (h *home) remove() {
	const attemptsMax = 3 // A running daemon can create a file meanwhile.
	if h.janitor == nil {
		return
	}
	for range attemptsMax {
		if os.RemoveAll(h.lock.Name()) == nil {
			break
		}
	}
	_ = h.release()
}

// release ends the janitor, and closes the directory.
func (h *home) release() error {
	if h.janitor != nil {
		_ = h.janitor.Process.Kill()
		_ = h.janitor.Wait()
		h.lifeline.Close()
		h.janitor = nil
	}
	if h.lock == nil {
		return nil
	}
	return h.lock.Close()
}

// childEnvironment returns the environment of a keeper's children. The user's variables could change how they behave.
// The job's ID shows a guard that they are not ranks with a cleared environment.
func childEnvironment() []string {
	return []string{"PATH=" + os.Getenv("PATH") + ":/usr/bin:/bin", "SLURM_JOB_ID=" + os.Getenv("SLURM_JOB_ID")}
}
