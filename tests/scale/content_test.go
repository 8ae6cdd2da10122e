package scale

import (
	"fmt"
	"testing"

	"rollcall/control/rules"
	"rollcall/tests/must"
	"rollcall/view"
)

// BenchmarkContent measures packCPU and applyCPU on the whole view of the largest cluster.
func BenchmarkContent(b *testing.B) {
	var groups []*view.Group
	for g := range uint16(rules.PerBranch) {
		v := &view.View{Cluster: cluster, Instance: 1, Group: g, Generation: 1, Epoch: 1}
		for s := range uint16(rules.Slots) {
			id := int(g)*rules.Slots + int(s)
			v.Members = append(v.Members, view.Identity{Name: fmt.Sprintf("n%07d", id), Group: g, Slot: s, Incarnation: uint64(id + 1)})
		}
		groups = append(groups, view.Leaf(v))
	}
	top := view.Compose(cluster, 1, 1, 0, 1, 1, groups)
	pack := func() []byte {
		body, err := view.Between(cluster, 1, nil, top).AppendBinary(nil)
		must.Do(b, err)
		return body
	}
	body := pack()
	measure := func(name string, work func()) {
		b.Run(name, func(b *testing.B) {
			began := cpuTime()
			for b.Loop() {
				work()
			}
			kilobytesOfJSON := float64(len(body)) * 4 / 3 / 1000
			b.ReportMetric(float64((cpuTime()-began).Microseconds())/float64(b.N)/kilobytesOfJSON, "cpu-µs/KB")
		})
	}
	measure("pack", func() { pack() })
	measure("apply", func() {
		d, err := view.ParseDelta(body)
		must.Do(b, err)
		_, err = d.Apply(nil)
		must.Do(b, err)
	})
}
