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

// pinned are the maps that outlive the daemon. Keys do not: they are in the programs' reach
// but under no name. A file system of pins takes no other files, and no dots in names.
var pinned = []string{
	MapGroup, mapTally, mapMember, mapLock, mapTimer, mapEvents, mapStats, mapXDPProgs, mapTCProgs, mapXDPLogic, mapTCLogic, mapPeer, mapPace,
}

// PinPath is where a cluster's pins are. Names of clusters have no underscore, so that
// the paths of the lock and of pins under construction are free.
func PinPath(pinDir, cluster string) string { return filepath.Join(pinDir, cluster) }

// preparePinDir makes the directory of all clusters, on a bpffs.
func preparePinDir(pinDir string) error {
	mounted, err := OnBPFFS(pinDir)
	if err != nil {
		return err
	}
	if !mounted {
		at := pinDir
		if strings.HasPrefix(pinDir, "/sys/fs/bpf/") {
			at = "/sys/fs/bpf"
		}
		return fmt.Errorf("pin directory %s is not on a BPF file system: run `mount -t bpf bpf %s`", pinDir, at)
	}
	if err := os.MkdirAll(pinDir, 0o750); err != nil {
		return fmt.Errorf("make pin directory %s: %w", pinDir, err)
	}
	return nil
}

// lockPins keeps a second daemon off the cluster's pins for as long as the file is open.
func lockPins(pinDir, cluster string) (*os.File, error) {
	path := PinPath(pinDir, cluster) + "_lock"
	for {
		if err := os.MkdirAll(path, 0o750); err != nil {
			return nil, fmt.Errorf("make lock: %w", err)
		}
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // unlocked and removed just now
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
			return nil, fmt.Errorf("look at lock: %w", err)
		}
		if found, err := os.Stat(path); err == nil && os.SameFile(locked, found) {
			return f, nil
		}
		f.Close() // removed between open and lock
	}
}

// unlockPins removes a lock that nothing is pinned behind any more, and the directory of all clusters when it is empty.
func unlockPins(lock *os.File) {
	os.Remove(lock.Name())
	os.Remove(filepath.Dir(lock.Name()))
	lock.Close()
}

// loadPins opens the pinned maps of an earlier daemon, or returns none where there are none.
func loadPins(dir string) (map[string]*ebpf.Map, error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	maps := make(map[string]*ebpf.Map)
	for _, name := range append([]string{mapDoor}, pinned...) {
		m, err := ebpf.LoadPinnedMap(filepath.Join(dir, name), nil)
		if errors.Is(err, fs.ErrNotExist) && !slices.Contains([]string{mapDoor, MapGroup, mapXDPProgs, mapTCProgs}, name) {
			continue // of a version that had none: another layout, which is carried over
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

// pinAll pins the maps in a directory that appears complete or not at all.
func pinAll(dir string, maps map[string]*ebpf.Map, door *ebpf.Map) error {
	next := dir + "_new"
	if err := os.RemoveAll(next); err != nil {
		return fmt.Errorf("remove what an unfinished start left: %w", err)
	}
	if err := os.Mkdir(next, 0o750); err != nil {
		return fmt.Errorf("make pin directory: %w", err)
	}
	if err := door.Pin(filepath.Join(next, mapDoor)); err != nil {
		return fmt.Errorf("pin %s: %w", mapDoor, err)
	}
	for _, name := range pinned {
		if err := maps[name].Pin(filepath.Join(next, name)); err != nil {
			return fmt.Errorf("pin %s: %w", name, err)
		}
	}
	if err := os.Rename(next, dir); err != nil {
		return fmt.Errorf("put pins in place: %w", err)
	}
	return nil
}

// replacePin has a name in dir lead to another map, at once.
func replacePin(dir, name string, m *ebpf.Map) error {
	next := filepath.Join(dir, name+"_next")
	if err := os.RemoveAll(next); err != nil {
		return fmt.Errorf("remove what an unfinished start left: %w", err)
	}
	if err := m.Pin(next); err != nil {
		return fmt.Errorf("pin %s: %w", name, err)
	}
	if err := os.Rename(next, filepath.Join(dir, name)); err != nil {
		return fmt.Errorf("put the pin of %s in place: %w", name, err)
	}
	return nil
}

// Detach ends what a cluster's daemon left in the kernel: door, filter, the qdisc where it
// was ours and is empty, multicast address, pins. The node answers no frame from then on.
// It is to be called in the network namespace of the interface, while no daemon runs.
func Detach(pinDir, cluster string) error {
	dir := PinPath(pinDir, cluster)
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

// DetachAll detaches every cluster that is pinned under pinDir, and tells which they were.
func DetachAll(pinDir string) ([]string, error) {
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

// removePins takes off the door and removes the pins; the caller holds the lock.
func removePins(dir string) error {
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapDoor), nil)
	if err != nil {
		return fmt.Errorf("open the record of what is attached: %w", err)
	}
	defer m.Close()
	for rail := range int(m.MaxEntries()) {
		d, err := readDoor(m, rail)
		if err != nil {
			return err
		}
		if err := removeDoor(dir, rail, &d); err != nil {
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

// removeDoor takes the door of a rail off its interface, which may be gone by now, by whichever way it hangs: after
// an upgrade or the opposite there may be two.
func removeDoor(dir string, rail int, d *door) error {
	for _, pin := range []string{pinXDPLink, pinTCXLink} {
		if err := removeLink(filepath.Join(dir, pinOf(pin, rail))); err != nil {
			return err
		}
	}
	if err := removeFilter(dir, rail, d); err != nil {
		return err
	}
	d.Attach = attachedNot
	return nil
}

// leaveMulticast takes the group's address, which the register tells, off a rail's interface.
func leaveMulticast(dir string, rail int, d door) error {
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, MapGroup), nil)
	if err != nil {
		return fmt.Errorf("open the register: %w", err)
	}
	defer m.Close()
	var r rules.Register
	if int(m.ValueSize()) != len(plane.BytesOf(&r)) {
		return nil // of another layout: an address too many does no harm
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
