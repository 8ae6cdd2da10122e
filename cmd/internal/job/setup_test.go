package job

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// prepareWith runs the preparation on a node without a daemon. The environment is a list of NAME=VALUE words.
func prepareWith(t *testing.T, o Options, environment string) (*setup, error) {
	o.Socket = filepath.Join(t.TempDir(), "none.sock")
	o.Getenv = func(name string) string {
		for word := range strings.FieldsSeq(environment) {
			if value, found := strings.CutPrefix(word, name+"="); found {
				return value
			}
		}
		return ""
	}
	log := newLogger(io.Discard)
	defer log.flush()
	return prepare(t.Context(), o, log)
}

func TestRoleAndNodesFollowTheEnvironment(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("pbs", []byte("p1\np1\np2\n"), 0o600))
	outer := &setup{Options: Options{Getenv: func(string) string { return "7" }}, cluster: &cluster{}}
	outer.config.Nodes = []policy.Node{{Name: "n9"}, {Name: "n2"}, {Name: "n3"}}
	nested := " ROLLCALL_JOB=" + outer.encodeHandoff(&policy.Plan{Nodes: []int{0, 2}}, []string{"n9", "n3"})
	const slurm = "SLURM_JOB_NODELIST=n[1-3] SLURMD_NODENAME=n2 "
	const step = slurm + "SLURM_JOB_ID=7 SLURM_STEP_ID=0 SLURM_STEP_NUM_TASKS=2 SLURM_STEP_NODELIST=n[2-3]"
	for _, c := range []struct {
		name, environment string
		role              policy.Role
		want              string // want lists the nodes, or is a part of the error.
	}{
		{"batch script", slurm + "SLURM_JOB_ID=7", policy.Launcher, "n1,n2,n3"},
		{"PBS", "PBS_NODEFILE=pbs", policy.Launcher, "p1,p2"},
		{"task of srun", step, policy.Peer, "n2,n3"},
		{"second task on the node", step, 0, "another wrapper on this node"},
		{"nested", step + nested, policy.Follower, "n9,n3"},
		{"batch job that a wrapped job submitted", slurm + "SLURM_JOB_ID=8" + nested, policy.Launcher, "n1,n2,n3"},
		{"possibly one of several", slurm, 0, "add --job-dir"},
		{"no nodes", "", 0, "use --nodes"},
		{"damaged handoff", "ROLLCALL_JOB=x", 0, "ROLLCALL_JOB is invalid"},
	} {
		s, err := prepareWith(t, Options{Restarts: 1}, c.environment)
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", c.name, err, c.want)
			}
			continue
		}
		if s.ledger != nil {
			if snapshot, err := s.ledger.read(); err != nil || !slices.Equal(snapshot.Unfenced, []int{s.config.Self}) {
				t.Errorf("%s: got %+v, %v; want a peer without a daemon to be recorded as unfenced", c.name, snapshot, err)
			}
		}
		var nodes []string
		for _, n := range s.config.Nodes {
			nodes = append(nodes, n.Name)
		}
		if strings.Join(nodes, ",") != c.want || s.config.Role != c.role {
			t.Errorf("%s: got role %d on %v, want role %d on %s", c.name, s.config.Role, nodes, c.role, c.want)
		}
	}
}

func TestLedgerKeepsTheFirstPlan(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "job")
	for self := range 2 {
		l, err := joinLedger(dir, "options", self, 3)
		check(t, err)
		snapshot, err := l.sync(&policy.Sync{Stopped: true, Restarts: self, Proposal: &policy.Plan{Restarts: 1, Nodes: []int{self}}})
		check(t, err)
		if !slices.Equal(snapshot.Plan.Nodes, []int{0}) || len(snapshot.Stopped) != self {
			t.Errorf("peer %d read the plan %+v, which %v have stopped", self, snapshot.Plan, snapshot.Stopped)
		}
	}
	if _, err := joinLedger(dir, "other options", 2, 3); err == nil {
		t.Error("a wrapper with other options has joined")
	}
}

func TestFoldInOrderKeepsTheOrder(t *testing.T) {
	names := []string{"n08", "n09", "n10", "n01", "n02", "gpu1"}
	folded := foldInOrder(names)
	if back, _ := hostlist.Expand(folded); folded != "n[08-10],n[01-02],gpu1" || !slices.Equal(back, names) {
		t.Errorf("got %s", folded)
	}
}

func FuzzHandoff(f *testing.F) {
	f.Add([]byte(`{"hosts":"n[1-2]","nodes":"n[1-2],login","unwatched":"n2","grace_ns":5}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if h, err := decodeHandoff(handoffEncoding.EncodeToString(data)); err == nil {
			_, _ = h.nodes()
			jobVariables(h.hosts, 0, h.Restarts)
		}
	})
}
