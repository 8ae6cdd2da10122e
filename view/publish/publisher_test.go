package publish

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"rollcall/view"
)

// The sequence includes views that do not fit, withdrawn views and calls of Publish, because each of them overwrites a
// buffer from which PublishCluster might copy.
func TestPublishClusterMatchesPublish(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		incremental, _ := NewPublisher(make([]byte, 600))
		full, _ := NewPublisher(make([]byte, 600))
		for epoch := range uint64(12) {
			var groups []*view.Group
			for number := range uint16(4) {
				g := &view.View{Group: number}
				for slot := range rapid.Uint16Range(1, 3).Draw(t, "members") {
					g.Members = append(g.Members, view.Identity{Name: fmt.Sprintf("g%d-node%d", number, slot), Group: number, Slot: slot})
				}
				groups = append(groups, view.Leaf(g))
			}
			v := &view.ClusterView{Cluster: "tofu", Top: view.Compose("tofu", 0, 1, 0, 0, epoch, groups)}
			flat := v.Flat()
			var err error
			switch rapid.IntRange(0, 7).Draw(t, "call") {
			case 6:
				flat = nil
				fallthrough
			case 7:
				err = incremental.Publish(flat, v.Hash(), layout)
			default:
				err = incremental.PublishCluster(v, layout)
			}
			wantErr := full.Publish(flat, v.Hash(), layout)
			got, _, _ := incremental.page.read()
			want, _, _ := full.page.read()
			if (err == nil) != (wantErr == nil) || !bytes.Equal(got, want) {
				t.Fatalf("got %x, %v; want %x, %v", got, err, want, wantErr)
			}
		}
	})
}
