package vmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/internal/vm/image"
)

// A disk stores only its differences from its image, so a changed image corrupts it. Each start and each incoming
// migration therefore compares the image with the checksum in the disk's label. An image is read only if its stamp,
// which consists of the inode number, the size and both change times, is new to the label and to this process. The
// checksum and the stamp also cover the backing files of an image.

// checksumWait is how long a start waits for a checksum. The computation continues after that.
const checksumWait = 20 * time.Second

// errChecksumPending delays a start.
var errChecksumPending = errors.New("its host is computing the checksum of its image")

// checksums holds the latest computation for each image, by path.
var checksums = struct {
	sync.Mutex
	byPath map[string]*checksum
}{byPath: map[string]*checksum{}}

// checksum is the computation of the checksum of an image. sum and err may be read once done is closed.
type checksum struct {
	stamp string
	done  chan struct{}
	sum   string
	err   error
}

// chainMax limits the number of files of an image.
const chainMax = 32

// chainOf returns the files of an image and their stamp. It omits a backing file that is not a regular file which all
// users can read, because QEMU cannot open such a file for a VM, or does not read it from the file system.
func chainOf(path string) (files []string, stamp string, _ error) {
	for path != "" && len(files) < chainMax {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, "", &unusableDiskError{problem: "its image " + path + " is missing", yieldAfter: missingImageTimeout}
		}
		if err != nil || files != nil && (!info.Mode().IsRegular() || info.Mode()&0o004 == 0) {
			return files, stamp, err
		}
		stat := info.Sys().(*syscall.Stat_t)
		files, stamp = append(files, path), stamp+fmt.Sprintln(stat.Ino, stat.Size, stat.Mtim.Nano(), stat.Ctim.Nano())
		backing, _, err := image.Backing(path)
		switch first, _, _ := strings.Cut(backing, "/"); {
		case err != nil || backing == "" || strings.Contains(first, ":"): // A colon marks a protocol, such as nbd.
			return files, stamp, err
		case filepath.IsAbs(backing):
			path = backing
		default:
			dir, _ := filepath.Split(path)
			path = dir + backing // Join would resolve ".." without regard to symbolic links.
		}
	}
	return files, stamp, nil
}

// checksumOf returns the SHA-256 of the image with the given stamp, or errChecksumPending if that takes longer than
// wait.
func checksumOf(ctx context.Context, path, stamp string, wait time.Duration) (string, error) {
	checksums.Lock()
	c := checksums.byPath[path]
	if c == nil || isClosed(c.done) && (c.stamp != stamp || c.err != nil) {
		c = &checksum{stamp: stamp, done: make(chan struct{})}
		checksums.byPath[path] = c
		go func() {
			defer close(c.done)
			c.sum, c.err = hashImage(path, stamp)
		}()
	}
	checksums.Unlock()
	select {
	case <-c.done:
		if c.stamp == stamp {
			return c.sum, c.err
		}
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return "", errChecksumPending
}

func hashImage(path, stamp string) (string, error) {
	files, _, err := chainOf(path)
	hash := sha256.New()
	for i := 0; i < len(files) && err == nil; i++ {
		var f *os.File
		if f, err = os.Open(files[i]); err == nil {
			_, err = io.Copy(hash, f)
			f.Close()
		}
	}
	if err != nil {
		return "", err
	}
	if _, now, _ := chainOf(path); now != stamp { // The image is still being written.
		return "", errChecksumPending
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// checkImage returns an error unless the disk's image is unchanged. It updates the label in memory, which gets the
// present checksum if it has none.
func (l *diskLabel) checkImage(ctx context.Context, wait time.Duration) error {
	if l.Image == "" {
		return nil
	}
	_, stamp, err := chainOf(l.Image)
	if err != nil || stamp == l.ImageStamp {
		return err
	}
	sum, err := checksumOf(ctx, l.Image, stamp, wait)
	if err != nil {
		return err
	}
	if l.Checksum != "" && l.Checksum != sum {
		return &unusableDiskError{problem: "its image " + l.Image + " has changed", yieldAfter: changedImageTimeout}
	}
	l.Checksum, l.ImageStamp = sum, stamp
	return nil
}
