package large

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view"
)

// fixedReader is a mapped view that never changes.
type fixedReader struct {
	view  *view.View
	valid bool
}

func (r fixedReader) View() *view.View { return r.view }
func (r fixedReader) Valid() bool      { return r.valid }
func (r fixedReader) Close() error     { return nil }

func viewOf(incarnation uint64, names ...string) *view.View {
	v := &view.View{Instance: 1}
	for _, name := range names {
		v.Members = append(v.Members, view.Identity{Name: name, Incarnation: incarnation})
	}
	return v
}

func TestAwaitNeedsTheSameValidViewOnEveryNode(t *testing.T) {
	for _, c := range []struct {
		second fixedReader
		want   string // want is a part of the error, or empty if the nodes agree.
	}{
		{fixedReader{viewOf(1, "b", "a"), true}, ""},
		{fixedReader{viewOf(1, "b", "a"), false}, "b has no valid view"},
		{fixedReader{}, "b has no valid view"},
		{fixedReader{viewOf(1, "b", "a", "c"), true}, "not the 2 running nodes"},
		{fixedReader{viewOf(1, "b", "c"), true}, "not the 2 running nodes"},
		{fixedReader{viewOf(2, "b", "a"), true}, "do not share the incarnations"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := mappedViews{"a": fixedReader{viewOf(1, "b", "a"), true}, "b": c.second}.await(ctx, []string{"a", "b"}, cluster.Sleep)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("with %+v: got the error %v, want %q", c.second.view, err, c.want)
			}
		})
	}
}

func TestRejoinedFindsNewIncarnations(t *testing.T) {
	after := viewOf(1, "a", "b")
	after.Members[1].Incarnation++
	if got := rejoined(viewOf(1, "a", "b", "c"), after); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %v, want only b", got)
	}
}
