package maintenance

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/tests/must"
	"rollcall/tests/stored"
)

// TestAnnouncementsOfReleasesOpenWhole loads each recorded file just after its announcement, and writes it again.
func TestAnnouncementsOfReleasesOpenWhole(t *testing.T) {
	for _, recorded := range stored.Dirs(t, statedir.ExpectedFile) {
		dir := t.TempDir()
		stored.Copy(t, recorded, dir)
		want, err := statedir.Read(dir, statedir.ExpectedFile)
		must.Do(t, err)
		var written struct {
			At time.Time `json:"heard"`
		}
		must.Do(t, json.Unmarshal(want, &written))

		var down []string
		s := newStore(dir, zerolog.Nop(), func(names, _ []string) { down = names })
		s.skew = time.Until(written.At) + time.Minute
		s.Load()
		got, err := json.Marshal(s.All())
		must.Do(t, err)
		if diff := cmp.Diff(string(want), string(got)+"\n") + cmp.Diff([]string{"n03"}, down); diff != "" {
			t.Errorf("%s (-recorded +loaded):\n%s", recorded, diff)
		}
	}
}
