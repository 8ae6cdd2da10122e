// Package mpi tests "rollcall run" with real Open MPI, MPICH, Slurm and PyTorch on the nodes of a lab. The tests run
// the job scripts of docs/jobs.md.
package mpi
