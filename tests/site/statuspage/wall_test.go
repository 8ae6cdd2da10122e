package statuspage

import (
	"fmt"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view"
)

// BenchmarkWall shows the largest cluster on a wall-sized display. It measures the time to the first rendering, the
// time from a crash to its display, and the page's memory use.
func BenchmarkWall(b *testing.B) {
	must.Suite(b, "site")
	c := NewCluster("tofu", Racks(248, 256))
	at, _ := serve(b, c.Handler(), "")
	var first, update, heap float64
	for i := 0; b.Loop(); i++ {
		page := open(b, at, 1920, 1080)
		page.waitForText("#headline", "nodes here")
		first += value[float64](page, "performance.now()") // This is the time since navigation started.
		crash := time.Now()
		node := fmt.Sprintf("cn%05d", 1000+i)
		c.Set(view.Gone, "5 rounds unanswered", node)
		page.waitForText("#latest", node)
		update += float64(time.Since(crash).Milliseconds())
		heap += value[float64](page, "performance.memory.usedJSHeapSize") / (1 << 20)
	}
	b.ReportMetric(first/float64(b.N), "ms/first")
	b.ReportMetric(update/float64(b.N), "ms/update")
	b.ReportMetric(heap/float64(b.N), "MB")
	b.ReportMetric(0, "ns/op")
}
