// Package node implements one participant in one group. It switches between the roles, and connects the packages that
// implement them: join, bootstrap, election, leader, quarantine and placement.
//
// Start at Node.Step in node.go. Messages enter in receive.go. Package hierarchy uses a node only through Handle.
package node
