package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

const testRelease = "4.18.0-553.el8_10.x86_64"

func testImage() []byte {
	image := make([]byte, 0x300)
	copy(image[0x202:], "HdrS")
	image[0x20f] = 1 // The version follows at 0x300.
	return append(image, testRelease+" (builder@host) #1 SMP\x00"...)
}

func TestOpenFindsReleaseAndModules(t *testing.T) {
	for _, path := range []string{"boot/vmlinuz-" + testRelease, "lib/modules/" + testRelease + "/vmlinuz"} {
		root := t.TempDir()
		image, modules := filepath.Join(root, path), filepath.Join(root, "lib/modules", testRelease)
		must.Do(t, os.MkdirAll(filepath.Dir(image), 0o755))
		must.Do(t, os.WriteFile(image, testImage(), 0o644))
		must.Do(t, os.MkdirAll(modules, 0o755))
		if _, err := Open(image); err == nil || !strings.Contains(err.Error(), "depmod") {
			t.Errorf("%s: got error %v for modules without an index", path, err)
		}
		must.Do(t, os.WriteFile(modules+"/modules.dep", nil, 0o644))
		if k, err := Open(image); err != nil || k.Release != testRelease || k.Root != root || k.Image() != image {
			t.Errorf("%s: got %+v, %v", path, k, err)
		}
		if _, err := Open(modules + "/modules.dep"); err == nil || !strings.Contains(err.Error(), "not an x86 Linux image") {
			t.Errorf("got error %v for an empty file", err)
		}
	}
}

func FuzzReleaseOf(f *testing.F) {
	f.Add(testImage())
	f.Add(testImage()[:0x210])
	f.Fuzz(func(t *testing.T, image []byte) {
		if release := releaseOf(image); strings.Contains(release, " ") || !strings.Contains(string(image), release) {
			t.Errorf("got release %q", release)
		}
	})
}
