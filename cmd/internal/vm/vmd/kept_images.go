package vmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// A disk stores only its differences from its image, so it must not depend on a file that an operator may replace. Each
// disk therefore has a kept image, which is a copy in the store next to the disks: in dir for local disks, and on the
// shared storage for shared ones. A store contains:
//
//	CHECKSUM.DISK/0         the image of the disk with the ID DISK
//	CHECKSUM.DISK/1, 2, ... the image's backing files, if it has any
//	CHECKSUM.DISK/manifest  what is needed to verify those files
//	CHECKSUM.new/           a copy that no disk has taken yet (see image_copy.go)
//	new.NUMBER/             a directory that is being filled
//	lock                    a file that is locked while a host copies an image
//	DISK.released           the record that the disk was deleted (see image_keeper.go)
//
// The directories with the same checksum hold hard links to the same files. The file system thus counts the disks that
// need an image, and no host can delete it from under another host. A directory appears by a rename, once it is complete.
//
// Every VM's user can read the files, but cannot list the store, and a disk's ID is random.

// These are names in and of a store. storeDir contains no dot, so no release mistakes it for the directory of a VM.
const (
	storeDir     = "kept-images"
	manifestFile = "manifest"
	// layerNames holds the names of the files of an image, in the order of its chain.
	layerNames = "0123456789abcdefghijklmnopqrstuv"
	// unnamedDisk replaces the ID of the disks that releases up to 0.6 have created. Their images are never deleted,
	// because nothing shows which of those disks are left.
	unnamedDisk = "unnamed"
)

// keptImagePath matches the path of a kept image, and captures its checksum.
var keptImagePath = regexp.MustCompile(`/` + storeDir + `/([0-9a-f]{64})\.[0-9a-z]+/0$`)

// keptChecksum returns the checksum in the path of a kept image, or "" for any other path.
func keptChecksum(path string) string {
	if parts := keptImagePath.FindStringSubmatch(path); parts != nil {
		return parts[1]
	}
	return ""
}

// topLayer returns the path of the kept image in a directory of a store.
func topLayer(dir string) string { return filepath.Join(dir, layerNames[:1]) }

// storeOf returns the store for the disk at path, which may be local, shared or retained.
func storeOf(path string) string {
	dir := filepath.Dir(path)
	if filepath.Base(path) == diskFile || isRetained(path) {
		dir = filepath.Dir(dir)
	}
	return filepath.Join(dir, storeDir)
}

func isRetained(path string) bool {
	return filepath.Base(filepath.Dir(path)) == retainedDir && retainedFile.MatchString(filepath.Base(path))
}

// keptImage returns the place of the kept image for the disk at path, or "" if the label has no valid checksum.
func (l *diskLabel) keptImage(path string) string {
	kept := topLayer(filepath.Join(storeOf(path), l.Checksum+"."+cmp.Or(l.DiskID, unnamedDisk)))
	if l.Checksum == "" || keptChecksum(kept) != l.Checksum {
		return ""
	}
	return kept
}

// manifest is the content of a manifestFile.
type manifest struct {
	// Checksum is that of the kept files. It differs from the original's if the image has backing files, because their
	// names change.
	Checksum string `json:"checksum"`
	Source   string `json:"source"` // Source is the path of the original.
	stamp    string // stamp is that of the files when they were verified.
}

// errNotKept means that a kept image is missing or damaged.
var errNotKept = errors.New("the kept image is missing or damaged")

