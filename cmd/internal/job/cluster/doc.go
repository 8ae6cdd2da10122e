// Package cluster connects a wrapper, a guard or a loss watch to the local daemon. cluster.go reads the view, and
// identify.go finds the members that a job's host names refer to. inquiry.go and probe.go ask about nodes that are
// missing from the view, and findings.go about degraded ones.
package cluster
