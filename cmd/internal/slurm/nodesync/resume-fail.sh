#!/bin/sh
# Slurm's ResumeFailProgram for nodes that are VMs. It stops the VMs that did not start in time, and resumes them in
# Slurm so that later jobs can use them. The reason for each failure goes to the system log.
exec </dev/null >/dev/null 2>&1
for machine in $(scontrol show hostnames "$1"); do
	rollcall vc show "$machine" | sed -n "s/^why */$machine did not start: /p"
done | logger -t rollcall-resume-fail
output=$(rollcall vc stop "$1" 2>&1)
stopped=$?
output="$output $(scontrol update NodeName="$1" State=RESUME 2>&1)" && [ $stopped = 0 ] && exit
logger -t rollcall-resume-fail "$1: $output"
exit 1
