#!/bin/bash
#PBS -l select=4:mpiprocs=2
#PBS -l place=scatter
#PBS -W tolerate_node_failures=all

cd "$PBS_O_WORKDIR" || exit
exec rollcall run --restart 3 --min-nodes 2 -- sh -c '
    exec mpiexec -launcher ssh -f "$ROLLCALL_JOB_HOSTFILE" rollcall run -- ./app'
