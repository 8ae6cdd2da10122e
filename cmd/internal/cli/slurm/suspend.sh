#!/bin/sh
# Slurm's SuspendProgram, as resume.sh is its ResumeProgram: stops the virtual machines that it names.
exec </dev/null >/dev/null 2>&1
said=$(rollcall vc stop "$1" 2>&1) && exit
status=$?
logger -t rollcall-suspend "$1: $said"
exit $status
