package protocol

import "time"

// A cluster was away if its top level has had no quorum or was shut down. Its groups then return one after another, so
// a node's absence proves nothing until the node has had time to come back. If the top level continues, its leader
// keeps the missing nodes in the view for that time. If it restarts, its first view lacks them, and VM placement and
// the daemon's history wait instead.

// ReturnTime returns the time that a running node gets to come back after the cluster has restarted. At the default of
// Config.FoundWait, it is the 30 s of guarantee G8.
func ReturnTime(foundWait time.Duration) time.Duration { return 3 * foundWait }

// ReconnectTime replaces ReturnTime if the top level continues without a restart. A late node then only has to answer a
// heartbeat. The time is shorter, because the removal of a dead node is a part of the recovery that G8 limits, and the
// survivors of its group may have no view before that.
func ReconnectTime(foundWait time.Duration) time.Duration { return foundWait }
