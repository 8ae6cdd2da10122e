#!/bin/bash
exec rollcall run --hostfile hosts --job-dir "$1" --restart 3 --min-nodes 2 -- sh -c '
    exec torchrun --nnodes "$ROLLCALL_JOB_NNODES" --node-rank "$ROLLCALL_JOB_NODE_RANK" \
        --master-addr "$ROLLCALL_JOB_FIRST_NODE" --nproc-per-node "$0" train.py' "$2"
