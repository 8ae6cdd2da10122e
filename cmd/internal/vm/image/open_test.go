package image

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"rollcall/tests/must"
)

func TestOpenLendsNoRights(t *testing.T) {
	root := t.TempDir()
	must.Do(t, errors.Join(os.Chmod(filepath.Dir(root), 0o755), os.Chmod(root, 0o755)))
	t.Chdir(root)
	must.Do(t, errors.Join(os.Mkdir("images", 0o755), os.Mkdir("closed", 0o700)))
	must.Do(t, errors.Join(os.MkdirAll("scratch/a/b", 0o755), os.Mkdir("scratch/images", 0o755)))
	for name, mode := range map[string]os.FileMode{"images/own": 0o600, "private": 0o600, "public": 0o644, "closed/file": 0o644} {
		must.Do(t, errors.Join(os.WriteFile(name, []byte(name), mode), os.Chmod(name, mode)))
	}
	for link, to := range map[string]string{
		"images/latest": root + "/images/own", "images/boot": "../public", "images/secret": "../private", "images/hidden": "../closed/file",
		"scratch/link": "a/b", "scratch/images/file": root + "/private",
	} {
		must.Do(t, os.Symlink(to, link))
	}
	must.Do(t, syscall.Mkfifo("images/pipe", 0o644))
	for path, want := range map[string]string{
		"images/own": "images/own", "images/latest": "images/own", "images/boot": "public",
		"images/secret": "", "images/hidden": "", "images/pipe": "", "private": "", "scratch/link/../../images/file": "",
	} {
		var got []byte
		f, err := Open(root+"/images", root+"/"+path)
		if err == nil {
			got, err = io.ReadAll(f)
			f.Close()
		}
		if string(got) != want || (err == nil) != (want != "") {
			t.Errorf("%s gives %q and %v, want %q", path, got, err, want)
		}
	}
}

func FuzzParseBacking(f *testing.F) {
	f.Add(append([]byte("QFI\xfb\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x09"), make([]byte, sector)...))
	f.Fuzz(func(t *testing.T, head []byte) {
		if name, _ := parseBacking(head); len(name) > backingMax {
			t.Errorf("the name has %d bytes", len(name))
		}
	})
}
