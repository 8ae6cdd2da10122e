package disk

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"rollcall/tests/must"
)

var replacements = map[string]func(string, []byte, fs.FileMode) error{"Replace": Replace, "ReplaceDurably": ReplaceDurably}

// TestReplaceIsAtomic checks that a reader always sees one complete version while several writers replace the file.
func TestReplaceIsAtomic(t *testing.T) {
	const size, writers, times = 64 << 10, 4, 50
	for name, replace := range replacements {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			must.Do(t, replace(path, bytes.Repeat([]byte{'a'}, size), 0o600))
			done := make(chan error)
			for i := range writers {
				go func() {
					var err error
					for range times {
						err = errors.Join(err, replace(path, bytes.Repeat([]byte{'a' + byte(i)}, size), 0o600))
					}
					done <- err
				}()
			}
			for left := writers; left > 0; {
				text, err := os.ReadFile(path)
				if err != nil || len(text) != size || !bytes.Equal(text, bytes.Repeat(text[:1], size)) {
					t.Errorf("read %d bytes that match no single write, %v", len(text), err)
				}
				select {
				case err := <-done:
					if left--; err != nil {
						t.Error(err)
					}
				default:
				}
			}
			if found := list(t, path); len(found) != 1 {
				t.Errorf("the directory contains extra files: %v", found)
			}
		})
	}
}

func TestReplaceFails(t *testing.T) {
	for name, replace := range replacements {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			if err := os.Mkdir(path, 0o700); err != nil { // A file cannot replace a directory.
				t.Fatal(err)
			}
			if err := replace(path, []byte("new"), 0o600); err == nil {
				t.Error("no error")
			}
			if found := list(t, path); len(found) != 1 || !found[0].IsDir() {
				t.Errorf("left behind: %v", found)
			}
		})
	}
}

// TestModeIsExact checks that a file gets the requested mode regardless of its old mode and the umask.
func TestModeIsExact(t *testing.T) {
	for _, mode := range []fs.FileMode{0o400, 0o666} {
		path := filepath.Join(t.TempDir(), "file")
		for _, write := range []func(string, []byte, fs.FileMode) error{Create, Replace, ReplaceDurably} {
			must.Do(t, write(path, []byte("text"), mode))
			if info, err := os.Stat(path); err != nil || info.Mode() != mode {
				t.Errorf("mode %v, want %v, %v", info.Mode(), mode, err)
			}
		}
	}
}

func TestCreateDoesNotOverwrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	must.Do(t, Create(path, []byte("old"), 0o600))
	if err := Create(path, []byte("new"), 0o600); !errors.Is(err, fs.ErrExist) {
		t.Errorf("created a second time: %v", err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "old" {
		t.Errorf("%q, %v", text, err)
	}
}

func list(t *testing.T, path string) []fs.DirEntry {
	t.Helper()
	found, err := os.ReadDir(filepath.Dir(path))
	must.Do(t, err)
	return found
}

// TestRewriteKeepsMetadata checks that Rewrite keeps a file's mode, its owner and all links to it.
func TestRewriteKeepsMetadata(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	must.Do(t, os.WriteFile(at("file"), []byte("old"), 0o640))
	must.Do(t, errors.Join(os.Symlink("file", at("link")), os.Symlink("link", at("far")), os.Symlink("nowhere", at("lost"))))
	owner := os.Geteuid()
	if owner == 0 {
		owner = 4711
		must.Need(t, "needs root to change the owner of a file", os.Chown(at("file"), owner, owner))
	}
	rewrite := func(name, text string) {
		t.Helper()
		if err := Rewrite(at(name), []byte(text), 0o600); err != nil {
			t.Error(err)
		}
		got, err := os.ReadFile(at("file"))
		info, _ := os.Stat(at("file"))
		if err != nil || string(got) != text || info.Mode() != 0o640 || int(info.Sys().(*syscall.Stat_t).Uid) != owner {
			t.Errorf("%s: %q, mode %v, %v", name, got, info.Mode(), err)
		}
		if to, err := os.Readlink(at("far")); to != "link" {
			t.Errorf("%s: the link is gone: %q, %v", name, to, err)
		}
	}
	rewrite("file", "one")
	rewrite("far", "two")
	must.Do(t, os.Link(at("file"), at("twin")))
	rewrite("twin", "three")

	if err := Rewrite(at("lost"), []byte("text"), 0o600); err == nil {
		t.Error("writing through a broken symbolic link succeeded")
	}
	if err := Rewrite(at("new"), []byte("text"), 0o600); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(at("new")); err != nil || info.Mode() != 0o600 {
		t.Errorf("new file: %v, %v", info, err)
	}
}

func TestReadAtMostEnforcesLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if _, err := ReadAtMost(path, 4); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: got %v", err)
	}
	must.Do(t, os.WriteFile(path, []byte("text"), 0o600))
	if text, err := ReadAtMost(path, 4); err != nil || string(text) != "text" {
		t.Errorf("file at the limit: got %q, %v", text, err)
	}
	if _, err := ReadAtMost(path, 3); err == nil {
		t.Error("a file above the limit was accepted")
	}
}
