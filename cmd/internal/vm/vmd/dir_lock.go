package vmd

import (
	"context"
	"fmt"
	"io/fs"
	"os"

	"rollcall/cmd/internal/vm/vmhost"
)

// lockDir creates the directory for VMs and locks it as vmhost.LockDir does.
func lockDir(dir, heartbeat string) (unlock func(), _ error) {
	if err := vmhost.CheckDir(dir); err != nil {
		return nil, err
	}
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("create the directory for VMs: %w", err)
	}
	if err := vmhost.CheckDir(dir); err != nil { // In a parent such as /tmp, a user may have created it first.
		return nil, err
	}
	return vmhost.LockDir(dir, heartbeat)
}

// dirLock is the lock on the directory for VMs. The zero value holds no lock.
type dirLock struct {
	locked fs.FileInfo // locked identifies the directory, which a mount can hide.
	unlock func()
}

// acquire locks the directory that is now at dir, instead of any earlier one.
func (l *dirLock) acquire(dir, heartbeat string) (err error) {
	l.release()
	if l.unlock, err = lockDir(dir, heartbeat); err == nil {
		l.locked, err = os.Stat(dir)
	}
	return err
}

func (l *dirLock) release() {
	if l.unlock != nil {
		l.unlock()
	}
	*l = dirLock{}
}

// followDir takes the directory for VMs over again if another one has taken its place, as after a late mount. It
// returns an error if this process must not manage that directory.
func (rec *reconciler) followDir(ctx context.Context) error {
	now, err := os.Stat(rec.dir)
	if err != nil || rec.lock == nil || os.SameFile(now, rec.lock.locked) {
		return nil // If the directory is gone, the next start of a VM creates it or reports the error.
	}
	rec.log.Warn().Str("folder", rec.dir).Msg("another directory has taken the place of dir; any files in the earlier one are out of reach")
	if err := rec.lock.acquire(rec.dir, rec.heartbeatPath); err != nil {
		return err
	}
	dirs, err := listVMDirs(rec.dir)
	if err != nil {
		return fmt.Errorf("list the VM directories: %w", err)
	}
	for id, dir := range dirs {
		if rec.vms[id] != nil || rec.findIncoming(id) != nil || id == trialID {
			continue
		}
		m := newVM(dir, id)
		if err := rec.adoptVM(ctx, m); err != nil {
			return err
		}
		rec.vms[id] = m
		if m.guest != nil {
			rec.watch(ctx, m)
		}
	}
	rec.wake()
	return nil
}
