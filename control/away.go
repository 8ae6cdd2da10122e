package control

import (
	"time"

	"rollcall/control/internal/protocol"
)

// ReturnTime returns the time that a running node gets to come back after the top level has begun a new instance or
// generation. Until then, the node's absence proves nothing. The argument is Config.FoundWait.
func ReturnTime(foundWait time.Duration) time.Duration { return protocol.ReturnTime(foundWait) }
