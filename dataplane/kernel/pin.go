package kernel

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// pinned lists the maps that outlive the daemon. The key map is not pinned, so only the programs can reach it. A BPF
// file system accepts no regular files, and no dots in names.
var pinned = []string{
	MapGroup, mapTally, mapMember, mapLock, mapTimer, mapEvents, mapStats, mapXDPProgs, mapTCProgs, mapXDPLogic, mapTCLogic, mapPeer, mapPace,
}

// PinPath returns the directory of a cluster's pins. Cluster names contain no underscore, so the names of the lock and
// of temporary directories cannot collide with them.
func PinPath(pinDir, cluster string) string { return filepath.Join(pinDir, cluster) }

// checkPinPath returns an error if a name in path contains a dot and is inside a BPF file system. The kernel rejects
// such a name with EPERM, which would be mistaken for missing privileges. The mount point itself may contain dots.
func checkPinPath(path string) error {
	for at := filepath.Clean(path); at != filepath.Dir(at); at = filepath.Dir(at) {
		name := filepath.Base(at)
		if name == ".." || !strings.Contains(name, ".") {
			continue
		}
		if inside, _ := onBPFFS(filepath.Dir(at)); inside {
			return fmt.Errorf("pin directory %s: the name %q contains a dot, which a BPF file system does not allow: choose a name without one",
				path, name)
		}
	}
	return nil
}

// MountCommand returns the shell command that puts pinDir on a BPF file system.
func MountCommand(pinDir string) string {
	if strings.HasPrefix(pinDir+"/", "/sys/fs/bpf/") {
		return "mount -t bpf bpf /sys/fs/bpf"
	}
	return fmt.Sprintf("mkdir -p %s && mount -t bpf bpf %[1]s", pinDir)
}

// preparePinDir creates the parent directory of all clusters' pins, which must be on a BPF file system.
func preparePinDir(pinDir string) error {
	mounted, err := OnBPFFS(pinDir)
	if err != nil {
		return err
	}
	if !mounted {
		return fmt.Errorf("pin directory %s is not on a BPF file system: run `%s`", pinDir, MountCommand(pinDir))
	}
	if err := os.MkdirAll(pinDir, 0o750); err != nil {
		return fmt.Errorf("create pin directory %s: %w", pinDir, err)
	}
	return nil
}

// lockPins locks a cluster's pins against other daemons until the returned file is closed.
func lockPins(pinDir, cluster string) (*os.File, error) {
	path := PinPath(pinDir, cluster) + "_lock"
	for {
		if err := os.MkdirAll(path, 0o750); err != nil {
			return nil, fmt.Errorf("create lock: %w", err)
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // The previous holder has just removed it.
		}
		if err != nil {
			return nil, fmt.Errorf("open lock: %w", err)
		}
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = fmt.Errorf("%w: another rollcalld (pid %s) serves cluster %s here: stop it first",
				plane.ErrServed, plane.LockHolder(f), cluster)
		}
		if err != nil {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		locked, err := f.Stat()
		if err != nil {
			f.Close()
			return nil, fmt.Errorf("stat lock: %w", err)
		}
		if found, err := os.Stat(path); err == nil && os.SameFile(locked, found) {
			return f, nil
		}
		f.Close() // It was removed between Open and Flock.
	}
}

// unlockPins removes the lock of a cluster that has no pins left, and the parent directory if it is then empty.
func unlockPins(lock *os.File) {
	os.Remove(lock.Name())
	os.Remove(filepath.Dir(lock.Name()))
	lock.Close()
}

// loadPins opens the pinned maps of an earlier daemon. It returns nil if there are none.
func loadPins(dir string) (map[string]*ebpf.Map, error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	maps := make(map[string]*ebpf.Map)
	for _, name := range append([]string{mapRecord}, pinned...) {
		m, err := ebpf.LoadPinnedMap(filepath.Join(dir, name), nil)
		if errors.Is(err, fs.ErrNotExist) && !slices.Contains([]string{mapRecord, MapGroup, mapXDPProgs, mapTCProgs}, name) {
			continue // The pins have another layout, which adopt migrates.
		}
		if err != nil {
			closeMaps(maps)
			return nil, fmt.Errorf("open pinned map %s: %w", filepath.Join(dir, name), err)
		}
		maps[name] = m
	}
	return maps, nil
}

func closeMaps(maps map[string]*ebpf.Map) {
	for _, m := range maps {
		m.Close()
	}
}

// pinAll pins the maps in a directory that appears atomically.
func pinAll(dir string, maps map[string]*ebpf.Map, record *ebpf.Map) error {
	next := dir + "_new"
	if err := os.RemoveAll(next); err != nil {
		return fmt.Errorf("remove the leftovers of an interrupted start: %w", err)
	}
	if err := os.Mkdir(next, 0o750); err != nil {
		return fmt.Errorf("create pin directory: %w", err)
	}
	if err := record.Pin(filepath.Join(next, mapRecord)); err != nil {
		return fmt.Errorf("pin %s: %w", mapRecord, err)
	}
	for _, name := range pinned {
		if err := maps[name].Pin(filepath.Join(next, name)); err != nil {
			return fmt.Errorf("pin %s: %w", name, err)
		}
	}
	if err := os.Rename(next, dir); err != nil {
		return fmt.Errorf("rename the new pin directory: %w", err)
	}
	return nil
}

