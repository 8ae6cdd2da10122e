package apiserver

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/view"
	"rollcall/view/publish"
)

// fakeSource is a Source whose view the test controls.
type fakeSource struct {
	wakeup.Signal
	inquiries atomic.Int32 // inquiries counts the requests with ask=1.

	mu       sync.Mutex
	doc      publish.Document
	events   []publish.EventDocument
	commands []publish.Order

	expects publish.Expectation // the last announcement received
	by      unixsock.Peer       // the client of the last command or announcement
	fail    error
}

func (f *fakeSource) View() publish.Document {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.doc
}

func (f *fakeSource) ViewSize() int { return len(f.View().Members) }

func (*fakeSource) Refresh(context.Context) {}

func (*fakeSource) Explain(context.Context, uint64) {}

func (f *fakeSource) Inquiring(context.Context) Source {
	f.inquiries.Add(1)
	return f
}

func (f *fakeSource) Group(_ context.Context, which string) (publish.GroupDocument, error) {
	if which == "nowhere" {
		return publish.GroupDocument{}, errors.New("no such group")
	}
	return publish.GroupDocument{Schema: publish.Schema, Cluster: "tofu", Name: which}, nil
}

func (f *fakeSource) Tree(context.Context) publish.TreeDocument {
	d := f.View()
	return publish.NewTree(&d, []publish.TreeBranch{{Group: 0, Name: "rack0"}}, publish.Structure{Leaders: map[uint16]string{0: "cn001"}})
}

func (f *fakeSource) Diff(from, to uint64) (publish.DiffDocument, error) {
	if from > 5 {
		return publish.DiffDocument{}, errors.New("epoch is not in the history")
	}
	return publish.DiffDocument{From: from, To: to}, nil
}

func (f *fakeSource) Verify(context.Context) (publish.VerifyDocument, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return publish.VerifyDocument{Agree: true}, f.fail
}

func (f *fakeSource) Status(context.Context) publish.StatusDocument {
	return publish.StatusDocument{Schema: publish.Schema, Node: "cn001"}
}
func (f *fakeSource) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	d := publish.NodeDocument{Schema: publish.Schema, GroupEntry: publish.GroupEntry{Name: "cn001"}}
	return d, name == "" || name == d.Name
}
func (f *fakeSource) Stats() publish.StatsDocument {
	return publish.StatsDocument{Frames: map[string]uint64{"beat_taken": 7}}
}
func (f *fakeSource) Version() publish.VersionDocument {
	return publish.VersionDocument{Version: "0", Wire: [2]int{1, 1}}
}

func (f *fakeSource) Events(since uint64) (list []publish.EventDocument) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.events {
		if e.Number > since {
			list = append(list, e)
		}
	}
	return list
}

func (f *fakeSource) Do(ctx context.Context, o publish.Order) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commands = append(f.commands, o)
	f.by = PeerOf(ctx)
	return f.fail
}

func (f *fakeSource) install(epoch uint64) {
	f.mu.Lock()
	f.doc = sample(epoch)
	f.events = append(f.events, publish.EventDocument{Number: epoch, Kind: "installed", To: epoch})
	f.mu.Unlock()
	f.Raise()
}

func sample(epoch uint64) publish.Document {
	d := publish.NewDocument(&view.View{
		Cluster: "tofu", Instance: 1, Epoch: epoch, Leader: "cn001",
		Members: []view.Identity{{Name: "cn001", Slot: 0, Incarnation: 1}, {Name: "cn002", Slot: 1, Incarnation: 2}},
	}, nil, []publish.Member{{Name: "cn003", Slot: 2, State: view.Gone}})
	d.Valid, d.LeaseMS, d.At, d.MonoNS = true, 350, time.Unix(1, 5).UTC(), 99
	return d
}

// startServer serves a fakeSource until the test ends.
func startServer(t *testing.T) (*fakeSource, *publish.Client, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	f := &fakeSource{doc: sample(1)}
	t.Cleanup(serve(t, f, path))
	return f, publish.NewClient(path), path
}

// serve serves f on the socket at path until stop is called.
func serve(t *testing.T, f *fakeSource, path string) (stop func()) {
	t.Helper()
	l, err := unixsock.Listen(path)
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

func (f *fakeSource) Expected() []publish.ExpectedNodes {
	return []publish.ExpectedNodes{{Nodes: f.expects.Nodes, Expected: publish.Expected{Why: f.expects.Why}}}
}

func (f *fakeSource) Expect(ctx context.Context, o publish.Expectation) ([]string, error) {
	if o.Why == "refuse" {
		return nil, errors.New("quorum would be lost")
	}
	f.expects, f.by = o, PeerOf(ctx)
	return []string{"cn001 leads"}, nil
}
