// Package unixsock provides the daemon's Unix sockets, to which every local user can connect. It identifies the user of
// a connection (peer.go), and keeps one user from blocking the daemon or other users (connection_guard.go, accept.go).
// The packages apiserver and readers serve these sockets. Start with listen.go.
package unixsock
