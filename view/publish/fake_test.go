package publish

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"rollcall/view"
)

// fakeSource is a Source whose view the test controls.
type fakeSource struct {
	Signal
	mu       sync.Mutex
	doc      Document
	events   []EventDocument
	commands []Order

	expects Expectation // the last announcement received
	fail    error
}

func (f *fakeSource) View() Document {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.doc
}

func (f *fakeSource) Group(_ context.Context, which string) (GroupDocument, error) {
	if which == "nowhere" {
		return GroupDocument{}, errors.New("no such group")
	}
	return GroupDocument{Schema: Schema, Cluster: "tofu", Name: which}, nil
}

func (f *fakeSource) Tree(context.Context) TreeDocument {
	d := f.View()
	return NewTree(&d, []TreeBranch{{Group: 0, Name: "rack0"}}, Structure{Leaders: map[uint16]string{0: "cn001"}})
}

func (f *fakeSource) Diff(from, to uint64) (DiffDocument, error) {
	if from > 5 {
		return DiffDocument{}, errors.New("epoch is not in the history")
	}
	return DiffDocument{From: from, To: to}, nil
}

func (f *fakeSource) Verify(context.Context) (VerifyDocument, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return VerifyDocument{Agree: true}, f.fail
}

func (f *fakeSource) Status(context.Context) StatusDocument {
	return StatusDocument{Schema: Schema, Node: "cn001"}
}
func (f *fakeSource) Node(ctx context.Context, name string) (NodeDocument, bool) {
	d := NodeDocument{Schema: Schema, GroupEntry: GroupEntry{Name: "cn001"}}
	return d, name == "" || name == d.Name
}
func (f *fakeSource) Stats() StatsDocument {
	return StatsDocument{Frames: map[string]uint64{"beat_taken": 7}}
}
func (f *fakeSource) Version() VersionDocument {
	return VersionDocument{Version: "0", Wire: [2]int{1, 1}}
}

func (f *fakeSource) Events(since uint64) (list []EventDocument) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.events {
		if e.Number > since {
			list = append(list, e)
		}
	}
	return list
}

func (f *fakeSource) Do(_ context.Context, o Order) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commands = append(f.commands, o)
	return f.fail
}

func (f *fakeSource) install(epoch uint64) {
	f.mu.Lock()
	f.doc = sample(epoch)
	f.events = append(f.events, EventDocument{Number: epoch, Kind: "installed", To: epoch})
	f.mu.Unlock()
	f.Raise()
}

func sample(epoch uint64) Document {
	d := NewDocument(&view.View{
		Cluster: "tofu", Instance: 1, Epoch: epoch, Leader: "cn001",
		Members: []view.Identity{{Name: "cn001", Slot: 0, Incarnation: 1}, {Name: "cn002", Slot: 1, Incarnation: 2}},
	}, nil, []Member{{Name: "cn003", Slot: 2, State: view.Gone}})
	d.Valid, d.LeaseMS, d.At, d.MonoNS = true, 350, time.Unix(1, 5).UTC(), 99
	return d
}

// startServer serves a fakeSource until the test ends.
func startServer(t *testing.T) (*fakeSource, *Client, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	f := &fakeSource{doc: sample(1)}
	t.Cleanup(serve(t, f, path))
	return f, NewClient(path), path
}

// serve serves f on the socket at path until stop is called.
func serve(t *testing.T, f *fakeSource, path string) (stop func()) {
	t.Helper()
	l, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- (&Server{Source: f}).Serve(ctx, l) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the socket was not removed on shutdown: %v", err)
		}
	}
}
