package large

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"rollcall/tests/lab/cluster"
)

// neighborLife replaces Linux's base_reachable_time_ms of 30 s. The kernel announces every entry that expires or is
// renewed, and for each announcement it searches the netlink subscribers of all network namespaces
// (netlink_broadcast_filtered). A real host has a few subscribers, but this lab has those of all its nodes.
// The daemons read the same setting, so they do not renew entries during a run either.
const neighborLife = 2 * time.Hour

// keepNeighbors makes all nodes trust their neighbors' hardware addresses for longer than a run.
func keepNeighbors(c *cluster.Cluster) error {
	value := strconv.AppendInt(nil, neighborLife.Milliseconds(), 10)
	for _, n := range c.Nodes() {
		path := fmt.Sprintf("/proc/sys/net/ipv4/neigh/%s/base_reachable_time_ms", n.Interface())
		if err := c.Network().Inside(n.Name, func() error { return os.WriteFile(path, value, 0) }); err != nil {
			return fmt.Errorf("set the lifetime of the neighbor entries of %s: %w", n.Name, err)
		}
	}
	return nil
}
