#!/bin/bash
exec rollcall run --hostfile hosts --restart 3 --min-nodes 3 --max-nodes 3 -- sh -c '
    exec mpiexec -f "$ROLLCALL_JOB_HOSTFILE" rollcall run -- ./app'
