package maintenance

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// untilBack announces the nodes until they are back. At that time, cn1 to cn3 had the boot identity 7.
func untilBack(nodes string, at time.Time) *rpc.Announcements {
	until := at.Add(24 * time.Hour)
	return &rpc.Announcements{LastAnnounced: at, Down: []rpc.Announcement{{
		Nodes: nodes, Expected: publish.Expected{At: at, Until: until, UntilBack: true}, Forget: until,
		Boots: map[string]uint32{"cn1": 7, "cn2": 7, "cn3": 7},
	}}}
}

// viewWithBoots returns a view of cn1, cn2 and so on, with the given boot identities. It omits a node with a negative
// one.
func viewWithBoots(boots ...int) *view.ClusterView {
	v := &view.View{Cluster: "tofu", Instance: 1, Epoch: 1}
	for slot, boot := range boots {
		if boot >= 0 {
			v.Members = append(v.Members, view.Identity{Name: fmt.Sprint("cn", slot+1), Slot: uint16(slot), Incarnation: uint64(boot)<<32 | 99})
		}
	}
	return &view.ClusterView{Cluster: "tofu", Instance: 1, Top: view.Leaf(v)}
}

// passOn sends all announcements from one store to another, as an RPC does.
func passOn(t *testing.T, from, to *Store) {
	t.Helper()
	text, err := json.Marshal(from.All())
	must.Do(t, err)
	var all rpc.Announcements
	must.Do(t, json.Unmarshal(text, &all))
	must.Do(t, to.Merge(&all))
}

func TestAnnouncementEndsWhenItsNodeIsBack(t *testing.T) {
	now := time.Now()
	s, down := newTestStore(t, t.TempDir())
	must.Do(t, s.Merge(untilBack("cn[1-4]", now.Add(-time.Hour)))) // The announcer's clock is behind.
	for _, step := range []struct {
		what  string
		after time.Duration
		boots []int
		want  []string
	}{
		{"no node is down yet", 0, []int{7, 7, 7}, []string{"cn1", "cn2", "cn3", "cn4"}},
		{"cn2 has no boot identity", time.Second, []int{-1, 0, 7}, []string{"cn1", "cn2", "cn3", "cn4"}},
		{"cn1 has rebooted", time.Minute, []int{8, -1, 7}, []string{"cn2", "cn3", "cn4"}},
		{"cn1 has crashed, and cn4 is new", 2 * time.Minute, []int{-1, -1, 7, 7}, []string{"cn2", "cn3"}},
		{"cn3 was never switched off", TimeToGoDown, []int{-1, -1, 7}, []string{"cn2"}},
	} {
		s.endReturned(viewWithBoots(step.boots...), now.Add(step.after))
		if diff := cmp.Diff(step.want, *down); diff != "" {
			t.Errorf("%s: the announced nodes differ (-want +got):\n%s", step.what, diff)
		}
	}
	if records := s.All().Down; len(records) != 2 || len(records[0].Boots) != 1 {
		t.Errorf("want one record for cn2 and one for the ends, got %+v", records)
	}
}

// A daemon that has missed a return must not revive the announcement, and a return must not end the next announcement.
func TestEndOutranksOnlyItsOwnAnnouncement(t *testing.T) {
	now := time.Now().Truncate(time.Millisecond)
	witness, down := newTestStore(t, t.TempDir())
	other, downOnOther := newTestStore(t, t.TempDir())
	must.Do(t, witness.Merge(untilBack("cn[1-3]", now)))
	passOn(t, witness, other)
	witness.endReturned(viewWithBoots(8, 8), now)
	must.Do(t, other.Merge(untilBack("cn2", now.Add(time.Millisecond))))
	passOn(t, other, witness)
	passOn(t, witness, other)
	if diff := cmp.Diff([][]string{{"cn2", "cn3"}, {"cn2", "cn3"}}, [][]string{*down, *downOnOther}); diff != "" {
		t.Errorf("the announced nodes differ (-want +got):\n%s", diff)
	}
}

// With power saving, some nodes are always announced. They must cause no work while the view stays the same.
func TestNodesThatAreOffCauseNoChecks(t *testing.T) {
	s, _ := newTestStore(t, t.TempDir())
	s.survey = &survey.Survey{State: snapshottest.TwoGroups()}
	must.Do(t, s.Merge(untilBack("cn1", time.Now())))
	s.CheckReturns()
	<-s.returns.due
	s.endReturned(s.survey.Installed().Cluster, time.Now())
	if s.CheckReturns(); len(s.returns.due) > 0 {
		t.Error("another check is due")
	}
}

// A dismissed node is planned until it joins again. If only its link had failed, it joins without a reboot.
func TestDismissalEndsWhenNodeRejoinsWithoutReboot(t *testing.T) {
	now := time.Now()
	s, down := newTestStore(t, t.TempDir())
	withoutNode := snapshot.NewView(viewWithBoots(7, -1)).After(snapshot.NewView(viewWithBoots(7, 7)).After(nil))
	dismissal := untilBack("cn2", now)
	dismissal.Down[0].Boots = BootsOf(withoutNode, []string{"cn2"})
	must.Do(t, s.Merge(dismissal))
	s.endReturned(withoutNode.Cluster, now)
	if diff := cmp.Diff([]string{"cn2"}, *down); diff != "" {
		t.Errorf("the announcement has ended before the node joined (-want +got):\n%s", diff)
	}
	s.endReturned(viewWithBoots(7, 7), now.Add(5*time.Minute))
	s.endReturned(viewWithBoots(7, -1), now.Add(10*time.Minute))
	if diff := cmp.Diff([]string(nil), *down); diff != "" {
		t.Errorf("the announcement hides the node's next crash (-want +got):\n%s", diff)
	}
}
