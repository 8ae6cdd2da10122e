package nodesync

import (
	"fmt"

	"rollcall/cmd/internal/config"
)

// Reference documents the keys of slurm.toml for docs/reference/configuration.md.
func Reference() config.Table {
	defaults := defaultLimits()
	return config.Table{
		Title:  "The file slurm.toml",
		Prefix: "slurm.toml: ",
		Intro: "`rollcall slurm` reads `" + LimitsPath +
			"`, or the file given with `--config`, when it starts. The file and all its keys are optional.",
		Keys: []config.KeyDoc{{
			Name: "most", Type: "integer or percentage", Default: fmt.Sprintf("`%d%%`", defaults.Max.percent),
			Text: `The number of nodes that may be set DOWN or drained within the window without confirmation. A percentage refers to the
				nodes that both Slurm and Rollcall know, and is rounded up. A low limit protects jobs if a switch fails, but you
				must run rollcall slurm confirm after a large real failure.`,
		}, {
			Name: "within", Type: "duration", Default: "`" + defaults.Window.String() + "`", Limits: "more than 0s, at most 24h",
			Text: `The window of the rate limit. A longer window also catches a fault that moves from switch to switch, but
				unrelated crashes then reach the limit sooner.`,
		}, {
			Name: "grace_period", Type: "duration", Default: "none", Limits: "0s to 1h",
			Text: `How long a node must be out of the view before it is set DOWN despite its jobs. Without this key, those jobs
				get Slurm's own SlurmdTimeout. A shorter period requeues the jobs of a crashed node sooner, but also ends the
				jobs of all users during shorter network outages.`,
		}, {
			Name: "state_dir", Type: "absolute path", Default: "`" + defaults.StateDir + "`",
			Text: `The directory that records which nodes were set DOWN, so that the rate limit survives a restart of the service.`,
		}, {
			Name: "drain_degraded", Type: "boolean", Default: "`false`",
			Text: `Whether to drain degraded nodes. Their running jobs continue, but Slurm starts no new ones there. Congestion
				that never pauses can also make a node degraded, so watch rollcall findings for a while before you turn this on.`,
		}, {
			Name: "drain_delay", Type: "duration", Default: "`" + defaults.DrainDelay.String() + "`", Limits: "0s to 24h",
			Text: `How long a finding must last before its node is drained. A longer delay ignores faults that end by themselves,
				but lets more jobs start on a faulty node.`,
		}, {
			Name: "resume_delay", Type: "duration", Default: "`" + defaults.ResumeDelay.String() + "`", Limits: "0s to 24h",
			Text: `How long a drained node must be alive without a finding before it is resumed. Keep it longer than
				check_interval and check_timeout together, so that a rebooted node is checked before it gets jobs.`,
		}},
	}
}
