package degraded

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/view"
)

// judgeOf returns a function that judges claims in a cluster of three groups with four members each, a0 to c3. A claim
// has the form "a1 all", "a1 far", "a1 group b" or "a1 peer b2". The function returns the blamed parts.
func judgeOf() func(at time.Duration, claims ...string) string {
	var c Cluster
	for g := range uint16(3) {
		c.Groups = append(c.Groups, Group{Number: g})
		for slot := range uint16(4) {
			c.Groups[g].Members = append(c.Groups[g].Members, view.Identity{Name: fmt.Sprintf("%c%d", 'a'+g, slot), Group: g, Slot: slot})
		}
	}
	r := newRoster(c, "a0", 0)
	var j judge
	var standing Verdict
	return func(at time.Duration, claims ...string) string {
		summaries := []*Message{{Group: 0}, {Group: 1}, {Group: 2}}
		for _, text := range claims {
			words := strings.Fields(text)
			c := claim{Symptom: Symptom{Code: CodeLoss}, Node: words[0], Extent: extent(words[1]), Count: 1}
			if len(words) > 2 {
				if c.PeerGroup = uint16(words[2][0] - 'a'); c.Extent == extentPeer {
					c.Peer = words[2]
				}
			}
			s := summaries[c.Node[0]-'a']
			s.Claims = append(s.Claims, c)
		}
		for _, s := range summaries {
			s.Claims, _ = summarize(s.Claims, 4, nil)
		}
		standing = j.decide(testStart.Add(at), &r, summaries, &standing)
		var parts []string
		for _, f := range standing.Findings {
			parts = append(parts, strings.ReplaceAll(fmt.Sprintf("%s%v%v", f.Scope, f.Nodes, f.Groups), "[]", ""))
		}
		return strings.Join(parts, " ")
	}
}

func TestJudgeNeedsASecondOpinion(t *testing.T) {
	for claims, want := range map[string]string{
		"a1 all":                                         "",
		"a2 peer a1":                                     "",
		"a2 peer a1, a3 peer a1":                         "",
		"a1 all, a2 peer a1":                             "node[a1]",
		"a0 peer a1, b0 peer a1, c0 peer a1":             "node[a1]",
		"b0 peer a1, b1 peer a1, c0 peer a1":             "",
		"a0 peer a9, a1 peer a9, a2 peer a9":             "",
		"a1 peer b2, b2 peer a1":                         "path[a1 b2]",
		"a1 group b":                                     "",
		"a1 group b, b3 group a":                         "group_path[0 1]",
		"b0 far":                                         "",
		"b0 far, a1 peer b0":                             "node[b0]",
		"b0 group a, a1 peer b0":                         "node[b0]",
		"b0 group c, a1 peer b0":                         "",
		"b0 far, a1 peer b0, c1 group b":                 "",
		"b0 group a, a1 peer b0, c1 group a":             "",
		"b0 far, b1 far":                                 "",
		"b0 far, a1 group b":                             "",
		"b0 far, b1 far, a1 group b":                     "uplink[1]",
		"b0 far, b1 far, a1 group b, a2 far":             "",
		"b0 far, b1 far, a1 far, a2 far":                 "fabric",
		"b0 all, b1 all":                                 "",
		"b0 all, b1 all, b2 all":                         "group[1]",
		"b0 all, b1 all, b2 all, c0 all":                 "",
		"b0 all, b1 all, b2 all, c0 all, a0 group b":     "group[1]",
		"b0 all, b1 all, b2 all, a1 peer b2, b2 peer a1": "group[1]",
	} {
		decide, list := judgeOf(), strings.Split(claims, ", ")
		decide(0, list...)
		if got := decide(tentativeDelay, list...); got != want {
			t.Errorf("D2: the claims %q blame %q, want %q", claims, got, want)
		}
	}
}

// TestRemainsOfAFaultAreNotNamed lets the claims about a node with a dead bond member arrive and expire one by one.
func TestRemainsOfAFaultAreNotNamed(t *testing.T) {
	pair := []string{"a0 peer a1", "a1 peer a0"}
	all := slices.Concat(pair, []string{"a2 peer a1", "a3 peer a1"})
	decide := judgeOf()
	for _, step := range []struct {
		at     time.Duration
		claims []string
		want   string
	}{
		{0, pair, ""}, {3 * time.Second, all, "node[a1]"}, {time.Minute, all, "node[a1]"},
		{61 * time.Second, pair, ""}, {time.Minute + claimLife, pair, ""}, {2 * time.Minute, pair, "path[a0 a1]"},
	} {
		if got := decide(step.at, step.claims...); got != step.want {
			t.Errorf("D2: after %s the verdict blames %q, want %q", step.at, got, step.want)
		}
	}
}

func TestFirstGroupToReportAFaultOfTheFabricIsNotBlamed(t *testing.T) {
	decide, first := judgeOf(), []string{"b0 all", "b1 all", "b2 all"}
	if got := decide(0, first...); got != "" {
		t.Errorf("D2: the first summary blames %q", got)
	}
	if got := decide(2*time.Second, append(first, "c0 all", "c1 all", "c2 all")...); got != "fabric" {
		t.Errorf("D2: two summaries blame %q, want the fabric", got)
	}
}
