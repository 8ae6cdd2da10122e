#!/bin/sh
# Slurm's ResumeProgram where nodes are virtual machines: starts those that it names. Slurm gives it no streams, and
# writes down its exit status alone, so what goes wrong is told to the system's log.
exec </dev/null >/dev/null 2>&1
# Slurm goes on waiting for a node that booted before it was asked to. It tells by the node's uptime, in whole seconds
# and rounded up, so a machine that boots within a second of the order may seem to have.
sleep 1
said=$(rollcall vc start "$1" 2>&1) && exit
status=$?
logger -t rollcall-resume "$1: $said"
exit $status
