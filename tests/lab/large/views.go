package large

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view"
	"rollcall/view/publish"
)

// pollInterval is the time between two checks of a node that is not ready.
const pollInterval = 10 * time.Millisecond

// viewReader is the part of a publish.Reader that the lab uses.
type viewReader interface {
	View() *view.View
	Valid() bool
	Close() error
}

// mappedViews holds the mapped view of each node, by name.
type mappedViews map[string]viewReader

// open maps the view of a node. It waits while the daemon is starting.
func (m mappedViews) open(ctx context.Context, n *cluster.Node) error {
	for {
		reader, err := publish.Open(n.Socket())
		if err == nil {
			m[n.Name] = reader
			return nil
		}
		if n.PID() == 0 {
			return fmt.Errorf("the daemon of %s has exited; its log ends with:\n%s", n.Name, n.LogTail(5))
		}
		if ended := cluster.Sleep(ctx, pollInterval); ended != nil {
			return fmt.Errorf("%w: %w", err, ended)
		}
	}
}

func (m mappedViews) close() {
	for _, reader := range m {
		reader.Close()
	}
}

// await waits until each named node has had a valid view with the same members, which are exactly those nodes. It
// returns the view of the last node. The epochs may differ, because an epoch that moves a seat changes no member. The
// names must be sorted.
func (m mappedViews) await(ctx context.Context, names []string, pause sleeper) (agreed *view.View, err error) {
	for next := 0; next < len(names); {
		reader := m[names[next]]
		switch v := reader.View(); {
		case v == nil || !reader.Valid():
			err = fmt.Errorf("%s has no valid view", names[next])
		case agreed != nil && v.Instance == agreed.Instance && slices.Equal(v.Members, agreed.Members):
			agreed, next = v, next+1
			continue
		case len(v.Members) == len(names) && slices.Equal(memberNames(v), names):
			err = fmt.Errorf("the nodes do not share the incarnations of epoch %d on %s", v.Epoch, names[next])
			agreed, next = v, 0
		default:
			err = fmt.Errorf("the %d members of epoch %d on %s are not the %d running nodes", len(v.Members), v.Epoch, names[next], len(names))
		}
		if ended := pause(ctx, pollInterval); ended != nil {
			return nil, fmt.Errorf("%w: %w", err, ended)
		}
	}
	return agreed, nil
}

// memberNames returns the sorted names of a view's members.
func memberNames(v *view.View) (names []string) {
	for _, member := range v.Members {
		names = append(names, member.Name)
	}
	slices.Sort(names)
	return names
}
