#!/bin/bash
#SBATCH --nodes=4
#SBATCH --ntasks-per-node=1
#SBATCH --no-kill

exec srun --no-kill --mpi=none rollcall run --restart 3 --min-nodes 2 -- sh -c '
    exec torchrun --nnodes "$ROLLCALL_JOB_NNODES" --node-rank "$ROLLCALL_JOB_NODE_RANK" \
        --master-addr "$ROLLCALL_JOB_FIRST_NODE" --nproc-per-node "${SLURM_GPUS_ON_NODE:-1}" train.py'
