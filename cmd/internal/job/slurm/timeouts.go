package slurm

import (
	"context"
	"regexp"
	"strconv"
	"time"

	"rollcall/cmd/internal/slurm/client"
)

// Timeouts holds two settings of slurm.conf.
type Timeouts struct {
	KillWait time.Duration // KillWait is the time between SIGTERM and SIGKILL.
	Slurmd   time.Duration // Slurmd is SlurmdTimeout, after which Slurm sets a silent node DOWN. It is never 0.
}

// DefaultTimeouts holds Slurm's defaults.
var DefaultTimeouts = Timeouts{KillWait: 30 * time.Second, Slurmd: 300 * time.Second}

// timeoutSetting matches those settings in the output of scontrol. Slurm stores each in 16 bits.
var timeoutSetting = regexp.MustCompile(`(?m)^(KillWait|SlurmdTimeout) *= *([0-9]{1,5}) sec$`)

// ReadTimeouts returns the site's settings. It returns the default for a setting that it cannot read, and for a
// SlurmdTimeout of 0, with which Slurm sets no node DOWN.
func ReadTimeouts(ctx context.Context) Timeouts {
	text, _ := client.Run(ctx, "scontrol", "show", "config")
	return parseTimeouts(text)
}

func parseTimeouts(text string) Timeouts {
	t := DefaultTimeouts
	for _, match := range timeoutSetting.FindAllStringSubmatch(text, -1) {
		seconds, _ := strconv.Atoi(match[2])
		if match[1] == "KillWait" {
			t.KillWait = time.Duration(seconds) * time.Second
		} else if seconds > 0 {
			t.Slurmd = time.Duration(seconds) * time.Second
		}
	}
	return t
}
