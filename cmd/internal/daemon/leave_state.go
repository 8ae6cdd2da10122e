package daemon

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/host/disk"
)

// leaveState records whether an operator has asked this node to stay out of the cluster. It survives restarts and
// reboots. If it cannot be written to disk, it still applies to the running daemon, and the write is retried.
type leaveState struct {
	dir     string
	node    string          // this node's name
	unsaved snapshot.Notice // set while the state is not on disk
	cloned  snapshot.Notice // set if state_dir was copied from another node that had left

	since  atomic.Pointer[time.Time] // when the node left; nil if it may join
	disk   sync.Mutex                // serializes the writes, which may be slow
	writes atomic.Int32              // the number of writes that set has started and that have not ended
}

// leftDocument is the content of statedir.LeftFile.
type leftDocument struct {
	Since time.Time `json:"since"`
	Node  string    `json:"node,omitempty"` // the node that left; release 0.3 does not write it
}

// load reads the state from disk. An invalid or unreadable file also keeps the node out, because only its existence
// matters. A file that names another node came from a disk image or a copy of state_dir. It is deleted.
func (s *leaveState) load() {
	if _, err := os.Lstat(filepath.Join(s.dir, statedir.LeftFile)); err != nil {
		return
	}
	b, _ := statedir.Read(s.dir, statedir.LeftFile)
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
		_ = s.save() // A failure becomes a warning.
		return
	}
	s.since.Store(&d.Since)
}

// leftAt returns the time at which the node was asked to leave, or zero if it may join.
func (s *leaveState) leftAt() time.Time {
	if since := s.since.Load(); since != nil {
		return *since
	}
	return time.Time{}
}

// set records whether the node must stay out. It returns a channel that receives the result of the write.
func (s *leaveState) set(out bool) <-chan error {
	if now := time.Now().Truncate(time.Second); out {
		s.since.CompareAndSwap(nil, &now)
	} else {
		s.since.Store(nil)
	}
	written := make(chan error, 1)
	s.writes.Add(1)
	go func() {
		s.disk.Lock()
		err := s.save()
		s.disk.Unlock()
		s.writes.Add(-1)
		written <- err
	}()
	return written
}

// isUnsaved reports whether the last change has failed to reach the disk, or has not reached it yet.
func (s *leaveState) isUnsaved() bool { return s.writes.Load() > 0 || s.unsaved.Text() != "" }

// retrySave repeats a failed write in the background.
func (s *leaveState) retrySave() {
	if s.unsaved.Text() != "" && s.disk.TryLock() {
		go func() {
			defer s.disk.Unlock()
			_ = s.save() // A failure keeps the warning.
		}()
	}
}

func (s *leaveState) save() error {
	since := s.leftAt()
	path, what := filepath.Join(s.dir, statedir.LeftFile), "would make this node rejoin, although an operator told it to leave"
	var err error
	if since.IsZero() {
		what = "would make this node leave again, although an operator told it to join"
		err = disk.Remove(path)
	} else {
		b, _ := json.Marshal(leftDocument{since, s.node}) // Encoding plain fields cannot fail.
		err = disk.ReplaceDurably(path, append(b, '\n'), statedir.Mode)
	}
	if err != nil {
		s.unsaved.Set(fmt.Sprintf("a restart of the daemon %s: %v", what, err))
	} else {
		s.unsaved.Set("")
	}
	return err
}
