package protocol

import "time"

// A cluster was away if its top level has had no quorum or was shut down. Its groups then return one after another, so
// a node's absence proves nothing until the node has had time to come back. If the top level continues, its leader
// keeps the missing nodes in the view for that time. If it restarts, its first view lacks them, and VM placement and the
// daemon's history wait instead.

// ReturnTime returns the time that a running node gets to come back after the cluster was away. At the default of
// Config.FoundWait, it is the 30 s of guarantee G8.
func ReturnTime(foundWait time.Duration) time.Duration { return 3 * foundWait }
