package slurm

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/tests/must"
)

// fakeAnswers returns a script that prints the next of its answers at each call, and then repeats the last one. It fails
// for the answer "-".
func fakeAnswers(t *testing.T, answers ...string) string {
	path := t.TempDir() + "/answers"
	must.Do(t, os.WriteFile(path, []byte(strings.Join(answers, "\n")+"\n"), 0o600))
	return fmt.Sprintf(`read answer <%[1]q; sed -i '1{$!d}' %[1]q
		if [ "$answer" = - ]; then echo no answer >&2; exit 1; fi; echo "$answer"`, path)
}

func TestRestartWaitsUntilTheNodesHaveRegistered(t *testing.T) {
	const running, known, unknown = "RUNNING 1 1 0 n1 n[1-2]", "24.11.5 24.11.5", "24.11.5 N/A"
	for name, c := range map[string]struct {
		squeue, sinfo []string
		wait          time.Duration
		fails         bool
	}{
		"registered":          {[]string{"-"}, []string{known}, 0, false},
		"forbidden":           {[]string{running}, []string{"-"}, 0, false},
		"short outage":        {[]string{"-", running}, []string{"-", "-", unknown, known}, 2 * retryTime, false},
		"back in between":     {[]string{running}, []string{"-", unknown, known}, retryTime, false},
		"one failure":         {[]string{running}, []string{unknown, unknown, "-", known}, 2 * retryTime, false},
		"never registered":    {[]string{running}, []string{unknown}, registrationTimeout, false},
		"requeued and queued": {[]string{"-", "PENDING 1 1 1 n1"}, []string{"-"}, retryTime, true},
		"running again":       {[]string{"-", "RUNNING 1 1 1 n3 n[3-4]"}, []string{"-", "-", known}, retryTime, true},
	} {
		t.Run(name, func(t *testing.T) {
			fakeCommands(t, map[string]string{"squeue": fakeAnswers(t, c.squeue...), "sinfo": fakeAnswers(t, c.sinfo...)})
			synctest.Test(t, func(t *testing.T) {
				j, began, messages := &Job{getenv: func(string) string { return "" }}, time.Now(), 0
				err := j.AwaitRegistration(t.Context(), []string{"n1", "n2"}, func(string, ...any) { messages++ })
				if waited := time.Since(began); waited != c.wait || (err != nil) != c.fails || (messages == 1) != (c.wait > 0) {
					t.Errorf("got the error %v after %v and %d messages, want a wait of %v", err, waited, messages, c.wait)
				}
			})
		})
	}
}
