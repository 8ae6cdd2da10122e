package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/policy"
)

// ledger is the directory on a shared file system through which the peers of a job agree. Files are only ever added:
//
//	job             the settings that all peers must share
//	joined.NODE     the peer on that node has started
//	unfenced.NODE   that peer has no view, so it does not stop when it is cut off
//	stopped.N.NODE  that peer has ended its processes of plan N
//	plan.N          the plan for restart N
//	ended           the command has finished on some node
//
// NODE is the node's position in the job's list. Agreement rests on link(2), which fails if the name exists, and which
// is atomic on NFS, Lustre and GPFS as well.
type ledger struct {
	dir   string
	self  int
	nodes int // nodes is the number of the job's nodes.
}

// joinLedger creates the directory if necessary, and registers the peer on the node self.
func joinLedger(dir, description string, self, nodes int) (*ledger, error) {
	l := &ledger{dir: dir, self: self, nodes: nodes}
	if err := l.join(description); err != nil {
		return nil, fmt.Errorf("use the job directory %s: %w", dir, err)
	}
	return l, nil
}

func (l *ledger) join(description string) error {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return err
	}
	if err := l.createOnce("job", []byte(description)); err != nil {
		return err
	}
	stored, err := os.ReadFile(filepath.Join(l.dir, "job"))
	if err != nil {
		return err
	}
	if string(stored) != description {
		return fmt.Errorf("it belongs to a job with %.200q; give all wrappers the same options, and each job a new directory", strings.TrimSpace(string(stored)))
	}
	f, err := os.OpenFile(filepath.Join(l.dir, fmt.Sprintf("joined.%d", l.self)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return errors.New("another wrapper on this node has used it; run one wrapper on each node, and give each job a new directory")
	} else if err != nil {
		return err
	}
	return f.Close()
}

// createOnce creates a file with its complete content in one step. It does nothing if the file exists.
func (l *ledger) createOnce(name string, content []byte) error {
	f, err := os.CreateTemp(l.dir, "draft.")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), filepath.Join(l.dir, name)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func (l *ledger) mark(name string) error { return os.WriteFile(filepath.Join(l.dir, name), nil, 0o600) }

func (l *ledger) markStopped(restarts int) error {
	return l.mark(fmt.Sprintf("stopped.%d.%d", restarts, l.self))
}

func (l *ledger) markUnfenced() error { return l.mark(fmt.Sprintf("unfenced.%d", l.self)) }

func (l *ledger) markEnded() error { return l.mark("ended") }

// sync carries out the request, and returns a snapshot whose ReadAt is not set.
func (l *ledger) sync(s *policy.Sync) (*policy.Ledger, error) {
	if s.Stopped {
		if err := l.markStopped(s.Restarts); err != nil {
			return nil, err
		}
	}
	if s.Proposal != nil {
		content, _ := json.Marshal(s.Proposal) // This type cannot fail to encode.
		if err := l.createOnce(fmt.Sprintf("plan.%d", s.Proposal.Restarts), content); err != nil {
			return nil, err
		}
	}
	return l.read()
}

// read lists the directory instead of looking names up, because an NFS client caches failed lookups but checks a
// directory whenever it is opened.
func (l *ledger) read() (*policy.Ledger, error) {
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		return nil, err
	}
	var snapshot policy.Ledger
	newest := 0
	for _, e := range entries {
		newest = max(newest, numberAfter("plan.", e.Name()))
		snapshot.Ended = snapshot.Ended || e.Name() == "ended"
		if node := numberAfter("unfenced.", e.Name()); node >= 0 && node < l.nodes {
			snapshot.Unfenced = append(snapshot.Unfenced, node)
		}
	}
	prefix := fmt.Sprintf("stopped.%d.", newest)
	for _, e := range entries {
		if node := numberAfter(prefix, e.Name()); node >= 0 && node < l.nodes {
			snapshot.Stopped = append(snapshot.Stopped, node)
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

func (l *ledger) readPlan(restarts int) (*policy.Plan, error) {
	path := filepath.Join(l.dir, fmt.Sprintf("plan.%d", restarts))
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
