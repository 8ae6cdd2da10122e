#!/bin/bash
#SBATCH --nodes=4
#SBATCH --ntasks-per-node=1
#SBATCH --no-kill

rollcall run --restart 3 --min-nodes 2 -- srun ./app
