package virtual

import (
	"bytes"
	"reflect"
	"testing"
)

// tableWithEveryField returns a table whose first VMs use every field of Machine. It has count further VMs.
func tableWithEveryField(t testing.TB, count int) *Table {
	table := mustApply(t, new(Table), Command{Kind: CommandCreate, Spec: spec("a", 4)}, Command{Kind: CommandCreate, Spec: spec("b", count)})
	table.Hosts = []Home{{"h1", 1, 1}, {"h2", 2, 1}, {Name: "h3"}}
	table.Clusters[0].Machines = []Machine{
		{ID: 3, Number: 2, Host: "h1", Next: "h2", Moving: true, Since: 1 << 63},
		{ID: 4, Number: 3, Disk: "h3", Anew: true},
		{ID: 1, Number: 9, Host: "h2", Disk: "h1", Stopped: true, Since: 7, Failed: Failure{2, "h2", "it crashed"}},
		{ID: 2, Number: 10, Host: "h2", Next: "h1", Since: 7, Failed: Failure{1, "h9", "it crashed"}},
	}
	return table
}

func TestOnlyLargeTablesArePacked(t *testing.T) {
	for count, isPacked := range map[int]bool{130_000: false, 132_000: true} {
		table := tableWithEveryField(t, count)
		encoded := table.Encode()
		if parsed, err := Parse(encoded); err != nil || (encoded[0] == formatPacked) != isPacked || !reflect.DeepEqual(parsed, table) {
			t.Errorf("a table of %d VMs has format %d, or is parsed differently: %v", count, encoded[0], err)
		}
		if _, err := Parse(encoded[:len(encoded)-1]); err == nil {
			t.Errorf("a truncated table of %d VMs is accepted", count)
		}
	}
}

func FuzzParsePacked(f *testing.F) {
	f.Add(tableWithEveryField(f, 3).encodePacked())
	f.Fuzz(func(t *testing.T, b []byte) {
		if table, err := Parse(b); err == nil && !bytes.Equal(table.Encode(), b) {
			t.Fatal("the table does not encode to the bytes that it was parsed from")
		}
	})
}
