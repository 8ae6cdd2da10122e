package statedir

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
	"rollcall/tests/stored"
)

// TestCachesOfReleasesOpenWhole loads each recorded file within its boot, and writes it again.
func TestCachesOfReleasesOpenWhole(t *testing.T) {
	defer func(real func() string) { BootID = real }(BootID)
	for _, file := range []string{rostersFile, departuresFile, foundersFile} {
		for _, recorded := range stored.Dirs(t, file) {
			cfg := &config.Config{Cluster: "lab", StateDir: t.TempDir(), Socket: filepath.Join(t.TempDir(), "rollcall.sock")}
			stored.Copy(t, recorded, cfg.StateDir)
			want, err := Read(cfg.StateDir, file)
			must.Do(t, err)
			var written departures
			_ = json.Unmarshal(want, &written) // Only departuresFile names its boot.
			BootID = func() string { return written.Boot }

			cache, again := LoadCache(cfg), t.TempDir()
			must.Do(t, cache.saveIn(again, cfg.Cluster))
			got, err := Read(again, file)
			if diff := cmp.Diff(string(want), string(got)); diff != "" {
				t.Errorf("%s/%s (-recorded +written again):\n%s\nerror: %v", recorded, file, diff, err)
			}
		}
	}
}
