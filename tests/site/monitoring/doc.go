// Package monitoring tests Rollcall's alert rules and dashboard queries (cmd/internal/packaging/monitoring) with
// Debian's Prometheus, which scrapes the daemons of a lab.
package monitoring
