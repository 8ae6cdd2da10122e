// Package slurm runs Debian's Slurm on the nodes of a lab. It tests that Rollcall reports failed nodes to Slurm, and
// that it starts and stops VMs at Slurm's request.
package slurm
