// Package virtual defines the table of virtual clusters: which clusters exist, what their VMs look like, which VMs
// should run, and on which hosts. It also contains the algorithm that places VMs. The package is pure, which means that
// it uses no clock, file, socket or random source. A Table is immutable, and every operation that changes one returns a
// new Table. Start reading at table.go, then commands.go and place.go.
//
// Exported names use "machine" for a VM. A Command is a request to change the table, which an operator or a
// host submits. Give validates a command as a whole, and returns the next table or an error:
//
//	next, err := table.Give(&virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{
//		Name: "mpi", Count: 8, Image: "/images/debian.qcow2", CPUs: 2, Memory: 2 << 30, MaxPerHost: 2,
//	}})
//	next, err = next.Give(&virtual.Command{Kind: virtual.CommandStop, Names: "mpi[3-5]"})
//
// Commands are idempotent. If a command changes nothing, Give returns the same table, so a client that got no answer
// can safely repeat its command.
//
// # Placement and failover
//
// Place assigns each VM a host and a standby host, Next, which takes over if the host leaves the view:
//
//	agreed := next.Place(hosts) // hosts lists the VM hosts of an epoch with their capacity.
//	now := agreed.At(members)   // Machine.Host is the host of each VM in a later epoch.
//
// Further commands must be applied to the result of At, because that table has the current host of each VM.
//
// Every node that knows the table and the members of an epoch computes the same result with At, without knowing the
// epochs in between. This works because capacity is reserved for each VM on its standby host, and because a host that
// leaves and rejoins counts as a different host (see Home). If no standby host had capacity, or if both hosts leave,
// the VM has no host until Place assigns one.
//
// Apart from live migration (see migration.go), a running VM changes hosts only if its host leaves the view or gives up
// on it. A stopped VM keeps its host and its capacity there until that host reports that the VM has exited
// (CommandRelease) or leaves the view. A VM is therefore never started while a slow host still runs an earlier copy.
//
// Changes to Spec.Hosts and to the limits affect only VMs that are placed afterward.
//
// # Disks
//
// Machine.Disk names the host that ran a VM last, if that is not its current Host. The previous host keeps the VM's
// disk until the new host reports the VM as running (CommandRun). Until then it is also the first choice if the VM
// needs a host again.
//
// A VM with a local disk is tied to that disk's host (Record.IsTied), unless a positive Spec.Wait marks it as disposable.
// It has no standby host, and is placed only on the host in Disk until a CommandAbandon releases it.
//
// PlaceWithGrace treats the other VMs in the same way for as long as the leader's Grace requires. Reunite returns VMs
// to a host that has rejoined. CommandRestore stops a VM and sets Disk to a host that retains an earlier disk of it.
//
// A host that cannot use the shared storage gets no VMs with disks (see storage.go).
//
// # Records
//
// Table.Records holds what must outlast names and numbers: each VM's identity and address, its newest disk, and
// whether it has lost data. It also remembers the VMs that have ended. Hosts keep the records current with
// CommandDisk and CommandFound (see records.go). If the table is lost, CommandAdopt gets its VMs back
// from the excerpts that their hosts have stored (see adopt.go).
//
// # Failures
//
// A host that cannot keep a VM running gives up on it (CommandFail). The VM is then stopped, and another host tries
// once the first has released it. After FailuresMax hosts have given up, the VM stays stopped until an operator starts
// it. A stable run resets the count (CommandStable), and a fault of the host does not add to it (CommandYield).
//
// This package is not supported for other programs, so it can change in any release.
package virtual
