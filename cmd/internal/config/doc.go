// Package config reads rollcall.toml, the configuration file that all nodes of a cluster share. The flags of rollcalld
// override its top-level keys.
//
// Parsing is strict. All problems are reported together, each with its file, its line and a remedy, and a file with any
// problem is rejected. An unknown key is a problem, so a misspelled key never silently falls back to its default.
//
// Start with Config in config.go. reference.go declares each key with its flag, default, limits and documentation,
// using the helpers in keys.go. decode.go reads the keys, and check.go applies the rules that involve several keys.
//
// To add a key, give it a field in Config, an entry in reference.go and a line in ../packaging/rollcall.toml. Then run
// go test ./cmd/rollcall -run Reference -rewrite. A reload reports a change to any key, and the daemon must then be
// restarted.
//
// The subpackage key owns the file with the cluster's key.
package config
