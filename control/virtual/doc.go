// Package virtual is the table of virtual clusters: which there are, what their machines are like, which are to run,
// and on which host. It is pure: no clock, file, socket or random source. Nobody changes a Table; what changes one
// gives another.
//
// An order is checked as a whole, and gives the next table or an error:
//
//	next, err := table.Give(&virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{
//		Name: "mpi", Count: 8, Image: "/images/debian.qcow2", CPUs: 2, Memory: 2 << 30, MaxPerHost: 2,
//	}})
//	next, err = next.Give(&virtual.Order{Kind: virtual.OrderStop, Names: "mpi[3-5]"})
//
// An order given again changes nothing: then next is table itself. So whoever got no answer gives it again.
//
// # Who runs a machine
//
// Place gives each machine a host, and a second one, Next, which takes over when the first is gone:
//
//	agreed := next.Place(hosts) // hosts are the members of an epoch, with what they offer
//	now := agreed.At(members)   // who runs what in a later epoch: Machine.Host
//
// Orders are then given to that table, which knows where the machines are: now.Give(order).
//
// Whoever knows the table and the members of an epoch works out the same answer with At: it needs no word of what
// happened in between. That holds because the room that a machine needs on its Next is kept for it alone, and because
// a host that left and came back is another one (Incarnation). Where there is no room for that, or both hosts are
// gone, the machine has no host until Place has found it one.
//
// A machine moves only when its host is gone, or gives up. A stopped one keeps its host, and its room there, until
// that host says that the machine runs no more (OrderRelease), or is gone itself: so a machine is never started beside
// a copy that a slow host has not stopped yet.
//
// Disk is who ran a machine last, where that is another than Host. It keeps the machine's disk, and has the machine
// back before others where that needs a host again, until Host says that it runs it (OrderRun).
//
// Where a cluster waits (Spec.Wait), its machines have no Next, and no other host than Disk before OrderMove. Whoever
// leads gives that order when the time is over.
//
// PlaceWithGrace treats VMs with local disks in the same way for as long as the leader's Grace says. Reunite returns
// them to a host that is back. OrderRestore stops a VM and sets Disk to a host that retains an earlier disk of it.
//
// Where a host cannot keep a machine running it gives up (OrderFail): the machine is stopped, and when the host has
// released it another one tries. After FailuresMax hosts it stays stopped until a user has it started.
//
// Hosts named and limits that are changed are for machines that are placed from then on.
package virtual
