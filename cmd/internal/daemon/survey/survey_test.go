package survey

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/rpc"
	"rollcall/view/publish"
)

func answered(epoch uint64, hash string, nodes ...string) *publish.VerifyDocument {
	return &publish.VerifyDocument{Views: []publish.Verdict{{Instance: 2, Epoch: epoch, Hash: hash, Valid: true, Nodes: nodes}}}
}

// Verify queries the two other members of the view, one of which does not answer.
func TestVerifyAsksTheGroup(t *testing.T) {
	b, _, _ := snapshottest.OneGroup()
	s := &Survey{State: b}
	own := publish.Hex(s.Installed().Cluster.Hash())
	roster := s.Host().Status.Group.Roster
	for i := range roster.Entries {
		roster.Entries[i].RPC = roster.Entries[i].Name
	}
	other := own
	s.QueryViews = func(_ context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error) {
		if of != rpc.ScopeNode || daemon == "cn001" || daemon > "cn003" {
			t.Errorf("asked %s for its %s", daemon, of)
		}
		if daemon == "cn003" {
			return nil, errors.New("unreachable")
		}
		return answered(7, other, "cn002"), nil
	}
	d, err := s.Verify(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := publish.VerifyDocument{
		Schema: publish.Schema, Cluster: "tofu", Asked: 3, Agree: true, Silent: []string{"cn003"},
		Views: []publish.Verdict{{Instance: 2, Epoch: 7, Hash: own, Valid: true, Nodes: []string{"cn001", "cn002"}}},
	}
	if diff := cmp.Diff(want, d); diff != "" {
		t.Errorf("held (-want +got):\n%s", diff)
	}
	other = publish.Hex(1)
	if d, err := s.Verify(t.Context()); err != nil || d.Agree || len(d.Views) != 2 {
		t.Errorf("different hashes for one epoch: %+v, %v", d, err)
	}
}

// daemons returns a fake QueryViews. The map at gives the node name at each reachable address, and parts gives the
// answer for each address and scope.
func daemons(
	t *testing.T, at map[string]string, parts map[string]*publish.VerifyDocument,
) func(context.Context, string, rpc.Scope) (*publish.VerifyDocument, error) {
	return func(_ context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error) {
		name, ok := at[daemon]
		if daemon == "never" {
			t.Errorf("asked %s for its %s", daemon, of)
		}
		switch {
		case !ok:
			return nil, errors.New("unreachable")
		case of == rpc.ScopeNode:
			return answered(41, "x", name), nil
		}
		if d := parts[daemon+" "+string(of)]; d != nil {
			return d, nil
		}
		return nil, errors.New("not in the top level yet")
	}
}

// In a cluster with several groups, a member sends the query to its leader. If the leader is silent or its address now
// belongs to another node, the member tries the contacts.
func TestVerifyFollowsTheTree(t *testing.T) {
	all := answered(41, "x", "cn001", "cn002", "dn001")
	for name, tc := range map[string]struct{ there, answers string }{
		"its leader": {"cn002:1=cn002", "cn002:1"},
		"a contact":  {"contact:1=cn003", "contact:1"},
		// The first three addresses lead to the wrong node, to this node itself, and to a node outside the top level.
		"the third contact": {"cn002:1=cn009 contact:1=cn001 contact:2=cn003 contact:3=dn001", "contact:3"},
	} {
		s := &Survey{State: snapshottest.TwoGroups()}
		at := map[string]string{}
		for daemon := range strings.FieldsSeq(tc.there) {
			address, name, _ := strings.Cut(daemon, "=")
			at[address] = name
		}
		s.QueryViews = daemons(t, at, map[string]*publish.VerifyDocument{tc.answers + " cluster": all})
		if d, err := s.Verify(t.Context()); err != nil || len(d.Views) != 1 || len(d.Views[0].Nodes) != 3 {
			t.Errorf("by %s: %+v, %v", name, d, err)
		}
		if d, err := s.Views(t.Context(), rpc.ScopeCluster); (err == nil) != (name == "its leader") {
			t.Errorf("query from a daemon, answered by %s: %+v, %v", name, d, err)
		}
	}
	s := &Survey{State: snapshottest.TwoGroups()}
	s.QueryViews = daemons(t, nil, nil)
	if d, err := s.Verify(t.Context()); err == nil {
		t.Errorf("without any reachable daemon: %+v", d)
	}
}

// If a group leader is silent, the query goes to a top-level voter of that group or to a member by host name. If no
// member answers, the whole group is reported as silent.
func TestVerifyAsksStandIns(t *testing.T) {
	own, other := answered(41, "x", "cn001", "cn002"), answered(41, "x", "dn002", "dn003")
	other.Silent = []string{"dn001"}
	for name, tc := range map[string]struct{ there, answers, silent string }{
		"the leader":           {"dn001:1=dn001", "dn001:1", "dn001"},
		"a voter":              {"dn003:1=dn003", "dn003:1", "dn001"},
		"a member by its name": {"dn002:7746=dn002", "dn002:7746", "dn001"},
		"the wrong node":       {"dn002:7746=fn001", "dn002:7746", "dn001 dn002 dn003"},
		"no daemon":            {"", "", "dn001 dn002 dn003"},
	} {
		s := &Survey{State: snapshottest.TwoGroups()}
		snapshottest.MakeVoter(s.State)
		at := map[string]string{"cn002:1": "cn002"}
		if address, name, ok := strings.Cut(tc.there, "="); ok {
			at[address] = name
		}
		s.QueryViews = daemons(t, at, map[string]*publish.VerifyDocument{"cn002:1 group": own, tc.answers + " group": other})
		d, err := s.Verify(t.Context())
		if err != nil || d.Asked != 5 || !cmp.Equal(d.Silent, strings.Fields(tc.silent)) {
			t.Errorf("%s answers: %+v, %v", name, d, err)
		}
	}
}

// A hung daemon is reported as silent, and the other answers arrive before the client gives up.
func TestVerifyTimesOutHungDaemons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, _ := snapshottest.OneGroup()
		s := &Survey{State: b}
		roster := s.Host().Status.Group.Roster
		for i := range roster.Entries {
			roster.Entries[i].RPC = roster.Entries[i].Name
		}
		s.QueryViews = func(ctx context.Context, daemon string, _ rpc.Scope) (*publish.VerifyDocument, error) {
			if daemon == "cn002" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return answered(7, "x", daemon), nil
		}
		began := time.Now()
		d, err := s.Verify(t.Context())
		if err != nil || !cmp.Equal(d.Silent, []string{"cn002"}) || d.Asked != 3 {
			t.Errorf("%+v, %v", d, err)
		}
		if took := time.Since(began); took != Timeouts[rpc.ScopeNode].One {
			t.Errorf("took %v", took)
		}
	})
	for _, part := range []rpc.Scope{rpc.ScopeNode, rpc.ScopeGroup} {
		above := map[rpc.Scope]rpc.Scope{rpc.ScopeNode: rpc.ScopeGroup, rpc.ScopeGroup: rpc.ScopeCluster}[part]
		if p := Timeouts[part]; p.One > p.All || p.All >= Timeouts[above].One {
			t.Errorf("a client of scope %s waits %v, but gathering the answers may take %v", above, Timeouts[above].One, p.All)
		}
	}
}
