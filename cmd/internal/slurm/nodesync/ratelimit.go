package nodesync

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"time"

	"rollcall/cmd/internal/host/disk"
)

// RateLimit is the state of the rate limit on setting nodes DOWN and draining them.
type RateLimit struct {
	// Recent counts the nodes set DOWN or drained within the window, including those resumed since.
	Recent int `json:"recent"`
	// Held counts the nodes that wait for the window to pass or for confirmation.
	Held   int           `json:"held"`
	Max    int           `json:"most"` // Max is the number of nodes that may be set DOWN within the window.
	Window time.Duration `json:"-"`    // Window is the length of the window.

	drains bool // drains is true if degraded nodes are drained.
}

// String describes the state for operators.
func (r RateLimit) String() string {
	what := "set DOWN"
	if r.drains {
		what += " or drained"
	}
	return fmt.Sprintf("%d %s within %v, %d held, at most %d", r.Recent, what, r.Window, r.Held, r.Max)
}

// applyRateLimit holds all SetDown verdicts if together they would exceed the rate limit, and then does the same for
// the Drain verdicts, so that waiting drains hold no crashed node. A node counts once, however often it fails within
// the window.
func applyRateLimit(all []JudgedNode, recent ledger, limits Limits) RateLimit {
	state := RateLimit{Recent: len(recent), Max: limits.Max.of(len(all)), Window: limits.Window, drains: limits.DrainDegraded}
	total := len(recent)
	for _, verdict := range []struct{ due, held Verdict }{{SetDown, Held}, {Drain, HeldDrain}} {
		var due []*JudgedNode
		for i := range all {
			if j := &all[i]; j.Verdict == verdict.due {
				due = append(due, j)
				if _, counted := recent[j.Name]; !counted {
					total++
				}
			}
		}
		if total > state.Max {
			for _, j := range due {
				j.Verdict = verdict.held
			}
			state.Held += len(due)
		}
	}
	return state
}

// ledger records when Rollcall last set each node DOWN or drained it without confirmation, by the node's name in Slurm.
// Slurm's own state is not enough for the rate limit, because Slurm drops the reason when a node is resumed.
type ledger map[string]time.Time

// ledgerMax limits the file that stores a ledger, in bytes. The entries of 63,488 nodes fit.
const ledgerMax = 32 << 20

func ledgerPath(limits Limits, cluster string) string {
	return filepath.Join(limits.StateDir, cluster+".json")
}

func (l ledger) add(name string, at time.Time) {
	if at.After(l[name]) {
		l[name] = at
	}
}

// update adds the nodes that Slurm shows as set DOWN or drained by Rollcall, which includes the work of the service on
// another host, and drops the entries that have left the window.
func (l ledger) update(nodes []Node, window time.Duration, now time.Time) {
	for i := range nodes {
		n := &nodes[i]
		r, _ := parseReason(n.Reason)
		if _, confirmed := parseDrainReason(n.Reason); n.downedByRollcall() && !r.confirmed || n.drainedByRollcall() && !confirmed {
			l.add(n.Name, n.Set)
		}
	}
	maps.DeleteFunc(l, func(_ string, at time.Time) bool { return now.Sub(at) >= window })
}

// load adds the entries of a file. A missing file has none.
func (l ledger) load(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var stored ledger
	if err == nil {
		defer f.Close()
		err = json.NewDecoder(io.LimitReader(f, ledgerMax)).Decode(&stored)
	}
	if err != nil {
		return fmt.Errorf("read the nodes that were set DOWN from %s: %w; the rate limit may miss nodes that were resumed", path, err)
	}
	for name, at := range stored {
		l.add(name, at)
	}
	return nil
}

func (l ledger) save(path string) error {
	text, err := json.Marshal(l)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o755)
	}
	if err == nil {
		err = disk.ReplaceDurably(path, text, 0o644)
	}
	if err != nil {
		return fmt.Errorf(
			"save the nodes that were set DOWN: %w; set state_dir in slurm.toml to a writable directory, or a restart will reset the rate limit",
			err)
	}
	return nil
}
