package machine

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"rollcall/tests/must"
)

func TestFetch(t *testing.T) {
	must.Suite(t, "vm")
	cache := cmp.Or(os.Getenv("ROLLCALL_VM"), t.TempDir())
	for series := range packages {
		k, err := Fetch(t.Context(), cache, series)
		if err != nil {
			t.Fatal(err)
		}
		isRight := strings.HasPrefix(k.Release, series+".")
		if version, ok := strings.CutPrefix(series, "debian"); ok {
			isRight = strings.Contains(k.Release, "+deb"+version)
		}
		if !isRight {
			t.Errorf("series %s returned release %s", series, k.Release)
		}
		if files, err := k.modules(t.Context()); err != nil || len(files) < len(modules)/2 {
			t.Errorf("kernel %s has modules %v, %v", series, files, err)
		}
	}
	if _, err := Fetch(t.Context(), t.TempDir(), "2.4"); err == nil {
		t.Error("Fetch succeeded for an unknown series")
	}
}
