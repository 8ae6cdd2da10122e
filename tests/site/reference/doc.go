// Package reference tests Rollcall on a whole site in VMs, which an administrator sets up with the packages, systemd
// and the commands of the manual. `make test-reference-site` runs it.
//
// All hosts run Debian 13 with Slurm 24.11, and answer heartbeats with native XDP on QEMU's model of Intel's igb card.
// The head node, head1, has a disk, runs slurmctld and serves /home over NFS. The three compute nodes boot one image,
// which is their root file system in memory and contains no key. The cluster's interface is eth0 on cn001, ens1 on
// cn002, and a bond of two cards on cn003.
//
// Two scripts in testdata/files replace the site's provisioning system. site-provision copies the keys and the
// configuration from the head node after each boot, so the test updates a node's overlay where the manual uses scp.
// wwctl passes requests for power to the test.
package reference
