// Package admission is where a leader decides on join requests. It answers each request, assigns slots, distributes
// the new roster and proposes the view that adds the nodes.
//
// Start at Admitter.Admit in admit.go. Above level 0, the leader admits voters (seats.go) and the leaders of child
// groups (child_groups.go). Package join implements the requesting side.
package admission
