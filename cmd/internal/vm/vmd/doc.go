// Package vmd implements rollcall-vmd, the service that runs the VMs of one host.
//
// The cluster decides which host runs each VM (see package control/virtual). The local rollcalld streams this host's
// share of that decision, the desired state, as a publish.HostedDocument. The reconciler compares the desired state
// with the VMs that are running, starts and stops VMs until the two match, and reports the result to rollcalld.
//
// Each VM's tap device has a fence, a BPF program that drops the VM's frames once the host's lease has expired. The
// fence holds a fencing token (publish.Right), which identifies the host's current membership in the view. A VM is
// therefore cut off before the cluster starts it elsewhere, even if rollcall-vmd and rollcalld are not running.
//
// Start reading at reconciler.go, which has the event loop, and reconcile.go, which has one reconciliation pass.
// step.go explains how a pass avoids waiting for a VM that hangs, and liveness.go what happens if the loop itself
// hangs. The other files cover:
//
//   - the state and the directory of each VM: vm.go, vm_dirs.go, dir_lock.go, former_dirs.go, links.go, pauses.go and
//     shutdown.go
//   - starting a VM: driver.go, qemu_driver.go, accelerator.go, scope.go, boot_files.go, seed.go and guest_files.go
//   - disks: disk.go, disk_label.go, disk_records.go, retained.go and retention.go
//   - the images of disks: kept_images.go, image_copy.go, image_keeper.go, image_check.go and background.go
//   - VMs that the cluster has forgotten: forgotten.go
//   - shared storage: shared_disks.go, shared_retention.go, claims.go, storage_identity.go, storage_locks.go,
//     storage_monitor.go and storage_calls.go
//   - live migration: migration.go, migration_source.go and migration_destination.go
//   - consoles: console_output.go and console_server.go
package vmd
