// Package monitoring tests Rollcall's alert rules and dashboard queries (cmd/internal/monitoring) with Debian's
// Prometheus, which scrapes the daemons of a lab.
package monitoring
