package ledger

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/policy"
)

// Directory is the ledger of peers, on a shared file system. Except for permits and ready, files are only ever added:
//
//	job             the settings that all peers must share
//	joined.NODE     the peer on that node has started
//	pauses.NODE     that peer pauses its processes at the end of the grace period
//	unfenced.NODE   that peer has no view, so it does not pause when it is cut off
//	permit.NODE     that peer may run its processes without a lease
//	ready.N.NODE    that peer could restart plan N without its degraded nodes
//	stopping.N      a peer has asked to end plan N
//	stopped.N.NODE  that peer has ended its processes of plan N
//	plan.N          the plan for restart N
//	ended           the command has finished on some node
//
// NODE is the node's position in the job's list. Agreement rests on link(2), which fails if the name exists, and which
// is atomic on NFS, Lustre and GPFS as well.
type Directory struct {
	Path  string
	self  int
	nodes int // nodes is the number of the job's nodes.

	hasPermit bool   // hasPermit is true while this peer's permit may exist.
	ready     string // ready is the name of this peer's file ready.N.NODE, or empty if it has none.
}

// JoinDirectory creates the directory if necessary, and registers the peer on the node self.
func JoinDirectory(dir, description string, self, nodes int) (*Directory, error) {
	l := &Directory{Path: dir, self: self, nodes: nodes}
	if err := l.join(description); err != nil {
		return nil, fmt.Errorf("use the job directory %s: %w", dir, err)
	}
	return l, nil
}

