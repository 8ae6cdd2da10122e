package large

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/tests/must"
)

func TestProgressIsPrintedWhileTheClusterForms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		p := &progress{out: &out, views: mappedViews{"a": fixedReader{}}, nodes: 5, began: time.Now(), printedAt: time.Now()}
		for second := range 40 {
			if second == 20 {
				v := viewOf(1, "b", "c")
				v.Epoch = 4
				p.views["b"], p.views["c"] = fixedReader{v, true}, fixedReader{viewOf(1, "c"), false}
			}
			must.Do(t, p.sleep(t.Context(), time.Second))
		}
		want := "After 15 s, 1 of 5 daemons are up, and none has a valid view.\n" +
			"After 30 s, 3 of 5 daemons are up, and epoch 4 has 2 members.\n"
		if out.String() != want {
			t.Errorf("got\n%s\nwant\n%s", &out, want)
		}
	})
}
