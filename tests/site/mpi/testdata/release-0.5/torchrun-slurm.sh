#!/bin/bash
#SBATCH --nodes=4
#SBATCH --ntasks-per-node=1
#SBATCH --no-kill

srun --no-kill rollcall run --restart 3 --min-nodes 2 -- \
    torchrun --nnodes 4 --nproc-per-node "${SLURM_GPUS_ON_NODE:-1}" train.py
