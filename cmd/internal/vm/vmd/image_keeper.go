package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/vm/image"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// The absence of a disk does not prove that its kept image can go, because an operator may have moved the disk aside, and
// another host may be renaming it. A kept image is therefore deleted only after a host has deleted its disk, and only if
// no copy of that disk is left.

// releasedSuffix follows the ID of a deleted disk in the name of a file in its store.
const releasedSuffix = ".released"

// A signal on these channels means that this process has deleted or retained a disk. Each keeper has its own.
var localDisksChanged, sharedDisksChanged = make(chan struct{}, 1), make(chan struct{}, 1)

func wakeKeepers() {
	notify(localDisksChanged)
	notify(sharedDisksChanged)
}

// releaseImage records that the disk with the given ID, which was at path, has been deleted.
func releaseImage(path, id string) {
	// Without the record, the image merely stays.
	if os.WriteFile(filepath.Join(storeOf(path), id+releasedSuffix), nil, 0o600) == nil {
		wakeKeepers()
	}
}

// imageKeeper keeps the images of disks that have none yet, without waiting for their next start, and deletes the
// images of deleted disks. It blocks if the storage hangs, so it has a goroutine of its own.
type imageKeeper struct {
	roots  []string // roots lists the directories that contain the disks and their stores.
	images string   // images is the directory of the operator's images.
	log    zerolog.Logger
	// check, if not nil, returns an error if the storage must not be used.
	check func() error
	// status is the latest message about the disks without a kept image.
	status string
	// unconverted counts the disks that did not name their kept images in the latest keepAll.
	unconverted int
}

// keeperInterval is the time until the keeper tries again.
const keeperInterval = time.Minute

// keepImages runs the keepers of the local and the shared disks until ctx is canceled.
func (rec *reconciler) keepImages(ctx context.Context) {
	if d := rec.disks; d != nil {
		shared := &imageKeeper{roots: []string{d.dir}, images: rec.images, log: rec.log, check: func() error {
			_, err := d.verify()
			return err
		}}
		go shared.run(ctx, sharedDisksChanged)
	}
	local := &imageKeeper{roots: append([]string{rec.dir}, rec.retention.former...), images: rec.images, log: rec.log}
	local.run(ctx, localDisksChanged)
}

