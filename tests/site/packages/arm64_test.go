package packages

import (
	"debug/elf"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
)

// onlyFile returns the absolute path of the one file in the tree that matches pattern.
func onlyFile(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(tree, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s matches %q: %v", pattern, found, err)
	}
	path, err := filepath.Abs(found[0])
	must.Do(t, err)
	return path
}

// TestARM64Packages checks that both arm64 packages declare that architecture, contain commands for it, and list the
// same files as the native packages.
func TestARM64Packages(t *testing.T) {
	must.Suite(t, "arm64")
	run(t, "make", "packages", "packages-arm64")
	for _, format := range []struct{ suffix, architecture, query, unpack string }{
		{"deb", "arm64", `dpkg-deb --field "$1" Architecture`, `dpkg-deb --extract "$1" "$2"`},
		{"rpm", "aarch64", `rpm -qp --queryformat '%{ARCH}' "$1"`, `rpm2archive - <"$1" | tar -xz -C "$2"`},
	} {
		unpack := func(file string) string {
			dir := t.TempDir()
			run(t, "bash", "-o", "pipefail", "-c", format.unpack, "bash", file, dir)
			return dir
		}
		file := onlyFile(t, "bin/arm64/packages/*."+format.suffix)
		if got := strings.TrimSpace(run(t, "bash", "-c", format.query, "bash", file)); got != format.architecture {
			t.Errorf("%s declares the architecture %q", file, got)
		}
		root, native := unpack(file), unpack(onlyFile(t, "bin/packages/*."+format.suffix))
		if diff := cmp.Diff(filesBelow(t, native), filesBelow(t, root)); diff != "" {
			t.Errorf("%s has other files (-native +arm64):\n%s", file, diff)
		}
		var commands []string
		for _, name := range filesBelow(t, root) {
			if f, err := elf.Open(root + name); err == nil {
				if f.Close(); f.Machine != elf.EM_AARCH64 {
					t.Errorf("%s: %s is built for %v", file, name, f.Machine)
				}
				commands = append(commands, name)
			}
		}
		if !slices.Contains(commands, "/usr/sbin/rollcalld") || !slices.Contains(commands, "/usr/bin/rollcall") {
			t.Errorf("%s has only the commands %q", file, commands)
		}
		expectManual(t, root+"/usr/share/doc/rollcall/manual")
	}
}
