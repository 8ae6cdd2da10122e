package daemon

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/disk"
)

// stayed is whether this node was told to stay out of the cluster, which outlives its daemon and the host's boot. What
// finds no room on disk holds for this daemon, and is tried again.
type stayed struct {
	dir    string
	node   string          // this node's name
	forget snapshot.Notice // why the next daemon would not know
	cloned snapshot.Notice // set if state_dir was copied from another node that had left

	since atomic.Pointer[time.Time] // nil: it may be in the cluster
	disk  sync.Mutex                // for who writes that down, which may take long
}

// leftDocument is the file of a node that left.
type leftDocument struct {
	Since time.Time `json:"since"`
	Node  string    `json:"node,omitempty"` // the node that left; 06af87a neither writes nor reads it
}

// load reads what an earlier daemon was told. A file that makes no sense was written by somebody who meant it to stay.
// The file of another node came with a disk image or a copy of state_dir. It is deleted, so that it cannot keep this
// node out after a downgrade either.
func (s *stayed) load() {
	b, err := statedir.Read(s.dir, statedir.LeftFile)
	if err != nil {
		return
	}
	var d leftDocument
	if json.Unmarshal(b, &d) != nil || d.Since.IsZero() {
		d.Since = time.Now()
	}
	if d.Node == "" {
		d.Node = history.NodeThatLeft(s.dir, d.Since)
	}
	if d.Node != "" && d.Node != s.node {
		s.cloned.Set(fmt.Sprintf("state_dir %s was copied from %.80s, which left the cluster on %s; this node, %s, joins regardless; "+
			"empty state_dir before you take an image; a restart of the daemon clears this warning",
			s.dir, d.Node, d.Since.Format(time.DateTime), s.node))
		s.save()
		return
	}
	s.since.Store(&d.Since)
}

// out is since when the node is to stay out; zero: it is not.
func (s *stayed) out() time.Time {
	if since := s.since.Load(); since != nil {
		return *since
	}
	return time.Time{}
}

// set returns when it is on disk whether the node is to stay out, or known that the disk does not take it.
func (s *stayed) set(out bool) {
	if now := time.Now().Truncate(time.Second); out {
		s.since.CompareAndSwap(nil, &now)
	} else {
		s.since.Store(nil)
	}
	s.disk.Lock()
	defer s.disk.Unlock()
	s.save()
}

// pass tries again what failed, and never waits.
func (s *stayed) pass() {
	if s.forget.Text() != "" && s.disk.TryLock() {
		go func() {
			defer s.disk.Unlock()
			s.save()
		}()
	}
}

func (s *stayed) save() {
	since := s.out()
	path, what := filepath.Join(s.dir, statedir.LeftFile), "would bring this node back, though it left by order"
	var err error
	if since.IsZero() {
		what = "would take this node out again, though it joined by order"
		err = disk.Remove(path)
	} else {
		b, _ := json.Marshal(leftDocument{since, s.node}) // a struct of plain fields
		err = disk.ReplaceDurably(path, append(b, '\n'), statedir.Mode)
	}
	if err != nil {
		s.forget.Set(fmt.Sprintf("a restart of the daemon %s: %v", what, err))
	} else {
		s.forget.Set("")
	}
}