// run works until all disks have their images, and again after each change. Each start keeps the image of its own disk.
func (k *imageKeeper) run(ctx context.Context, changed <-chan struct{}) {
	for isComplete := false; ; {
		var retry <-chan time.Time
		if k.check != nil && k.check() != nil { // The probe of the storage reports that.
			retry = time.After(storageProbeInterval)
		} else {
			err := k.collect()
			if err != nil {
				k.log.Warn().Err(err).Msg("failed to delete the kept images of deleted disks")
			}
			if !isComplete || k.unconverted > 0 {
				isComplete = k.report(k.keepAll(ctx))
			}
			if err != nil || !isComplete {
				retry = time.After(keeperInterval)
			}
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// report logs the result of keepAll if it has changed, and reports whether all disks have their images.
func (k *imageKeeper) report(failures []error) bool {
	message, level := "kept the images of all disks", zerolog.InfoLevel
	if len(failures) > 0 {
		message = fmt.Sprintf("failed to keep the images of %d disks, so do not replace them yet; the first is %v", len(failures), failures[0])
		level = zerolog.WarnLevel
	}
	if message != k.status {
		k.log.WithLevel(level).Str("folder", k.roots[0]).Msg(message)
	}
	k.status = message
	return len(failures) == 0
}

// keepAll keeps the image of each disk that has none, and returns an error for each disk for which that fails.
func (k *imageKeeper) keepAll(ctx context.Context) (failures []error) {
	k.unconverted = 0
	for _, root := range k.roots {
		active, activeErr := listActiveDisks(root)
		retained, retainedErr := listDiskFiles(filepath.Join(root, retainedDir))
		if err := errors.Join(activeErr, retainedErr); err != nil {
			failures = append(failures, err)
		}
		for _, path := range append(active, retained...) {
			if err := k.keep(ctx, path); err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", path, err))
			}
		}
	}
	return failures
}

// keep keeps the image of the disk at path. It writes no label, because the disk's VM may be running on another host.
// It converts only a retained disk, which may never start again, so that qemu-img reads it correctly.
func (k *imageKeeper) keep(ctx context.Context, path string) error {
	l, err := readLabel(path)
	switch {
	case err != nil:
		return err
	case l == nil && isUnlabeledDiskOfVM(path):
		return errors.New("it has no label, which shows the image that it needs")
	case l == nil || l.Image == "":
		return nil
	}
	if kept := l.keptImage(path); kept == "" || !diskExists(kept) {
		if err := l.keepImage(ctx, path, k.images); err != nil {
			return err
		}
	}
	switch {
	case l.Image == l.keptImage(path):
		return nil
	case !isRetained(path):
		k.unconverted++
		return nil
	}
	if err := l.keepImage(ctx, path, k.images); err != nil { // This verifies the kept image.
		return err
	}
	return qemu.SetImage(path, l.keptImage(path))
}

// isUnlabeledDiskOfVM reports whether a file without a label is a VM's disk that depends on an operator's image.
func isUnlabeledDiskOfVM(path string) bool {
	info, err := os.Stat(path)
	header, _ := describeDisk(path)
	return err == nil && info.Sys().(*syscall.Stat_t).Uid >= firstUser && header.Image != "" && header.Checksum == ""
}

// listDiskFiles returns the paths of the files in dir that are named like disks.
func listDiskFiles(dir string) (paths []string, _ error) {
	names, err := listCurrent(dir)
	for _, name := range names {
		if strings.HasSuffix(name, diskSuffix) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths, err
}

// listActiveDisks returns the paths at which root may have a local or shared disk that is not retained, or an
// operator's copy of one.
func listActiveDisks(root string) ([]string, error) {
	paths, err := listDiskFiles(root)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if e.IsDir() {
			paths = append(paths, filepath.Join(root, e.Name(), diskFile))
		}
	}
	return paths, err
}

// collect deletes the kept images of deleted disks, and what an interrupted host has left in the stores.
func (k *imageKeeper) collect() (err error) {
	for _, root := range k.roots {
		store := filepath.Join(root, storeDir)
		err = errors.Join(err, k.collectReleased(store))
		if unlock, _ := tryLockStore(store); unlock != nil {
			removeLeftovers(store)
			unlock()
			_ = syscall.Rmdir(store) // This fails unless the store is empty.
		}
	}
	return err
}

func (k *imageKeeper) collectReleased(store string) error {
	names, err := listStore(store)
	released := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasSuffix(name, releasedSuffix) })
	if err != nil || len(released) == 0 {
		return err
	}
	existing, err := k.existingDisks()
	if err != nil {
		return err
	}
	for _, record := range released {
		id := strings.TrimSuffix(record, releasedSuffix)
		for _, name := range names {
			dir := filepath.Join(store, name)
			if existing[id] || filepath.Ext(name) != "."+id || keptChecksum(topLayer(dir)) == "" {
				continue
			}
			if err := removeKept(dir); err != nil {
				return err
			}
		}
		if err := removeIfExists(filepath.Join(store, record)); err != nil {
			return err
		}
	}
	return nil
}

// existingDisks returns the IDs of all disks in the roots, or an error if it cannot read one of them.
func (k *imageKeeper) existingDisks() (map[string]bool, error) {
	ids := map[string]bool{}
	listRetained := func(root string) ([]string, error) { return listDiskFiles(filepath.Join(root, retainedDir)) }
	// The second listing of the active disks finds one that was restored meanwhile.
	for _, list := range []func(string) ([]string, error){listActiveDisks, listRetained, listActiveDisks} {
		for _, root := range k.roots {
			paths, err := list(root)
			if err != nil {
				return nil, err
			}
			for _, path := range paths {
				id, err := image.DiskID(path)
				if err != nil && !errors.Is(err, fs.ErrNotExist) {
					return nil, err
				}
				ids[id] = true
			}
		}
	}
	return ids, nil
}

// leftoverAge is the age at which a copy that no disk has taken counts as abandoned.
const leftoverAge = time.Hour

// removeLeftovers removes the directories of a store that belong to no disk. The caller must hold the store's lock. A
// host that is still linking files into such a directory merely tries again.
func removeLeftovers(store string) {
	names, _ := listStore(store)
	for _, name := range names {
		dir := filepath.Join(store, name)
		info, err := os.Stat(dir)
		isAbandoned := err == nil && strings.HasSuffix(name, untakenSuffix) && time.Since(info.ModTime()) > leftoverAge
		if isAbandoned || strings.HasPrefix(name, unfinishedPrefix) {
			_ = removeKept(dir) // The next call tries again.
		}
	}
}

// missingImage returns the path of the image that the disk at path needs if neither it nor a kept image exists, and ""
// otherwise.
func (l *diskLabel) missingImage(path string) string {
	for _, file := range []string{cmp.Or(l.keptImage(path), l.Image), l.Image, l.sourceImage()} {
		if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
			return ""
		}
	}
	return l.sourceImage()
}
