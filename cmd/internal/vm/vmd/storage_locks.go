package vmd

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmhost"
)

// QEMU's lock keeps a second host from writing to a disk only if locks cross hosts, which many file systems do not
// offer by default. The hosts therefore test that. Each host locks its own file in locksDir, and rewrites the file at
// every probe for as long as it holds the lock. It then examines the files of other hosts:
//
//   - If one of them is locked, locks work on this host.
//   - If they keep changing although they are not locked, locks are local. The host then refuses the storage until it
//     sees a lock, even after a restart.
//   - Otherwise no other host takes part at present, and the host's previous result stands. Without one, its locks are
//     untested, and it starts only VMs that no other host has had before it.
//
// A host takes a disk over only if locks work on both hosts (see checkExclusive).

const (
	// lockTestTime is long enough to see lockChangesMin changes by a host that probes every storageProbeInterval.
	lockTestTime = 15 * time.Second
	// lockChangesMin is the number of changes that prove locks to be local. A single change may come from a host that
	// released its lock just before the test.
	lockChangesMin = 2
	// lockSampleMax is the number of files that one probe examines, which limits the load from many hosts.
	lockSampleMax = 8
	// lockFileSize is the size of every lock file in bytes, so that rewriting one needs no space.
	lockFileSize = 128
)

// lockStamp is the content of a host's file in locksDir.
type lockStamp struct {
	Session string `json:"session"` // Session identifies one uninterrupted hold of the lock.
	Count   uint64 `json:"count"`   // Count is the number of writes in the session.
	Works   bool   `json:"works"`   // Works is set if the host's latest result is that locks work.
}

// lockTest is a host's state in the test. It applies to one mount of the storage, and changes only under
// verifyMu.
type lockTest struct {
	began atomic.Pointer[time.Time] // began is when the session or the first attempt began, or nil.
	works atomic.Bool               // works is own.Works as of the end of the latest round.
	ended atomic.Bool               // ended is set once this session has seen the lock on another host's file.

	file    *os.File // file is this host's locked file, or nil.
	own     lockStamp
	seen    map[string]lockStamp // seen holds the latest stamp of each host whose file was not locked.
	changes int                  // changes counts the changes of those stamps.
}

func (d *sharedDisks) lockFile(host string) string { return filepath.Join(d.dir, locksDir, host) }

// testLocks does one round of the test, and returns an error if locks are known not to work.
func (d *sharedDisks) testLocks() error {
	if len(d.others) == 0 {
		return nil
	}
	t, verdict := &d.locks, filepath.Join(d.local, vmhost.LocalLocksFile)
	t.began.CompareAndSwap(nil, new(time.Now()))
	if err := d.holdLock(); err != nil {
		return fmt.Errorf("%s does not support file locks (%w): %s", filepath.Dir(d.dir), err, vmhost.LocalLocksRemedy)
	}
	var err error
	if !t.ended.Load() && d.seesOtherLock() {
		t.own.Works, t.changes, err = true, 0, removeIfExists(verdict)
		t.ended.Store(true)
	}
	if t.changes >= lockChangesMin {
		if _, missing := os.Stat(verdict); missing != nil {
			err = disk.ReplaceDurably(verdict, nil, 0o600)
		}
		if err == nil {
			t.changes = 0
		}
	}
	local := vmhost.CheckLocks(d.local, filepath.Dir(d.dir))
	t.own.Works = local == nil && t.changes < lockChangesMin && t.own.Works
	t.works.Store(t.own.Works)
	t.writeStamp()
	if local != nil {
		return fmt.Errorf("%w: %s", local, vmhost.LocalLocksRemedy)
	}
	if err != nil {
		return fmt.Errorf("record the result of the lock test: %w", err)
	}
	return nil
}

// holdLock makes sure that this host has the lock on its file, on the file system that is mounted now. It returns an
// error only if that file system has no locks. Other failures, such as a full disk, leave the test to the other hosts.
func (d *sharedDisks) holdLock() error {
	t, path := &d.locks, d.lockFile(d.node)
	if t.file != nil {
		held, heldErr := t.file.Stat()
		if found, err := os.Stat(path); err == nil && heldErr == nil && os.SameFile(held, found) {
			return nil
		}
		t.release()
	}
	before, _, _ := readLockFile(path)
	t.own = lockStamp{Session: rand.Text(), Works: before.Works}
	t.ended.Store(false)
	_ = os.Mkdir(filepath.Dir(path), 0o700)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil
	}
	if err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err == nil {
		t.file = f
		t.began.Store(new(time.Now()))
		return nil
	}
	f.Close()
	if errors.Is(err, unix.ENOLCK) || errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

