package cli

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestCheckReportsStaleNodes(t *testing.T) {
	// In the fake daemon, cn002 is stale and the daemon of cn004 does not answer.
	for name, c := range map[string]struct {
		change func(members []publish.Member)
		args   []string
		want   string
	}{
		"for the cluster": {
			func(m []publish.Member) { m[3].State = view.Suspect }, []string{"--warning", "5"}, "WARNING: 1 of 4 nodes stale: cn002;",
		},
		"for one node": {func([]publish.Member) {}, nil, "OK: 1 of 4 nodes stale: cn002;"},
		"expected down": {
			func(m []publish.Member) { m[1].Expected, m[3].State = &publish.Expected{Why: "new disk"}, view.Suspect },
			[]string{"--warning", "0"}, "OK: cn001 (leader)",
		},
		"silent in this group": {
			func(m []publish.Member) { m[1].State = view.Alive }, []string{"--critical", "0"}, "WARNING: 1 of 4 nodes silent: cn004",
		},
		"in another group": {
			func(m []publish.Member) { m[1].State, m[3].Group = view.Alive, 1 },
			[]string{"--critical", "0"},
			"WARNING: 1 of 4 nodes silent: cn004 (their daemons are stopped or hung, or the path to them loses packets; run rollcall findings and rollcall ping NODE); cn001",
		},
		"expected down in another group": {
			func(m []publish.Member) {
				m[1].State, m[3].Group, m[3].Expected = view.Alive, 1, &publish.Expected{Why: "new disk"}
			},
			[]string{"--critical", "0"}, "OK: cn001 (leader)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := clitest.Start(t)
			f.Set(func(d *publish.Document) {
				d.Members[3].State = view.Alive
				c.change(d.Members)
			})
			r := invoke(t.Context(), f.Socket, append([]string{"check"}, c.args...)...)
			if !strings.HasPrefix(r.Stdout, "ROLLCALL "+c.want) || (r.Code == int(healthOK)) != strings.HasPrefix(c.want, "OK") {
				t.Errorf("want %q: %v", c.want, r)
			}
		})
	}
}
