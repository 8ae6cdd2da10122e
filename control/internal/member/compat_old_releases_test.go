package member

import (
	"testing"

	"rollcall/control/rules"
)

func TestReportOfReleaseIsNeverProvisional(t *testing.T) {
	n := State{Tally: new(rules.Tally)}
	n.Tally.Heard[3].Answered = 1
	for health, want := range map[uint16]bool{
		0: true, rules.HealthVirtual | rules.HealthDisks: true, rules.VersionHealth(rules.ProtocolVersion): false,
	} {
		n.Tally.Members[3] = rules.Member{Health: health, Below: rules.Report{Seq: 2, Group: rules.Provisional}}
		if got := n.ChildReport(3).IsBinding(); got != want {
			t.Errorf("with the health word %#x, the marked report counts: %v", health, got)
		}
	}
}
