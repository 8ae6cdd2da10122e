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
	"syscall"
	"time"

	"rollcall/cmd/internal/vm/image"
)

// A changed image would corrupt a disk. Each start and each incoming migration therefore compares the image with its
// checksum. An image is read only if its stamp, which consists of the inode number, the size and the change times, is new
// to the label and to this process. The checksum and the stamp also cover the backing files of an image.

// imageWait is how long a start waits for the copy or the checksum of an image. The work continues after that.
const imageWait = 20 * time.Second

// checksums holds the checksums of images, by their stamps.
var checksums background[string]

// chainMax limits the number of files of an image.
const chainMax = len(layerNames)

// chainOf returns the files of an image and their stamp. It omits a backing file that is not a regular file.
func chainOf(path string) (files []string, stamp string, _ error) {
	isKept := keptChecksum(path) != ""
	for path != "" && len(files) < chainMax {
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, "", &unusableDiskError{problem: "its image " + path + " is missing", isImage: true}
		}
		if err != nil || files != nil && !info.Mode().IsRegular() {
			return files, stamp, err
		}
		stat := info.Sys().(*syscall.Stat_t)
		if isKept {
			stat.Ctim = syscall.Timespec{} // Each new link changes that time.
		}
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

// checksumOf returns the SHA-256 of the image with the given stamp, or errImagePending if ctx ends first.
func checksumOf(ctx context.Context, path, stamp string) (string, error) {
	return checksums.await(ctx, stamp, true, func() (string, error) {
		files, _, err := chainOf(path)
		sum, hashErr := hashFiles(files)
		if _, now, _ := chainOf(path); now != stamp { // The image is being written, or was removed.
			return "", errImagePending
		}
		return sum, errors.Join(err, hashErr)
	})
}

// hashFiles returns the SHA-256 of the concatenated files.
func hashFiles(files []string) (string, error) {
	hash := sha256.New()
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		_, err = io.Copy(hash, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// checkImage returns an error unless the operator's image that the disk names is unchanged. It updates the label in
// memory, which gets the present checksum if it has none.
func (l *diskLabel) checkImage(ctx context.Context, wait time.Duration) error {
	if l.Image == "" {
		return nil
	}
	_, stamp, err := chainOf(l.Image)
	if err != nil || stamp == l.ImageStamp {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	sum, err := checksumOf(ctx, l.Image, stamp)
	if err != nil {
		return err
	}
	if l.Checksum != "" && l.Checksum != sum {
		return &unusableDiskError{problem: "its image " + l.Image + " has changed", isImage: true}
	}
	l.Checksum, l.ImageStamp = sum, stamp
	return nil
}
