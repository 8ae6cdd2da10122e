package slurm

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestTimeoutsFollowTheSiteOrSlurmsDefaults(t *testing.T) {
	for text, want := range map[string]Timeouts{
		"KillOnBadExit  = 1\nKillWait       = 120 sec\nSlurmdTimeout  = 600 sec\n": {2 * time.Minute, 10 * time.Minute},
		"KillWait = 0 sec\nSlurmdTimeout = 0 sec\n":                                {0, 5 * time.Minute},
		"KillWait = 1": DefaultTimeouts,
		"":             DefaultTimeouts,
	} {
		if diff := cmp.Diff(want, parseTimeouts(text)); diff != "" {
			t.Errorf("%q:\n%s", text, diff)
		}
	}
}

func FuzzTimeouts(f *testing.F) {
	f.Add("KillWait = 30 sec\nSlurmdTimeout = 300 sec\n")
	f.Fuzz(func(t *testing.T, text string) {
		if got := parseTimeouts(text); got.KillWait < 0 || got.Slurmd <= 0 {
			t.Errorf("got %+v", got)
		}
	})
}
