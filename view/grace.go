package view

import "time"

// A node leaves the view within a few heartbeat intervals, and it returns by itself if only its network was down. An
// action that cannot be undone, such as ending the node's jobs or starting its VM without the disk, must therefore
// wait until the node has been out of the view for a grace period, or is known to have rebooted.
const (
	// DefaultGracePeriod applies if neither the cluster's configuration nor the consumer sets a grace period.
	DefaultGracePeriod = 10 * time.Second
	// MaxGracePeriod is the longest grace period that can be configured.
	MaxGracePeriod = time.Hour
)

// Boot returns the boot identity of the member's host, or 0 if the host could not read its boot ID. It changes only
// when the host reboots. The incarnation, in contrast, also changes when a node rejoins after a network outage.
func (m Identity) Boot() uint32 { return uint32(m.Incarnation >> 32) }

// Rebooted reports whether a host is known to have rebooted between two views, given its identity in each.
func Rebooted(before, after Identity) bool {
	return before.Boot() != 0 && after.Boot() != 0 && before.Boot() != after.Boot()
}

// Removed reports whether a node in this state was taken out of the view against its will, and is not back. It is
// false for a node that left gracefully or whose absence was announced.
func (s State) Removed() bool { return s == Gone || s == Quarantined || s == Probation }
