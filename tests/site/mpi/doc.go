// Package mpi tests "rollcall run" with real Open MPI, MPICH, Slurm and PyTorch on the nodes of a lab. The tests run
// the job scripts of docs/jobs.md. `make test-site` runs them with Slurm 22.05, and `make test-slurm` with Slurm 24.11.
package mpi
