package disk

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// An original file carries a mark that no copy can have: its time of modification is exactly markOffset before its time
// of creation. Tools that copy or restore files may preserve the first of these times, but cannot set the second. A
// snapshot or an image of the whole file system preserves both.
const markOffset = time.Second

// ReplaceOriginal is like ReplaceDurably, and also marks the file, so that IsCopy can tell it from its copies.
func ReplaceOriginal(path string, text []byte, mode fs.FileMode) error {
	err := replaceWith(path, func(f *os.File) error {
		_, err := f.Write(text)
		if mark, _, ok := markOf(f.Name()); ok {
			_ = os.Chtimes(f.Name(), time.Time{}, mark) // Without the mark, the file counts as a copy, which is safe.
		}
		return errors.Join(err, f.Chmod(mode), syncFile(f), f.Close())
	})
	if err != nil {
		return err
	}
	return syncDir(path)
}

// IsCopy reports whether a file that ReplaceOriginal has written was since copied, restored or changed. The result is
// false if the file does not exist, or if its file system does not record when files are created.
func IsCopy(path string) bool {
	mark, modified, ok := markOf(path)
	return ok && !modified.Equal(mark)
}

// MayBeNew reports whether a file was last modified when it was created, as are those that ReplaceDurably writes. A
// copy that preserves the times was not, and neither was a file that was overwritten later or has the mark. The result
// is true if the file does not exist, or if its file system does not record when files are created.
func MayBeNew(path string) bool {
	mark, modified, ok := markOf(path)
	age := modified.Sub(mark) - markOffset
	return !ok || 0 <= age && age < time.Second
}

// markOf returns the time of modification that marks a file as an original, and the one that it has.
func markOf(path string) (mark, modified time.Time, ok bool) {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_MTIME, &s); err != nil || s.Mask&unix.STATX_BTIME == 0 {
		return mark, modified, false
	}
	return time.Unix(s.Btime.Sec, int64(s.Btime.Nsec)).Add(-markOffset), time.Unix(s.Mtime.Sec, int64(s.Mtime.Nsec)), s.Btime.Sec != 0
}
