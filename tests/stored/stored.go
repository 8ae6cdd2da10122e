// Package stored provides the files that the real programs of each release have written, so that tests can check that
// they still open. README.md says how they were recorded.
package stored

import (
	"bytes"
	"embed"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"rollcall/tests/must"
)

//go:embed testdata
var testdata embed.FS

// Releases returns the recorded releases, such as "0.8".
func Releases(t testing.TB) (releases []string) {
	t.Helper()
	archives, err := fs.Glob(testdata, "testdata/*.txtar")
	must.Do(t, err)
	for _, archive := range archives {
		releases = append(releases, strings.TrimSuffix(path.Base(archive), ".txtar"))
	}
	return releases
}

// files returns the files that a release has written. Their names begin with the release.
func files(t testing.TB, release string) []txtar.File {
	t.Helper()
	text, err := testdata.ReadFile("testdata/" + release + ".txtar")
	must.Do(t, err)
	all := txtar.Parse(text).Files
	for i := range all {
		all[i].Name = path.Join(release, all[i].Name)
	}
	return all
}

// Dirs returns the recorded directories that contain the named file, such as "0.8/running/n01". It fails the test if
// there is none.
func Dirs(t testing.TB, file string) (dirs []string) {
	t.Helper()
	for _, release := range Releases(t) {
		for _, f := range files(t, release) {
			if path.Base(f.Name) == file {
				dirs = append(dirs, path.Dir(f.Name))
			}
		}
	}
	if len(dirs) == 0 {
		t.Fatalf("no release has written %s", file)
	}
	return dirs
}

// Copy writes the files of a recorded directory into dir.
func Copy(t testing.TB, recorded, dir string) {
	t.Helper()
	Install(t, recorded, dir, os.WriteFile)
}

// Install is like Copy, but uses writeOriginal for the files that the release had marked as originals. Git does not
// preserve that mark.
func Install(t testing.TB, recorded, dir string, writeOriginal func(path string, text []byte, mode fs.FileMode) error) {
	t.Helper()
	must.Do(t, os.MkdirAll(dir, 0o700))
	release, _, _ := strings.Cut(recorded, "/")
	isFound := false
	for _, f := range files(t, release) {
		if path.Dir(f.Name) != recorded {
			continue
		}
		isFound = true
		write, to := os.WriteFile, filepath.Join(dir, path.Base(f.Name))
		if wasMarked(release, f) {
			write = writeOriginal
		}
		must.Do(t, os.RemoveAll(to))
		must.Do(t, write(to, f.Data, 0o600))
	}
	if !isFound {
		t.Fatalf("%s is not a recorded directory", recorded)
	}
}

// wasMarked reports whether a recorded file had the mark of an original, which releases set since 0.7.
func wasMarked(release string, f txtar.File) bool {
	switch path.Base(f.Name) {
	case "identity.json":
		return true
	case "record.json":
		return bytes.HasSuffix(f.Data, []byte(" \n")) || bytes.HasPrefix(f.Data, []byte(`{"format":`))
	case "instance":
		return release >= "0.7" && !strings.Contains(f.Name, "downgraded")
	}
	return false
}

// UnpackVMs extracts the directories rollcall-vmd and rollcall-images of a release's VM host into dir.
func UnpackVMs(t testing.TB, release, dir string) {
	t.Helper()
	archive, err := testdata.ReadFile("testdata/vms-" + release + ".tar.gz")
	must.Do(t, err)
	tar := exec.CommandContext(t.Context(), "tar", "--extract", "--gzip", "--same-permissions", "--no-same-owner", "--directory", dir)
	tar.Stdin = bytes.NewReader(archive)
	if output, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("unpack the VMs of release %s: %v: %s", release, err, output)
	}
}
