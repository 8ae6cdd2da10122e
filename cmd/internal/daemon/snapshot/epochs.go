package snapshot

import (
	"fmt"
	"sync"

	"rollcall/view"
	"rollcall/view/publish"
)

// epochsMax is the number of views that are kept for diffs. Views share the groups that they have in common, so each
// one costs little memory.
const epochsMax = 64

// Epochs holds the most recently installed views of the current cluster instance.
type Epochs struct {
	mu    sync.Mutex
	views []*view.ClusterView // oldest first

	// earlier is the previous daemon's last view. It is nil if that view is unknown or has been evicted.
	earlier *view.View
}

// Resume adds the previous daemon's last view, so that clients can ask what has changed since then.
func (e *Epochs) Resume(earlier *View) {
	if earlier != nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.earlier = earlier.Flat()
	}
}

// Add appends a view. It discards the views of any other instance.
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

// find returns the view of an epoch as a flat list, or nil. Unlike View, it also considers the previous daemon's last
// view.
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

// span returns the oldest and the newest epoch, or zeros if there are no views.
func (e *Epochs) span() (first, last uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.views); n > 0 {
		return e.views[0].Epoch(), e.views[n-1].Epoch()
	}
	return 0, 0
}

// Diff implements apiserver.Source.
func (state *State) Diff(from, to uint64) (publish.DiffDocument, error) {
	if previous, current := state.Epochs.View(from), state.Epochs.View(to); previous != nil && current != nil {
		return publish.NewDiff(view.Differing(previous, current)), nil
	}
	previous, current := state.Epochs.find(from), state.Epochs.find(to)
	if previous == nil || current == nil {
		missing := from
		if previous != nil {
			missing = to
		}
		first, last := state.Epochs.span()
		if last == 0 {
			return publish.DiffDocument{}, ErrNoView
		}
		return publish.DiffDocument{}, fmt.Errorf("this node does not hold epoch %d; it holds some of the epochs from %d to %d", missing, first, last)
	}
	return publish.NewDiff(previous, current), nil
}
