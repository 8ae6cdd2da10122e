// Package monitoring has Debian's Prometheus read the daemons of a lab, with the alert rules and the queries of the
// dashboard that cmd/internal/monitoring has.
package monitoring
