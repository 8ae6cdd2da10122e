package slurm

import (
	"context"
	"slices"
	"strings"

	"rollcall/cmd/internal/job/shell"
	"rollcall/cmd/internal/slurm/client"
)

// batchScript holds the facts that the text of a job's batch script shows.
type batchScript struct {
	shell.Script
	exists    bool // exists is false if the job has no script, as under salloc, or if Slurm did not answer.
	hasNoKill bool // hasNoKill is true if a line of the script gives sbatch the option --no-kill.
}

// script returns the job's batch script.
func (j *Job) script(ctx context.Context) batchScript {
	if known := j.knownScript.Load(); known != nil {
		return *known
	}
	text, _ := client.Run(ctx, "scontrol", "write", "batch_script", j.id(), "-")
	script := parseScript(text)
	if script.exists {
		j.knownScript.Store(&script)
	}
	return script
}

// parseScript looks for options only in front of the script's first command, because sbatch reads no further.
func parseScript(text string) batchScript {
	script := batchScript{Script: shell.Parse(text), exists: text != ""}
	for line := range strings.Lines(text) {
		if options, ok := strings.CutPrefix(line, "#SBATCH"); ok {
			options, _, _ = strings.Cut(options, "#")
			script.hasNoKill = script.hasNoKill || namesNoKill(strings.Fields(options))
		} else if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			break
		}
	}
	return script
}

func namesNoKill(options []string) bool {
	return slices.Contains(options, "--no-kill") || slices.Contains(options, "-k")
}

// IsWrapper reports whether a command runs rollcall run.
func IsWrapper(c shell.Command) bool {
	k := c.Find("rollcall")
	return k >= 0 && slices.Contains(c.Words[k:], "run")
}

// IsScriptLine reports whether a command is the one that puts a whole script under a wrapper.
func IsScriptLine(c shell.Command) bool { return IsWrapper(c) && c.Mentions("--script") }

func asksForRestarts(c shell.Command) bool { return IsWrapper(c) && c.Mentions("--restart") }

// hasNoKill reports whether the job itself is known to have the option --no-kill. sbatch and salloc each read only
// their own variable, and SLURM_NO_KILL reaches the job only if srun has created it.
func (j *Job) hasNoKill(script batchScript) bool {
	if script.exists {
		return j.isOn("SBATCH_NO_KILL") || j.getenv("SBATCH_NO_KILL") == "" && script.hasNoKill
	}
	return j.isOn("SLURM_NO_KILL") || j.isOn("SBATCH_NO_KILL") || j.isOn("SALLOC_NO_KILL")
}

// HasNoKill reports whether the job is known to have the option --no-kill.
func (j *Job) HasNoKill(ctx context.Context) bool { return j.hasNoKill(j.script(ctx)) }

// isOn reports whether a variable for --no-kill turns that option on. The variable overrides a line of the script.
func (j *Job) isOn(variable string) bool {
	return !slices.Contains([]string{"", "off", "no"}, strings.ToLower(j.getenv(variable)))
}

// MissingNoKill returns where the job seems to lack the option --no-kill, or "" if it has it. Slurm can neither show
// nor change that option, so the function looks at the environment and at the batch script.
func (j *Job) MissingNoKill(ctx context.Context) string {
	return j.missingNoKill(j.script(ctx))
}

func (j *Job) missingNoKill(script batchScript) string {
	var missing []string
	if !j.hasNoKill(script) {
		missing = append(missing, "sbatch or salloc")
	}
	if j.StepTasks > 1 && !j.isOn("SLURM_NO_KILL") && !hasStepWithNoKill(script.Script) {
		missing = append(missing, "srun")
	}
	return strings.Join(missing, " and to ")
}

// hasStepWithNoKill reports whether the srun that starts the wrappers has the option --no-kill. If no srun names
// rollcall, any srun may start the wrappers through a script.
func hasStepWithNoKill(script shell.Script) bool {
	var direct, others []string
	for _, c := range script {
		switch srun, wrapper := c.Find("srun"), c.Find("rollcall"); {
		case srun >= 0 && srun < wrapper:
			direct = append(direct, c.Words[srun:wrapper]...)
		case srun >= 0 && wrapper < 0:
			others = append(others, c.Words[srun:]...)
		}
	}
	if direct == nil {
		direct = others
	}
	return namesNoKill(direct)
}
