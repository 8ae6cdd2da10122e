package tidy

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var release = flag.Bool("release", false, "record the current exports as the released API")

// TestReleased checks that programs written for the last release still compile.
func TestReleased(t *testing.T) {
	var paths []string
	for _, dir := range released {
		paths = append(paths, "./"+dir)
	}
	imports := exports(t, paths...)
	for _, dir := range released {
		p, err := imports.Import(Module + "/" + dir)
		if err != nil {
			t.Fatal(err)
		}
		list := filepath.Join("testdata", "released", strings.ReplaceAll(dir, "/", "_")+".txt")
		if *release {
			if err := os.WriteFile(list, []byte(strings.Join(Exported(p), "\n")+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		text, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		expectNone(t, CheckReleased(p, strings.Split(strings.TrimSpace(string(text)), "\n")))
	}
}

func TestReleasedRule(t *testing.T) {
	const original = `package x
		import "time"
		const C = 1
		const Typed T = 2
		type T uint8
		func (T) String() string { return "" }
		type S struct { F T; g int }
		func (s *S) M(a int) (b T, err error) { panic(a) }
		type I interface { Do(time.Duration) }
		type hidden struct { F int }
		func F(l ...T) {}
		func f() {}
		var V [2]S`
	imports := exports(t, "time")
	old := Exported(check(t, original, imports))
	for _, c := range []struct{ from, to, finding string }{
		{"g int", "g, More string", ""},
		{"M(a int) (b T, err error)", "M(a int) (T, error)", ""},
		{"type T uint8", "type T = Other; type Other uint8", ""},
		{"const C = 1", "", "const C untyped int"},
		{"F T;", "F uint8;", "field S.F T"},
		{"F T;", "", "field S.F T"},
		{"func (T) String", "func (T) Text", "method T.String() string"},
		{"M(a int)", "M(a int64)", "method S.M(int) (T, error)"},
		{"Do(", "Undo(", "method I.Do(time.Duration)"},
		{"l ...T", "l []T", "func F(...T)"},
		{"func f() {}", "", ""},
		{"struct { F int }", "struct{}", ""},
	} {
		text := strings.Replace(original, c.from, c.to, 1)
		var words []string
		if c.finding != "" {
			words = []string{c.finding}
		}
		compare(t, text, CheckReleased(check(t, text, imports), old), words)
	}
}
