package monitoring

import (
	"fmt"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestRackWithoutPower checks that a failed rack raises one alert until an operator marks it as planned. A node that
// left gracefully must raise no alert, and the dashboard must not count it as missing. The targets have their own
// cluster label, as they do at most sites.
func TestRackWithoutPower(t *testing.T) {
	must.Suite(t, "site")
	c := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, Interval: 50 * time.Millisecond})
	p := newPrometheus(t, c)
	p.start("site-a")
	p.until(`count(rollcall_view_valid == 1)`, "9")
	p.until(`sum(rollcall_members{state="alive"})`, "9")

	groups := c.Groups()
	rack := groups[2]
	if _, err := c.Crash(rack...); err != nil {
		t.Fatal(err)
	}
	alerts := func(names string) string { return fmt.Sprintf(`count(ALERTS{alertname=~"%s"}) or vector(0)`, names) }
	p.until(alerts("RollcallManyNodesMissing"), "1")
	p.until(alerts(".*"), "1")
	p.until(`sum(rollcall_members)`, "9")

	n, err := c.Node(groups[0][0])
	must.Do(t, err)
	if _, err := n.Client().Expect(t.Context(), publish.Expectation{Nodes: rack, For: time.Hour, Why: "new power supplies"}); err != nil {
		t.Fatal(err)
	}
	must.Do(t, c.Leave(t.Context(), groups[1][2]))
	p.until(`sum(rollcall_members{state="planned"})`, "3")
	p.until(`sum(rollcall_members{state="left"})`, "1")
	p.until(alerts(".*"), "0")
	panels := queries(t, "site-a", c.Options().Lab)
	for title, want := range map[string]string{
		"Nodes in the view": "5", "Not in the view": "0", "Without a valid view": "0", "Different views": "1",
	} {
		p.until(panels[title][0], want)
	}
}
