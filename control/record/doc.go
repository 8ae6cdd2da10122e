// Package record defines the record that a founder keeps on disk, and the rules for merging and comparing records.
//
// The record lists the voters of the newest known view and the votes to bootstrap the cluster again. Package bootstrap
// uses it to prove that an earlier lifetime of the cluster has ended. The record also holds the identity of the
// cluster and the agreed list of its founders (founders.go).
//
// This package is not supported for other programs, so it can change in any release.
package record
