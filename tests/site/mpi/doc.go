// Package mpi tests "rollcall run" with real Open MPI, MPICH, Slurm and PyTorch on the nodes of a lab. The tests run
// the job scripts of docs/jobs.md. `make test-site` runs them with Slurm 24.11 in Debian 13, and then with Slurm 22.05.
package mpi
