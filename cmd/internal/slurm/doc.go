// Package slurm groups the packages that talk to Slurm.
//
//   - client runs Slurm's commands.
//   - nodesync is the service rollcall slurm sync, and slurmcli is its command line.
//
// Where a rule belongs depends on its subject:
//
//   - A rule that says when a node is set DOWN, drained or resumed belongs in JudgedNode.judge, in nodesync/judge.go.
//   - A rule that says what happens to a job, such as a requeue or a smaller size, belongs in cmd/internal/job/slurm.
//   - A rule for reading slurm.conf or a topology belongs in cmd/internal/cli/setup/inventory.
package slurm
