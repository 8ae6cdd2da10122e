#!/bin/sh
# Slurm's SuspendProgram for nodes that are VMs. It stops the named VMs, whose guests get 60 s to shut down, so
# SuspendTimeout must be longer than that. Errors go to the system log.
exec </dev/null >/dev/null 2>&1
output=$(rollcall vc stop "$1" 2>&1) && exit
status=$?
logger -t rollcall-suspend "$1: $output"
exit $status
