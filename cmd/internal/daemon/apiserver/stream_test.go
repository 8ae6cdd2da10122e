package apiserver

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// TestChangeStreamSendsOnlyDifferences reads a stream of changes in the same way as the status page.
func TestChangeStreamSendsOnlyDifferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeSource{doc: sample(1)}
		w := &streamRecorder{ResponseRecorder: httptest.NewRecorder()}
		go (&Server{Source: f}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/watch?changes=1", nil))
		next := func() string {
			synctest.Wait()
			reported := ""
			for line := range strings.Lines(w.take()) {
				var d publish.Document
				if err := json.Unmarshal([]byte(line), &d); err != nil {
					t.Fatal(err)
				}
				reported += fmt.Sprint(d.Epoch, " ", d.Changes)
				for _, m := range d.Members {
					reported += " " + m.Name + ":" + m.State.String()
				}
				reported += fmt.Sprint(" of ", d.Counts[view.Alive]+d.Counts[view.Gone], ";")
			}
			return reported
		}
		set := func(change func(*publish.Document)) {
			f.mu.Lock()
			d := f.doc
			d.Members = append([]publish.Member{}, d.Members...)
			change(&d)
			d.Counts = publish.Count(d.Members)
			f.doc = d
			f.mu.Unlock()
			f.Raise()
		}
		for _, c := range []struct {
			what, want string
			change     func(*publish.Document)
		}{
			{"first", "1 false cn001:alive cn002:alive cn003:gone of 3;", nil},
			{"nothing new", "", func(d *publish.Document) { d.LeaseMS++ }},
			{"a crash", "2 true cn002:gone of 3;", func(d *publish.Document) { d.Epoch, d.Members[1].State = 2, view.Gone }},
			{"another epoch", "3 true of 3;", func(d *publish.Document) { d.Epoch = 3 }},
			{"a newcomer", "3 true cn004:alive of 4;", func(d *publish.Document) {
				d.Members = append(d.Members, publish.Member{Name: "cn004", State: view.Alive})
			}},
			{"a node is no longer listed", "3 false cn001:alive cn002:gone cn003:gone of 3;",
				func(d *publish.Document) { d.Members = d.Members[:3] }},
		} {
			if c.change != nil {
				set(c.change)
			}
			if got := next(); got != c.want {
				t.Errorf("%s: got %q, want %q", c.what, got, c.want)
			}
		}
		time.Sleep(keepAliveInterval)
		if got, want := next(), "3 true of 3;"; got != want {
			t.Errorf("keep-alive line: got %q, want %q", got, want)
		}
	})
}

// BenchmarkChanges measures the cost of finding one changed node in the largest cluster.
func BenchmarkChanges(b *testing.B) {
	members := make([]publish.Member, 63488)
	for i := range members {
		members[i] = publish.Member{
			Name: fmt.Sprintf("cn%05d", i), Group: uint16(i / 256), Slot: uint16(i % 256),
			State: view.Alive, Incarnation: publish.Hex(uint64(i)),
		}
	}
	before := slices.Clone(members)
	members[len(members)-1].State = view.Stale
	for b.Loop() {
		if changed, partial := changedMembers(before, members); len(changed) != 1 || !partial {
			b.Fatal(len(changed), partial)
		}
	}
}

// streamRecorder is a recorder whose body a test may read while the handler is running.
type streamRecorder struct {
	*httptest.ResponseRecorder
	mu      sync.Mutex
	written []byte
}

func (r *streamRecorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written = append(r.written, b...)
	return len(b), nil
}

// take returns the text that the handler has written since the last call.
func (r *streamRecorder) take() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := string(r.written)
	r.written = nil
	return text
}
