package large

import (
	"context"
	"fmt"
	"io"
	"time"

	"rollcall/tests/lab/cluster"
)

// progressEvery is the time between two lines of progress.
const progressEvery = 15 * time.Second

// sleeper waits for the given time, or returns the reason why ctx ended.
type sleeper func(ctx context.Context, d time.Duration) error

// progress reports how far a forming cluster has grown.
type progress struct {
	out              io.Writer
	views            mappedViews
	nodes            int // nodes is the size of the complete cluster.
	began, printedAt time.Time
}

// sleep is a sleeper that first prints a line if one is due.
func (p *progress) sleep(ctx context.Context, d time.Duration) error {
	if time.Since(p.printedAt) >= progressEvery {
		p.print()
	}
	return cluster.Sleep(ctx, d)
}

// print describes the view of one node whose lease runs. Decoding the views of all nodes would slow the cluster down.
func (p *progress) print() {
	p.printedAt = time.Now()
	state := "none has a valid view"
	for _, reader := range p.views {
		if v := reader.View(); v != nil && reader.Valid() {
			state = fmt.Sprintf("epoch %d has %d members", v.Epoch, len(v.Members))
			break
		}
	}
	fmt.Fprintf(p.out, "After %.0f s, %d of %d daemons are up, and %s.\n", time.Since(p.began).Seconds(), len(p.views), p.nodes, state)
}
