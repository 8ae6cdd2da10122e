package protocol

import "time"

// A cluster was away if its top level has begun a new instance or generation, because it had lost its quorum or was
// shut down. Its groups then return one after another, so a node's absence proves nothing until the node has had time
// to come back. Membership does not depend on this rule. VM placement and the daemon's history apply it.

// ReturnTime returns the time that a running node gets to come back after the cluster was away. At the default of
// Config.FoundWait, it is the 30 s of guarantee G8.
func ReturnTime(foundWait time.Duration) time.Duration { return 3 * foundWait }
