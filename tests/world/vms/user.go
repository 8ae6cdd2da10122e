package vms

import (
	"strings"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
)

// User models an operator who submits one command at a time at one host. It creates a cluster, deletes the cluster as
// soon as the creation is confirmed, and repeats. The zero value submits no commands.
type User struct {
	Orders uint8 // Commands is the number of commands that the user may still submit.
	Count  uint8 // Count is the number of VMs in each cluster.
	Image  bool  // Image is whether the VMs have disks.

	created uint8  // created counts the clusters that the user has requested.
	ids     uint64 // ids counts the submitted commands.
	waiting bool   // waiting is set while a command has no outcome yet.
	exists  bool   // exists is set if the latest cluster is known to exist.
}

// CanSubmit reports whether the user can submit a command now.
func (u *User) CanSubmit() bool { return u.Orders > 0 && !u.waiting }

// SubmitCommand returns the user's next command and the cluster that it is about. Each user must pass a different host
// number.
func (u *User) SubmitCommand(host int) (protocol.VirtualCommand, string) {
	u.Orders--
	u.ids++
	u.waiting = true
	o := &virtual.Command{Kind: virtual.CommandDelete}
	if !u.exists {
		u.created++
		o = &virtual.Command{
			Kind: virtual.CommandCreate, Key: "key",
			Spec: &virtual.Spec{Name: u.cluster(host), Count: int(u.Count), Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30},
		}
		if u.Image {
			o.Spec.Image = "/disk.qcow2"
		}
	} else {
		o.Names = u.cluster(host)
	}
	return protocol.VirtualCommand{ID: uint64(host)<<32 | u.ids, Command: o}, u.cluster(host)
}

// cluster returns the name of the user's latest cluster.
func (u *User) cluster(host int) string {
	return "vc" + string(rune('a'+host)) + strings.Repeat("x", int(u.created))
}

// HandleOutcome passes the outcome of its command to the user. It returns the cluster and its resulting fate.
func (u *User) HandleOutcome(host int, o protocol.VirtualOutcome) (cluster string, is Fate) {
	u.waiting = false
	switch {
	case o.Why != "":
		u.exists = false // The cluster may exist anyway, but its name is never used again.
		return u.cluster(host), Unclear
	case u.exists:
		u.exists = false
		return u.cluster(host), Deleted
	}
	u.exists = true
	return u.cluster(host), Exists
}

// AbandonCommand makes the user abandon its pending command, because the daemon has exited.
func (u *User) AbandonCommand() {
	if u.waiting {
		u.waiting, u.exists = false, false
	}
}
