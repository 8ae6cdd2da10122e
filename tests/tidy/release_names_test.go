package tidy

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

// TestReleaseNames reads every file, including the test data and the pages that Load skips.
func TestReleaseNames(t *testing.T) {
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != "." && path != ".ci" && (path == "bin" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case d.Type().IsRegular():
			files[path] = text(t, root+"/"+path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	expectNone(t, CheckReleaseNames(files))
}

func TestReleaseNamesRule(t *testing.T) {
	const releases = "RELEASES := 0.1:abc1234 0.2:def56789\n"
	for _, c := range []struct {
		path, text string
		want       []string
	}{
		{"view/x.go", "// Release 0.1 sends no version.", nil},
		{"view/x.go", "package x\nconst layoutabc1234 = 1", []string{"view/x.go:2: names the commit abc1234: use the version 0.1"}},
		{"view/testdata/def56789/x.sh", "", []string{"use the version 0.2"}},
		{"docs/upgrade.md", "| 0.1 | abc1234 |", nil},
		{"docs/install.md", "| 0.1 | abc1234 |", []string{"docs/install.md:1"}},
		{"Makefile", releases + "# abc1234", []string{"Makefile:2"}},
		{"Makefile", "", []string{"has no line RELEASES"}},
	} {
		files := map[string]string{"Makefile": releases}
		files[c.path] = c.text
		compare(t, c.text, CheckReleaseNames(files), c.want)
	}
}
