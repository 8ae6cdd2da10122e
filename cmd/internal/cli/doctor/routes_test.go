package doctor

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
	"rollcall/view/hostlist"
)

func TestDoctorJudgesRoutes(t *testing.T) {
	heard := func(node string) nodeRoute { return nodeRoute{node: node, via: "eth1", isHeard: true} }
	unheard := func(node string) nodeRoute { return nodeRoute{node: node, via: "eth2"} }
	const deaf = " uses eth2, on which the daemon does not listen"
	for _, c := range []struct {
		name   string
		routes []nodeRoute
		member string
		want   []string
	}{
		{"no name resolves", nil, "", nil},
		{"one network", []nodeRoute{heard("cn1")}, "", []string{"ok: the daemon listens on eth1, to which the names of other nodes lead"}},
		{"a second rack", []nodeRoute{heard("cn1"), unheard("cn2"), unheard("cn3")}, "cn1", []string{"fail: the route to cn[2-3]" + deaf}},
		{"maybe a management network", []nodeRoute{heard("head"), unheard("cn1")}, "", []string{"note: the route to cn1" + deaf}},
		{"a management network", []nodeRoute{heard("cn1"), unheard("cn2"), unheard("cn3")}, "cn2", nil},
		{"a member on one of two rails", []nodeRoute{{node: "cn1", via: "eth2", inSubnet: true}}, "cn1", []string{"fail: the route to cn1" + deaf}},
	} {
		var got []string
		for _, f := range judgeRoutes(c.routes, []string{"head"}, func() map[string]bool { return map[string]bool{c.member: true} }) {
			got = append(got, f.Verdict+": "+f.What)
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestDoctorSamplesBothEndsOfEveryGroup(t *testing.T) {
	c := &config.Config{Node: "head", Groups: []config.Group{{Nodes: []string{"head"}}, {Nodes: []string{"login"}}}}
	want := []string{"login"}
	for rack := range 200 {
		nodes, err := hostlist.Expand(fmt.Sprintf("r%dn[1-50]", rack))
		must.Do(t, err)
		c.Groups, want = append(c.Groups, config.Group{Nodes: nodes}), append(want, nodes[0], nodes[49])
	}
	if diff := cmp.Diff(want, sampleNodes(c)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
