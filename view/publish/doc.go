// Package publish gives the programs on a node access to the cluster's membership view. It offers two interfaces.
//
// # Shared memory
//
// Use a Reader in programs that check membership often, such as MPI and checkpoint libraries. It maps two read-only
// pages: the view page, in which the daemon's Publisher stores the current view, and the register page, in which the
// kernel stores the lease. Methods such as Valid, Epoch and Alive then need no system call. Start with reader.go. The
// header view/c/rollcall.h offers the same interface to C and C++.
//
// A program must act on a view only while the view is valid, which means that the node's lease has not expired. The
// cluster removes a node only after its lease has expired, so a node that is cut off finds out before the other nodes
// continue without it.
//
// # HTTP API
//
// Use a Client in tools and scripts, or to get more than the list of members. The API is JSON over HTTP on a Unix
// socket. Start with client.go and document.go. Any local user may read. Commands that change the cluster require root
// or membership in the group "rollcall". Table formats a view for people.
//
// # Compatibility
//
// This package and package view are the only supported Go packages of Rollcall. Everything that a client calls or
// receives keeps its name. Publisher, Pages and SharedPages are for the daemon, and are here only so that one package
// owns the format of the pages.
//
// Documents only ever gain fields. Schema would increase if the meaning of a field changed. A Client ignores unknown
// fields and decodes unknown node states as view.Unknown. The daemon, in contrast, rejects unknown paths, parameters
// and request fields, because ignoring them would not give a newer client what it asked for.
package publish
