package labtest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"rollcall/tests/must"
)

func TestEachRaceReportIsTakenOnce(t *testing.T) {
	r, err := newRaceReports(filepath.Join(t.TempDir(), "races"))
	must.Do(t, err)
	must.Do(t, r.take())
	for _, step := range []struct{ file, want string }{
		{"first", "the race detector reported in process 7:\nfirst"},
		{"first", "<nil>"},
		{"firstsecond", "the race detector reported in process 7:\nsecond"},
	} {
		must.Do(t, os.WriteFile(filepath.Join(r.dir, "process.7"), []byte(step.file), 0o600))
		if got := fmt.Sprint(r.take()); got != step.want {
			t.Errorf("with the report %q, got %q, want %q", step.file, got, step.want)
		}
	}
}
