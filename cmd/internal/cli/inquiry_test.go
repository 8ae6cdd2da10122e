package cli

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
)

// Commands that may run on all nodes at once, or for days, must not ask the groups.
func TestCommandsSayIfAGroupDidNotAnswer(t *testing.T) {
	f := clitest.Start(t)
	f.IsGroupSilent.Store(true)
	for line, want := range map[string]string{
		"view": "cn[001-004]", "view -s quarantined -w cn003": "cn003", "tree": "rack0", "group rack1": "rack1",
		"node cn002": "the group of cn002", "why cn002": "the group of cn002",
		"wait cn001 alive": "", "wait cn004 gone": "", "check": "",
	} {
		r := invoke(t.Context(), f.Socket, strings.Fields(line)...)
		note, _, _ := strings.Cut(strings.TrimPrefix(r.Stderr, "no daemon answered for "), ", so ")
		if r.Code != command.ExitOK || note != want {
			t.Errorf("%s: want exit code 0 and a note about %q, got:\n%v", line, want, r)
		}
	}
}

// A group in which no daemon runs stays in the view, because its kernels answer.
func TestWaitDoesNotTakeASilentGroupForAlive(t *testing.T) {
	f := clitest.Start(t)
	f.IsGroupSilent.Store(true)
	for _, line := range []string{"wait cn003 alive -t 1s", "wait --any cn[003-004] alive -t 1s"} {
		r := invoke(t.Context(), f.Socket, strings.Fields(line)...)
		if r.Code != command.ExitTimeout || !strings.HasPrefix(r.Stderr, "no daemon answered for cn") ||
			!strings.Contains(r.Stderr, "cn003 unknown") {
			t.Errorf("%s: want a timeout that names the silent nodes, got:\n%v", line, r)
		}
	}
}
