#!/bin/bash
#SBATCH --nodes=4
#SBATCH --ntasks-per-node=1
#SBATCH --no-kill

# Cancel the job if the host of this script is lost.
srun --overlap --no-kill --mpi=none --ntasks="$SLURM_JOB_NUM_NODES" --ntasks-per-node=1 sh -c '
    rollcall run --nodes "$0" -- sleep infinity
    [ $? = 75 ] && rollcall wait "$0" gone --timeout 5s && scancel "$SLURM_JOB_ID"
    ' "$SLURMD_NODENAME" >/dev/null 2>&1 &

exec rollcall run --restart 3 --min-nodes 2 -- sh -c '
    exec srun --overlap --nodelist="$ROLLCALL_JOB_NODES" --nodes="$ROLLCALL_JOB_NNODES" \
        --ntasks=$((ROLLCALL_JOB_NNODES * SLURM_NTASKS_PER_NODE)) \
        rollcall run -- ./app'
