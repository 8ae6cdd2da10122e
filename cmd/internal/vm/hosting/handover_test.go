package hosting

import (
	"reflect"
	"testing"

	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// TestHandoverCommands checks which host may submit which order for a VM that migrates from n1 to n2.
func TestHandoverCommands(t *testing.T) {
	table := &virtual.Table{Clusters: []virtual.Cluster{{
		Spec: virtual.Spec{Name: "db"}, Machines: []virtual.Machine{{ID: 1, Number: 1, Host: "n1", Next: "n2", Moving: true, Since: 5}},
	}}}
	command := func(kind virtual.CommandKind, to string) []virtual.Command {
		return []virtual.Command{{Kind: kind, Names: "db1", Host: "n1", To: to, Version: 5}}
	}
	for _, c := range []struct {
		node     string
		handover publish.Handover
		want     []virtual.Command
	}{
		{"n2", publish.Handover{Ordered: 5, Step: publish.HandoverReady}, command(virtual.CommandMoved, "n2")},
		{"n2", publish.Handover{Ordered: 4, Step: publish.HandoverReady}, nil},
		{"n1", publish.Handover{Ordered: 5, Step: publish.HandoverReady}, nil},
		{"n1", publish.Handover{Ordered: 5, Step: publish.HandoverTaken}, command(virtual.CommandStay, "")},
		{"n1", publish.Handover{Ordered: 5, Step: publish.HandoverReturned}, command(virtual.CommandMoved, "")},
		{"n1", publish.Handover{Ordered: 4, Step: publish.HandoverReturned}, nil},
		{"n2", publish.Handover{Ordered: 5, Step: publish.HandoverReturned}, nil},
	} {
		got := migrationCommands(c.node, table, map[uint64]publish.MachineReport{1: {ID: 1, Handover: &c.handover}})
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s with the report %+v submits %+v, want %+v", c.node, c.handover, got, c.want)
		}
	}
}
