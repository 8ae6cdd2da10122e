#!/bin/sh
# Slurm's ResumeProgram for nodes that are VMs. It starts the named VMs. Slurm provides no standard streams and logs
# only the exit status, so errors go to the system log.
exec </dev/null >/dev/null 2>&1
# Slurm keeps waiting for a node that booted before the request. It computes the boot time from the uptime, rounded up
# to whole seconds, so a VM that boots within a second of the request may seem to have booted before it.
sleep 1
output=$(rollcall vc start "$1" 2>&1) && exit
status=$?
logger -t rollcall-resume "$1: $output"
exit $status
