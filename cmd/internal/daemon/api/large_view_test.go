// With the race detector, 80 daemons in one process cannot answer within the time limit.
//go:build !race

package api

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestLargeViewTakesUnderASecond does the work of `rollcall view` on the head node of 10,000 nodes. The leader of one
// group is silent, and no connection exists yet.
func TestLargeViewTakesUnderASecond(t *testing.T) {
	const groups, perGroup = 80, 125
	must.Retry(t, func() string {
		s := newSite(t, groups, perGroup)
		for g := 1; g < groups; g++ {
			s.start(g, 0)
		}
		client, began := s.clientOf(s.start(0, 0)).Inquiring(), time.Now()
		d, err := client.View(t.Context())
		must.Do(t, err)
		must.Do(t, publish.Table(io.Discard, d))
		took := time.Since(began)
		t.Logf("%d nodes took %v", len(d.Members), took)
		if took > time.Second || len(d.UnansweredGroups) > 1 {
			return fmt.Sprintf("the view took %v and lacked %d groups, perhaps because the computer is busy", took, len(d.UnansweredGroups))
		}
		got := []int{len(d.Members), d.Counts[view.Stale], d.Counts[view.Quarantined], len(d.UnansweredGroups)}
		if diff := cmp.Diff([]int{groups*perGroup + 1, groups - 1, groups - 1, 1}, got); diff != "" {
			t.Errorf("the numbers of all, stale and quarantined nodes, and of silent groups, differ (-want +got):\n%s", diff)
		}
		return ""
	})
}