func (l *Directory) join(description string) error {
	if err := os.MkdirAll(l.Path, 0o700); err != nil {
		return err
	}
	if err := l.createOnce("job", []byte(description)); err != nil {
		return err
	}
	stored, err := os.ReadFile(filepath.Join(l.Path, "job"))
	if err != nil {
		return err
	}
	if string(stored) != description {
		return fmt.Errorf("it belongs to a job with %.200q; give all wrappers the same options, and each job a new directory",
			strings.TrimSpace(string(stored)))
	}
	f, err := os.OpenFile(filepath.Join(l.Path, fmt.Sprintf("joined.%d", l.self)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return errors.New("another wrapper on this node has used it; run one wrapper on each node, and give each job a new directory")
	} else if err != nil {
		return err
	}
	return errors.Join(f.Close(), l.mark(fmt.Sprintf("pauses.%d", l.self)))
}

// createOnce creates a file with its complete content in one step. It does nothing if the file exists.
func (l *Directory) createOnce(name string, content []byte) error {
	f, err := os.CreateTemp(l.Path, "draft.")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), filepath.Join(l.Path, name)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func (l *Directory) mark(name string) error {
	return os.WriteFile(filepath.Join(l.Path, name), nil, 0o600)
}

// record stores the wishes of a request other than its proposal.
func (l *Directory) record(s *policy.Sync) error {
	if permit := fmt.Sprintf("permit.%d", l.self); s.Permit && !l.hasPermit {
		if err := l.mark(permit); err != nil {
			return err
		}
		l.hasPermit = true
	} else if !s.Permit && l.hasPermit {
		_ = os.Remove(filepath.Join(l.Path, permit)) // A permit that remains only delays a restart.
		l.hasPermit = false
	}
	if err := l.recordReady(s); err != nil {
		return err
	}
	switch {
	case s.Stopped:
		return l.mark(fmt.Sprintf("stopped.%d.%d", s.Restarts, l.self))
	case s.Stopping:
		return l.mark(fmt.Sprintf("stopping.%d", s.Restarts))
	}
	return nil
}

// recordReady creates or removes this peer's file ready.N.NODE.
func (l *Directory) recordReady(s *policy.Sync) (err error) {
	name := fmt.Sprintf("ready.%d.%d", s.Restarts, l.self)
	switch {
	case s.Ready && l.ready != name:
		if err = l.mark(name); err == nil {
			l.ready = name
		}
	case !s.Ready && l.ready != "":
		if err = os.RemoveAll(filepath.Join(l.Path, l.ready)); err == nil {
			l.ready = ""
		}
	}
	return err
}

// MarkUnfenced records that this peer has no view.
func (l *Directory) MarkUnfenced() error { return l.mark(fmt.Sprintf("unfenced.%d", l.self)) }

// MarkEnded records that the command has finished.
func (l *Directory) MarkEnded() error { return l.mark("ended") }

const (
	// endPollTime is the time between two checks for the end of the job.
	endPollTime = time.Second
	// stopTimeMax is the time after which peers that have asked to stop must have restarted the job or given it up, not
	// counting the time after SIGTERM.
	stopTimeMax = 5 * time.Minute
)

// AwaitEnd waits until the other peers have finished or given up a job with the given settings, or until ctx is done.
func (l *Directory) AwaitEnd(ctx context.Context, c *policy.Config) {
	for ranAt := time.Now(); time.Since(ranAt) < stopTimeMax+c.KillWait; {
		switch snapshot, err := l.Read(); {
		case err != nil || snapshot.Plan == nil:
		case snapshot.Ended, snapshot.Plan.Refusal != "", snapshot.Stopping && snapshot.Plan.Restarts == c.Restarts:
			return
		case !snapshot.Stopping:
			ranAt = time.Now()
		}
		if !interruptible.Sleep(ctx, endPollTime) {
			return
		}
	}
}

// Sync carries out the request, and returns a snapshot whose ReadAt is not set.
func (l *Directory) Sync(_ context.Context, s *policy.Sync) (*policy.Ledger, error) {
	snapshot, err := l.update(s)
	if err != nil {
		return nil, fmt.Errorf("use the job directory: %w", err)
	}
	return snapshot, nil
}

func (l *Directory) update(s *policy.Sync) (*policy.Ledger, error) {
	if err := l.record(s); err != nil {
		return nil, err
	}
	if s.Proposal != nil {
		content, _ := json.Marshal(s.Proposal) // This type cannot fail to encode.
		if err := l.createOnce(fmt.Sprintf("plan.%d", s.Proposal.Restarts), content); err != nil {
			return nil, err
		}
	}
	return l.Read()
}

// Read returns a snapshot. It lists the directory instead of looking names up, because an NFS client caches failed
// lookups but checks a directory whenever it is opened.
func (l *Directory) Read() (*policy.Ledger, error) {
	entries, err := os.ReadDir(l.Path)
	if err != nil {
		return nil, err
	}
	newest, exists := 0, make(map[string]bool, len(entries))
	for _, e := range entries {
		newest, exists[e.Name()] = max(newest, numberAfter("plan.", e.Name())), true
	}
	snapshot := policy.Ledger{Ended: exists["ended"], Stopping: exists[fmt.Sprint("stopping.", newest)]}
	stopped, ready := fmt.Sprintf("stopped.%d.", newest), fmt.Sprintf("ready.%d.", newest)
	for i := range l.nodes {
		node := strconv.Itoa(i)
		if exists[stopped+node] {
			snapshot.Stopping, snapshot.Stopped = true, append(snapshot.Stopped, i)
		}
		if exists["permit."+node] || !exists["pauses."+node] { // A peer that does not pause needs as long to stop.
			snapshot.Permitted = append(snapshot.Permitted, i)
		}
		if exists[ready+node] {
			snapshot.Ready = append(snapshot.Ready, i)
		}
		if !exists["joined."+node] {
			snapshot.Missing = append(snapshot.Missing, i)
		}
		if exists["unfenced."+node] {
			snapshot.Unfenced = append(snapshot.Unfenced, i)
		}
	}
	if newest > 0 {
		snapshot.Plan, err = l.readPlan(newest)
	}
	return &snapshot, err
}

// numberAfter returns the number that follows prefix in name, or -1.
func numberAfter(prefix, name string) int {
	rest, found := strings.CutPrefix(name, prefix)
	if n, err := strconv.Atoi(rest); found && err == nil {
		return n
	}
	return -1
}

func (l *Directory) readPlan(restarts int) (*policy.Plan, error) {
	path := filepath.Join(l.Path, fmt.Sprintf("plan.%d", restarts))
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var p policy.Plan
	isForeign := func(i int) bool { return i < 0 || i >= l.nodes }
	if json.Unmarshal(content, &p) != nil || p.Restarts != restarts || !slices.IsSorted(p.Nodes) || slices.ContainsFunc(p.Nodes, isForeign) {
		return nil, fmt.Errorf("%s is not a plan of this job", path)
	}
	return &p, nil
}