// replacePin atomically pins m under a name in dir, replacing any existing pin.
func replacePin(dir, name string, m *ebpf.Map) error {
	next := filepath.Join(dir, name+"_next")
	if err := os.RemoveAll(next); err != nil {
		return fmt.Errorf("remove the leftovers of an interrupted start: %w", err)
	}
	if err := m.Pin(next); err != nil {
		return fmt.Errorf("pin %s: %w", name, err)
	}
	if err := os.Rename(next, filepath.Join(dir, name)); err != nil {
		return fmt.Errorf("rename the new pin of %s: %w", name, err)
	}
	return nil
}

// Detach removes everything that a cluster's daemon left in the kernel: the entry programs, the forwarders, the clock,
// the multicast membership, the pins, and the qdisc if Rollcall created it and it is empty. The node then answers no
// frames. Detach must be called in the interface's network namespace, and fails while a daemon is running.
func Detach(pinDir, cluster string) error {
	dir := PinPath(pinDir, cluster)
	if err := checkPinPath(dir); err != nil {
		return err
	}
	if _, err := os.Stat(dir); err != nil {
		return fmt.Errorf("detach cluster %s: nothing is pinned: %w", cluster, err)
	}
	lock, err := lockPins(pinDir, cluster)
	if err != nil {
		return fmt.Errorf("detach cluster %s: %w", cluster, err)
	}
	if err := removePins(dir); err != nil {
		lock.Close()
		return fmt.Errorf("detach cluster %s: %w", cluster, err)
	}
	unlockPins(lock)
	return nil
}

// DetachAll detaches every cluster that is pinned under pinDir, and returns the names of those that it detached.
func DetachAll(pinDir string) ([]string, error) {
	if err := checkPinPath(pinDir); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(pinDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("detach all: %w", err)
	}
	var done []string
	var errs []error
	for _, e := range entries {
		if !e.IsDir() || strings.Contains(e.Name(), "_") {
			continue
		}
		if err := Detach(pinDir, e.Name()); err != nil {
			errs = append(errs, err)
			continue
		}
		done = append(done, e.Name())
	}
	return done, errors.Join(errs...)
}

// removePins does the work of Detach. The caller must hold the lock.
func removePins(dir string) error {
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapRecord), nil)
	if err != nil {
		return fmt.Errorf("open the attach record: %w", err)
	}
	defer m.Close()
	for rail := range int(m.MaxEntries()) {
		d, err := readRecord(m, rail)
		if err != nil {
			return err
		}
		if err := detachRail(dir, rail, &d); err != nil {
			return err
		}
		if err := leaveMulticast(dir, rail, d); err != nil {
			return err
		}
	}
	if err := removeForwarders(filepath.Base(dir), nil); err != nil {
		return err
	}
	if err := removeClock(dir); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove pins: %w", err)
	}
	return nil
}

// detachRail detaches a rail's entry program in every mode, because there may be two after a crash.
// The interface may no longer exist.
func detachRail(dir string, rail int, d *attachRecord) error {
	for _, h := range []*hook{hookXDP, hookTC} {
		if err := detachHook(dir, rail, d, h); err != nil {
			return err
		}
	}
	d.Attach = modeNone
	return nil
}

// detachHook detaches a rail's entry program from one hook, if it is attached there.
func detachHook(dir string, rail int, d *attachRecord, h *hook) error {
	if h == hookXDP {
		return removeLink(filepath.Join(dir, pinOf(pinXDPLink, rail)))
	}
	if err := removeLink(filepath.Join(dir, pinOf(pinTCXLink, rail))); err != nil {
		return err
	}
	return removeFilter(dir, rail, d)
}

// leaveMulticast removes the multicast address of the register's group from a rail's interface.
func leaveMulticast(dir string, rail int, d attachRecord) error {
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, MapGroup), nil)
	if err != nil {
		return fmt.Errorf("open the register: %w", err)
	}
	defer m.Close()
	var r rules.Register
	if int(m.ValueSize()) != len(plane.BytesOf(&r)) {
		return nil // The layout differs, and a leftover address is harmless.
	}
	if err := m.Lookup(uint32(0), plane.BytesOf(&r)); err != nil {
		return fmt.Errorf("read the register: %w", err)
	}
	l, err := netlink.LinkByIndex(int(d.Ifindex))
	if err != nil || r.State == rules.RegisterVacant {
		return nil
	}
	if link := plane.LinkOf(l); !link.Layer().Ethernet {
		return nil
	}
	fd, err := plane.RequestSocket()
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := plane.Multicast(fd, unix.SIOCDELMULTI, l.Attrs().Name, plane.GroupMAC(r.Cluster, r.Level, r.Group, rail)); err != nil {
		return fmt.Errorf("leave the group's multicast address: %w", err)
	}
	return nil
}