// verifyKept returns the manifest of the kept image at path if the image is intact. It does not read an image that has
// the stamp trusted.
func verifyKept(ctx context.Context, path, trusted string) (*manifest, error) {
	revalidate(filepath.Dir(filepath.Dir(path)))
	text, err := disk.ReadAtMost(filepath.Join(filepath.Dir(path), manifestFile), labelMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m := new(manifest)
	if json.Unmarshal(text, m) != nil {
		return nil, errNotKept
	}
	_, m.stamp, err = chainOf(path)
	if _, ok := errors.AsType[*unusableDiskError](err); ok {
		return nil, errNotKept
	}
	if err != nil || m.stamp == trusted {
		return m, err
	}
	sum, err := checksumOf(ctx, path, m.stamp)
	if err == nil && sum != m.Checksum {
		return nil, errNotKept
	}
	return m, err
}

// provideImage returns the image with which the disk at path must be opened. That is its kept image, unless the image
// cannot be kept, for example because the file system is full, and the file that the disk names is still intact. It
// updates the label in memory. images is the directory of the operator's images.
func (l *diskLabel) provideImage(ctx context.Context, path, images string) (string, error) {
	if l.Image == "" {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, imageWait)
	defer cancel()
	err := l.keepImage(ctx, path, images)
	switch {
	case err == nil:
		return l.keptImage(path), nil
	case errors.Is(err, errImagePending):
	case keptChecksum(l.Image) == "":
		if l.checkImage(ctx, imageWait) == nil {
			return l.Image, nil
		}
	default: // The disk may have been moved away from its store.
		if _, damaged := verifyKept(ctx, l.Image, l.ImageStamp); damaged == nil {
			return l.Image, nil
		}
	}
	return "", err
}

// keepImage makes sure that the disk at path has an intact kept image. The disk need not exist yet. keepImage updates
// the label in memory, and returns errImagePending if ctx ends first.
func (l *diskLabel) keepImage(ctx context.Context, path, images string) error {
	if l.Checksum == "" {
		if err := l.checkImage(ctx, time.Hour); err != nil {
			return err
		}
	}
	kept := l.keptImage(path)
	if kept == "" {
		return fmt.Errorf("keep the image of %s: its label has the invalid checksum %.80q", path, l.Checksum)
	}
	// An attempt may first have to copy the image, and another host may take that copy away before it is linked.
	const attempts = 4
	for range attempts {
		existing, statErr := statCurrent(filepath.Dir(kept))
		m, err := verifyKept(ctx, kept, l.ImageStamp)
		if err == nil {
			l.ImageStamp = m.stamp
			if keptChecksum(l.Image) != "" {
				l.Source = cmp.Or(l.Source, m.Source)
			}
			return nil
		}
		if errors.Is(err, errNotKept) {
			err = cmp.Or(statErr, l.obtainImage(ctx, kept, images, existing != nil))
		}
		if errors.As(err, new(*unusableDiskError)) || errors.Is(err, errImagePending) {
			return err
		}
		if err != nil {
			return fmt.Errorf("keep the image %s in %s: %w", l.sourceImage(), storeOf(path), err)
		}
	}
	return errImagePending
}

// obtainImage takes one step towards the kept image at the path kept. It links the files of another disk if the store
// has the image, and otherwise copies the image into the store. isDamaged is set if the image's directory exists.
func (l *diskLabel) obtainImage(ctx context.Context, kept, images string, isDamaged bool) error {
	store := filepath.Dir(filepath.Dir(kept))
	if found, _, err := findKept(ctx, store, l.Checksum); err != nil {
		return err
	} else if found != "" {
		return linkKept(found, kept, isDamaged)
	}
	for _, dir := range readDirs(filepath.Dir(store)) {
		former := filepath.Join(dir, storeDir)
		if found, m, err := findKept(ctx, former, l.Checksum); errors.Is(err, errImagePending) {
			return err
		} else if found != "" && former != store {
			return copyImage(ctx, &imageCopy{store: store, checksum: l.Checksum, from: found, within: former, original: *m})
		}
	}
	original := *l
	original.Image = l.sourceImage()
	err := original.checkImage(ctx, time.Hour)
	if unusable, is := errors.AsType[*unusableDiskError](err); is {
		unusable.problem += ", and " + store + " has no intact copy"
	}
	if err != nil {
		return err
	}
	return copyImage(ctx, &imageCopy{
		store: store, checksum: l.Checksum, from: original.Image, within: images, original: manifest{Checksum: l.Checksum, Source: original.Image},
	})
}

// findKept returns an intact kept image with the given checksum in a store, or "" if there is none.
func findKept(ctx context.Context, store, checksum string) (string, *manifest, error) {
	names, err := listStore(store)
	for _, name := range names {
		path := topLayer(filepath.Join(store, name))
		if keptChecksum(path) != checksum {
			continue
		}
		m, err := verifyKept(ctx, path, "")
		if err == nil {
			return path, m, nil
		}
		if errors.Is(err, errImagePending) {
			return "", nil, err
		}
	}
	return "", nil, err
}

// listStore returns the names in a directory, which need not exist. It bypasses the lookup cache.
func listStore(dir string) (names []string, _ error) {
	revalidate(filepath.Dir(dir))
	revalidate(dir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// linkKept makes the kept image to out of the files of the kept image from. It does nothing if another host is faster,
// or removes from meanwhile. replace is set if to is damaged.
func linkKept(from, to string, replace bool) error {
	fromDir, toDir := filepath.Dir(from), filepath.Dir(to)
	layers, _, err := chainOf(from)
	if errors.As(err, new(*unusableDiskError)) || fromDir == toDir {
		return nil
	}
	if err != nil {
		return err
	}
	err = publishKept(toDir, dirMode, replace, func(temp string) error {
		for _, file := range append(layers, filepath.Join(fromDir, manifestFile)) {
			if err := os.Link(file, filepath.Join(temp, filepath.Base(file))); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && strings.HasSuffix(fromDir, untakenSuffix) {
		_ = removeKept(fromDir) // The keeper removes a copy that is left over.
	}
	return err
}

// publishKept lets fill write a temporary directory, which then durably becomes dir. An existing dir stays as it is,
// unless replace is set.
func publishKept(dir string, mode fs.FileMode, replace bool, fill func(temp string) error) error {
	temp, err := os.MkdirTemp(filepath.Dir(dir), unfinishedPrefix)
	if err != nil {
		return err
	}
	defer func() { _ = removeKept(temp) }() // The keeper removes a directory that is left over.
	if err := fill(temp); err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(temp, mode), syncDir(temp)); err != nil {
		return err
	}
	if replace {
		if err := removeKept(dir); err != nil {
			return err
		}
	}
	if err := renameDurably(temp, dir); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// removeKept removes a directory of a store. The manifest goes first, so that the rest does not pass for an image.
func removeKept(dir string) error {
	err := removeIfExists(filepath.Join(dir, manifestFile))
	for _, layer := range layerNames {
		err = errors.Join(err, removeIfExists(filepath.Join(dir, string(layer))))
	}
	return errors.Join(err, removeIfExists(dir))
}

// convertDisk makes the disk at path name its kept image, which it provides first. If the disk cannot be changed, for
// example because the source of a live migration still uses it, convertDisk returns the image that QEMU must open
// instead of the one that the disk names. Otherwise it returns "".
func (l *diskLabel) convertDisk(ctx context.Context, path, images string) (instead string, _ error) {
	image, err := l.provideImage(ctx, path, images)
	if err != nil || image == l.Image {
		return "", err
	}
	if qemu.SetImage(path, image) != nil {
		return image, nil
	}
	l.followImage(image)
	_ = l.save(path) // The old label remains valid for this release.
	return "", nil
}

// followImage records that the disk names the kept image at path.
func (l *diskLabel) followImage(path string) {
	if keptChecksum(l.Image) == "" {
		l.Source = l.Image
	}
	l.Image, l.Checksum = path, keptChecksum(path)
}

// sourceImage returns the path of the operator's image from which the disk was created.
func (l *diskLabel) sourceImage() string { return cmp.Or(l.Source, l.Image) }
