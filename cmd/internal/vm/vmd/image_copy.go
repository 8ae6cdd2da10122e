package vmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/image"
)

// These are parts of the names in a store (see kept_images.go).
const (
	untakenSuffix    = ".new"
	unfinishedPrefix = "new."
	storeLockFile    = "lock"
)

// imageCopy describes the copying of an image into a store.
type imageCopy struct {
	store    string
	checksum string   // checksum is the one under which the store keeps the image.
	from     string   // from is the path of the image.
	within   string   // within is the directory in which from and its backing files need not be public.
	original manifest // original describes the files at from.
}

// imageCopies holds the copies that this process makes, by their destination.
var imageCopies background[struct{}]

// copyImage copies an image, or returns errImagePending if ctx ends first. The copying continues in that case.
func copyImage(ctx context.Context, c *imageCopy) error {
	_, err := imageCopies.await(ctx, c.destination(), false, func() (struct{}, error) { return struct{}{}, c.run() })
	return err
}

func (c *imageCopy) destination() string { return filepath.Join(c.store, c.checksum+untakenSuffix) }

// run copies the image, unless another host has done so meanwhile.
func (c *imageCopy) run() error {
	unlock, err := lockStore(c.store)
	if err != nil {
		return err
	}
	defer unlock()
	if found, _, err := findKept(context.Background(), c.store, c.checksum); found != "" || err != nil {
		return err
	}
	removeLeftovers(c.store)
	return publishKept(c.destination(), 0o700, true, c.fill)
}

// fill writes the files of the image and their manifest into dir.
func (c *imageCopy) fill(dir string) error {
	layers, _, err := chainOf(c.from)
	if err != nil {
		return err
	}
	copies := make([]string, len(layers))
	for i, layer := range layers {
		copies[i] = filepath.Join(dir, layerNames[i:i+1])
		if err := copyLayer(c.within, layer, copies[i]); err != nil {
			return err
		}
	}
	m := c.original
	if sum, err := hashFiles(copies); err != nil {
		return err
	} else if sum != m.Checksum {
		return errImagePending // The image has changed meanwhile, which the next attempt finds.
	}
	if len(copies) > 1 {
		if m.Checksum, err = chainCopies(copies); err != nil {
			return err
		}
	}
	text, _ := json.Marshal(m) // Strings can always be encoded.
	return disk.Create(filepath.Join(dir, manifestFile), text, 0o400)
}

// chainCopies makes each file name the next one as its backing file, and returns their new checksum.
func chainCopies(files []string) (string, error) {
	for i, backing := range files[1:] {
		f, err := os.OpenFile(files[i], os.O_RDWR, 0)
		if err != nil {
			return "", err
		}
		if err := errors.Join(image.ShortenBacking(f, filepath.Base(backing)), f.Close()); err != nil {
			return "", err
		}
	}
	return hashFiles(files)
}

// copyLayer durably copies one file of an image, by a reflink if possible. The user who named the image must be allowed
// to read that file, as image.Open defines it.
func copyLayer(within, from, to string) error {
	real, err := filepath.EvalSymlinks(from) // image.Open would resolve ".." without regard to symbolic links.
	if err != nil {
		return err
	}
	in, err := image.Open(within, real)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if unix.IoctlFileClone(int(out.Fd()), int(in.Fd())) != nil {
		err = copySparse(out, in)
	}
	return errors.Join(err, out.Chmod(0o644), out.Sync(), out.Close())
}

// copyReserveMax limits the space that a copy leaves free for the running guests, in bytes. Below that limit, it leaves
// as much as it takes.
const copyReserveMax = 1 << 30

// copySparse copies a file, and leaves holes for its zeros.
func copySparse(out, in *os.File) error {
	info, err := in.Stat()
	if err != nil {
		return err
	}
	const blockSize = 512 // This is the unit of st_blocks.
	size := uint64(info.Sys().(*syscall.Stat_t).Blocks) * blockSize
	needed := size + min(size, copyReserveMax)
	if free, err := freeSpace(filepath.Dir(out.Name())); err == nil && free < needed {
		return fmt.Errorf("%w: %d MiB must be free", syscall.ENOSPC, needed>>20+1)
	}
	const chunkSize = 64 << 10
	chunk, zeros := make([]byte, chunkSize), make([]byte, chunkSize)
	for at := int64(0); at < info.Size(); at += chunkSize {
		n, err := in.ReadAt(chunk, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if bytes.Equal(chunk[:n], zeros[:n]) {
			continue
		}
		if _, err := out.WriteAt(chunk[:n], at); err != nil {
			return err
		}
	}
	return out.Truncate(info.Size())
}

// A host waits up to storeLockWait for the lock of a store, and tries every storeLockRetry.
const (
	storeLockWait  = time.Minute
	storeLockRetry = 200 * time.Millisecond
)

// lockStore creates a store if necessary, and takes its lock. The lock only saves work and space, because the hosts of
// a new virtual cluster would otherwise all copy its image. It returns errImagePending if the lock stays taken.
func lockStore(store string) (unlock func(), _ error) {
	for end := time.Now().Add(storeLockWait); time.Now().Before(end); time.Sleep(storeLockRetry) {
		if err := makeDir(store); err != nil {
			return nil, err
		}
		if unlock, err := tryLockStore(store); unlock != nil || err != nil {
			return unlock, err
		}
	}
	return nil, errImagePending
}

// tryLockStore takes the lock of a store. It returns nil and no error if the lock is taken or the store is gone.
func tryLockStore(store string) (unlock func(), _ error) {
	path := filepath.Join(store, storeLockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	opened, _ := f.Stat()
	present, _ := statCurrent(path) // The previous holder may have removed the file.
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) || !os.SameFile(opened, present) {
		return nil, f.Close()
	}
	return func() {
		_ = os.Remove(path)
		_ = f.Close()
	}, nil
}
