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
	"sync"
	"syscall"
	"time"
)

// A disk stores only its differences from its image, so a changed image corrupts it. Each start and each incoming
// migration therefore compares the image with the checksum in the disk's label. An image is read only if its stamp,
// which consists of the inode number, the size and both change times, is new to the label and to this process.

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

func stampOf(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	stat := info.Sys().(*syscall.Stat_t)
	return fmt.Sprint(stat.Ino, stat.Size, stat.Mtim.Nano(), stat.Ctim.Nano()), nil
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
			c.sum, c.err = hashFile(path, stamp)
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

func hashFile(path, stamp string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return "", err
	}
	if now, _ := stampOf(path); now != stamp { // The image is still being written.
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
	stamp, err := stampOf(l.Image)
	if errors.Is(err, fs.ErrNotExist) {
		return &unusableDiskError{"its image " + l.Image + " is missing"}
	}
	if err != nil || stamp == l.ImageStamp {
		return err
	}
	sum, err := checksumOf(ctx, l.Image, stamp, wait)
	if err != nil {
		return err
	}
	if l.Checksum != "" && l.Checksum != sum {
		return &unusableDiskError{"its image " + l.Image + " has changed"}
	}
	l.Checksum, l.ImageStamp = sum, stamp
	return nil
}
