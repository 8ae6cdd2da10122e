package snapshot

import (
	"fmt"
	"sync"

	"rollcall/view"
	"rollcall/view/publish"
)

// epochsMax is how many views are kept to be compared. What two of them have in common
// they share.
const epochsMax = 64

// Epochs are the views of the current instance that this node installed last.
type Epochs struct {
	mu    sync.Mutex
	views []*view.ClusterView // the oldest first

	earlier *view.View // the last of the daemon before this one; nil: not known, or long ago
}

// Resume keeps the view with which an earlier daemon ended: programs ask what changed since.
func (e *Epochs) Resume(earlier *View) {
	if earlier != nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.earlier = earlier.Flat()
	}
}

// Add keeps one more view, and forgets those of another instance.
func (e *Epochs) Add(v *view.ClusterView) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.views); n > 0 && e.views[n-1].Instance != v.Instance {
		e.views = nil
	}
	if e.earlier != nil && (e.earlier.Instance != v.Instance || len(e.views) == epochsMax) {
		e.earlier = nil
	}
	if len(e.views) == epochsMax {
		e.views = append(e.views[:0:0], e.views[1:]...)
	}
	e.views = append(e.views, v)
}

// View returns the view of an epoch, or nil.
func (e *Epochs) View(epoch uint64) *view.ClusterView {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, v := range e.views {
		if v.Epoch() == epoch {
			return v
		}
	}
	return nil
}

// find returns the view of an epoch as one list, or nil.
func (e *Epochs) find(epoch uint64) *view.View {
	if v := e.View(epoch); v != nil {
		return v.Flat()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.earlier != nil && e.earlier.Epoch == epoch {
		return e.earlier
	}
	return nil
}

// span is from which epoch to which views are held; 0 without any.
func (e *Epochs) span() (first, last uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.views); n > 0 {
		return e.views[0].Epoch(), e.views[n-1].Epoch()
	}
	return 0, 0
}

// Diff implements publish.Source.
func (b *Board) Diff(from, to uint64) (publish.DiffDocument, error) {
	if was, is := b.Epochs.View(from), b.Epochs.View(to); was != nil && is != nil {
		return publish.NewDiff(view.Differing(was, is)), nil
	}
	was, is := b.Epochs.find(from), b.Epochs.find(to)
	if was == nil || is == nil {
		missing := from
		if was != nil {
			missing = to
		}
		first, last := b.Epochs.span()
		if last == 0 {
			return publish.DiffDocument{}, ErrNoView
		}
		return publish.DiffDocument{}, fmt.Errorf("this node does not hold epoch %d: it has some of %d to %d", missing, first, last)
	}
	return publish.NewDiff(was, is), nil
}