func (t *lockTest) release() {
	t.file.Close()
	t.file = nil
}

// writeStamp changes this host's file. A failure ends the session, because that is how NFS reports a lost lock.
func (t *lockTest) writeStamp() {
	if t.file == nil {
		return
	}
	t.own.Count++
	text, _ := json.Marshal(t.own) // A lockStamp can always be encoded.
	if _, err := t.file.WriteAt(fmt.Appendf(nil, "%-*s\n", lockFileSize-1, text), 0); err != nil || t.file.Sync() != nil {
		t.release()
	}
}

// seesOtherLock examines the files of some other hosts, and reports whether one of them is locked.
func (d *sharedDisks) seesOtherLock() bool {
	t := &d.locks
	for _, host := range sample(d.otherTesters()) {
		stamp, locked, err := readLockFile(d.lockFile(host))
		if locked {
			return true
		}
		if err != nil {
			continue
		}
		if before := t.seen[host]; stamp.Session == before.Session && stamp.Count > before.Count {
			t.changes++
		}
		if t.seen == nil {
			t.seen = map[string]lockStamp{}
		}
		t.seen[host] = stamp
	}
	return false
}

// otherTesters returns the other hosts that have ever taken part in the test.
func (d *sharedDisks) otherTesters() []string {
	hosts, _ := listCurrent(filepath.Join(d.dir, locksDir))
	return slices.DeleteFunc(hosts, func(host string) bool { return host == d.node })
}

// sample shuffles names, and returns up to lockSampleMax of them.
func sample(names []string) []string {
	mathrand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), lockSampleMax)]
}

// readLockFile returns the stamp in a host's file, and whether the file is locked. locked is valid despite an error.
func readLockFile(path string) (stamp lockStamp, locked bool, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return stamp, false, err
	}
	defer f.Close()
	decodeErr := json.NewDecoder(io.LimitReader(f, lockFileSize)).Decode(&stamp)
	locked, err = vmhost.IsLocked(f)
	return stamp, locked, errors.Join(decodeErr, err)
}

// locksWork reports whether this host's locks are known to cross hosts, as of the latest call of verify.
func (d *sharedDisks) locksWork() bool { return d.locks.works.Load() }

// isTestingLocks reports whether this session has no result yet, and may soon have one. It never blocks.
func (d *sharedDisks) isTestingLocks() bool {
	began := d.locks.began.Load()
	return began != nil && !d.locks.ended.Load() && time.Since(*began) < lockTestTime
}

// hasUntestedLocks reports whether this host must run only VMs that no other host has had before it.
func (d *sharedDisks) hasUntestedLocks() bool { return len(d.others) > 0 && !d.locksWork() }

// checkReady returns an error unless this host may open disks on the storage, for a start or for a live migration. The
// host must have its file in locksDir, because other hosts would otherwise rely on its locks.
func (d *sharedDisks) checkReady() error {
	if _, err := d.verify(); err != nil {
		return err
	}
	if d.isTestingLocks() {
		return errTestingLocks
	}
	if len(d.others) == 0 {
		return nil
	}
	if _, err := os.Stat(d.lockFile(d.node)); err != nil {
		return &storageError{fmt.Errorf("the file for the lock test could not be created (%w): check that the storage has room and is writable", err)}
	}
	return nil
}

// reliesOnLocksOf reports whether this host may rely on the locks of another host, which may have failed since. A host
// has no file if an operator has declared it to be off, or if it has last run a release up to 0.4.
func (d *sharedDisks) reliesOnLocksOf(host string) bool {
	revalidate(filepath.Join(d.dir, locksDir))
	stamp, _, err := readLockFile(d.lockFile(host))
	return errors.Is(err, fs.ErrNotExist) || stamp.Works && d.locksWork()
}
