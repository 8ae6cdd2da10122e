package private

import (
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestStopEndsCarrierThatWaitsForDeadHost uses a carrier with a child, as srun has one. Its output ends only with both.
func TestStopEndsCarrierThatWaitsForDeadHost(t *testing.T) {
	c := &Cluster{events: make(chan event)}
	must.Do(t, c.connect(Carrier{Command: []string{"sh", "-c", "sleep 100 & wait"}, Hosts: []string{"n1"}, IsExpendable: true}))
	c.Stop()
	select {
	case <-c.events:
	case <-time.After(time.Minute):
		t.Error("a process of the carrier still runs")
	}
}
