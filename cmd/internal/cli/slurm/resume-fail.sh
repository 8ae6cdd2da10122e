#!/bin/sh
# Slurm's ResumeFailProgram, as resume.sh is its ResumeProgram: takes back the order to start virtual machines that did
# not come in time, and has Slurm use them for later jobs. Why they did not come is told to the system's log.
exec </dev/null >/dev/null 2>&1
for machine in $(scontrol show hostnames "$1"); do
	rollcall vc show "$machine" | sed -n "s/^why */$machine did not come: /p"
done | logger -t rollcall-resume-fail
said=$(rollcall vc stop "$1" 2>&1)
stopped=$?
said="$said $(scontrol update NodeName="$1" State=RESUME 2>&1)" && [ $stopped = 0 ] && exit
logger -t rollcall-resume-fail "$1: $said"
exit 1
