package large

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// eventsTimeout is how long the daemons may take to store the events of views that they have published.
const eventsTimeout = time.Minute

// lastRemoval returns when the last survivor published a view without the victims of a crash. It reads the daemons'
// files, because the API would make each daemon ask other daemons for the reasons of its events.
func (r *run) lastRemoval(ctx context.Context, victims []string, crash rules.Time) (last rules.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	for _, name := range r.alive {
		n, err := r.cluster.Node(name)
		if err != nil {
			return 0, err
		}
		at, err := awaitRemoval(ctx, filepath.Join(n.StateDir(), "events.jsonl"), victims, crash)
		if err != nil {
			return 0, err
		}
		last = max(last, at)
	}
	return last, nil
}

// awaitRemoval reads a file of events until removalTime has a result.
func awaitRemoval(ctx context.Context, path string, victims []string, crash rules.Time) (rules.Time, error) {
	for {
		events, err := os.ReadFile(path)
		if at, found := removalTime(events, victims, crash); found {
			return at, nil
		}
		if ended := cluster.Sleep(ctx, pollInterval); ended != nil {
			return 0, fmt.Errorf("find the removal in %s: %w; check the free space", path, errors.Join(err, ended))
		}
	}
}

// removalTime returns when a daemon published the first epoch after a crash that lacks all its victims.
func removalTime(events []byte, victims []string, crash rules.Time) (at rules.Time, found bool) {
	for line := range bytes.Lines(events) {
		var e publish.EventDocument
		// Most events are joins, and decoding them for a thousand nodes would take seconds.
		if !bytes.Contains(line, []byte(`"removed"`)) || json.Unmarshal(line, &e) != nil {
			continue
		}
		if at = rules.Time(e.InstallNS); e.Top && crash.Before(at) {
			if victims = cluster.Without(victims, e.Removed...); len(victims) == 0 {
				return at, true
			}
		}
	}
	return 0, false
}
