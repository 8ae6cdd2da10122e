package statedir

import (
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/host/disk"
	"rollcall/control/record"
	"rollcall/tests/must"
	"rollcall/tests/stored"
)

func expectRecord(t *testing.T, dir string, want record.InstanceRecord) {
	t.Helper()
	got, err := LoadRecord(dir)
	must.Do(t, err)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("record (-want +loaded):\n%s", diff)
	}
}

// expectMigration interrupts the migration of the directory that install fills after each of its writes. The record
// must be the wanted one at that point, and after the next daemon has completed the migration.
func expectMigration(t *testing.T, install func(dir string), want record.InstanceRecord) {
	t.Helper()
	for done, total := 0, 1; done <= total; done++ {
		dir := t.TempDir()
		install(dir)
		steps, err := migrationSteps(dir)
		must.Do(t, err)
		total = len(steps)
		for _, step := range steps[:done] {
			must.Do(t, step())
		}
		expectRecord(t, dir, want)
		must.Do(t, OpenFounder(dir, &want))
		expectRecord(t, dir, want)
		text, err := Read(dir, RecordFile)
		must.Do(t, err)
		if formatOf(text) != recordFormat || exists(dir, firstFile) || exists(dir, reservedFile) {
			t.Fatalf("after an interruption at step %d, the record was not migrated", done)
		}
	}
}

// loadedByRelease returns the record that release 0.8 loads from a recorded directory.
func loadedByRelease(t *testing.T, dir string) (r record.InstanceRecord) {
	t.Helper()
	text, err := os.ReadFile("testdata/loaded-by-0.8.json")
	must.Do(t, err)
	var all map[string]json.RawMessage
	must.Do(t, json.Unmarshal(text, &all))
	must.Do(t, decodeStrict(all[dir], &r))
	return r
}

func TestRecordsOfReleasesOpenWhole(t *testing.T) {
	needCreationTimes(t)
	for _, recorded := range stored.Dirs(t, firstFile) {
		t.Run(recorded, func(t *testing.T) {
			t.Parallel()
			want := loadedByRelease(t, recorded)
			install := func(dir string) { stored.Install(t, recorded, dir, disk.ReplaceOriginal) }
			expectMigration(t, install, want)

			want.Owner.Copied = true
			expectMigration(t, func(dir string) {
				install(dir)
				restoreFromBackup(t, dir)
			}, want)
		})
	}
}

// restoreFromBackup gives the files in dir the times that they have after a tool has restored them.
func restoreFromBackup(t *testing.T, dir string) {
	files, err := os.ReadDir(dir)
	must.Do(t, err)
	for _, f := range files {
		must.Do(t, os.Chtimes(filepath.Join(dir, f.Name()), time.Time{}, time.Now().Add(-time.Hour)))
	}
}

// TestReservedGenerationsAreMigrated adds a file that is not recorded, because a release writes it only after a group
// was re-formed 64 times.
func TestReservedGenerationsAreMigrated(t *testing.T) {
	const recorded = "0.8/running/n01"
	want := loadedByRelease(t, recorded)
	want.Reserved = record.Lifetime{Instance: 1, Generation: 3}
	expectMigration(t, func(dir string) {
		stored.Install(t, recorded, dir, disk.ReplaceOriginal)
		must.Do(t, os.WriteFile(filepath.Join(dir, reservedFile), []byte(`{"reserved":{"instance":1,"generation":3}}`+"\n"), Mode))
	}, want)
}

// TestOutdatedFirstFileIsIgnored builds the files that release 0.8 leaves if it loses power between its two writes.
// The older firstFile says that the instance is closed, which would allow a second cluster.
func TestOutdatedFirstFileIsIgnored(t *testing.T) {
	want, closed := fullRecord(4), record.InstanceRecord{Instance: 4, Epoch: 9, Closed: true}
	hash := sha256.Sum256(encodeLine(&closed))
	expectMigration(t, func(dir string) {
		must.Do(t, os.WriteFile(filepath.Join(dir, firstFile), encodeLine(&closed), Mode))
		must.Do(t, os.WriteFile(filepath.Join(dir, RecordFile), encodeLine(&unnumberedRecord{want, hash[:]}), Mode))
	}, want)
}

// TestMigrationKeepsTheHardware checks that a clone stays recognizable until the daemon has stored that it is one.
func TestMigrationKeepsTheHardware(t *testing.T) {
	defer func(real func() string) { hardwareID = real }(hardwareID)
	hardwareID = func() string { return "clone" }
	dir := t.TempDir()
	stored.Install(t, "0.8/running/n01", dir, disk.ReplaceOriginal)
	must.Do(t, writeIdentity(dir, &identity{Hardware: "original"}))
	must.Do(t, migrate(dir))
	if got := storedHardware(dir); got != "original" {
		t.Errorf("the stored hardware is %q", got)
	}
}

// TestBlankRecordSetsAsideEveryForm lets the founder of each release join another cluster at its upgrade.
func TestBlankRecordSetsAsideEveryForm(t *testing.T) {
	for _, release := range stored.Releases(t) {
		dir, recorded := t.TempDir(), release+"/running/n01"
		stored.Install(t, recorded, dir, disk.ReplaceOriginal)
		must.Do(t, OpenFounder(dir, new(record.InstanceRecord)))
		expectRecord(t, dir, record.InstanceRecord{})
		var former storedRecord
		_, err := loadRecordFile(dir, FormerRecordFile, &former, former.Validate)
		must.Do(t, err)
		if diff := cmp.Diff(withoutIdentity(new(loadedByRelease(t, recorded))), former.InstanceRecord); diff != "" {
			t.Errorf("%s of release %s (-want +got):\n%s", FormerRecordFile, release, diff)
		}
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, RecordFile), []byte(`{"format":3,"instance":1}`), Mode))
	if _, err := LoadRecord(dir); err == nil || !strings.Contains(err.Error(), "keep the file, and install the release that wrote it") {
		t.Errorf("got %v, want an error that names the remedy", err)
	}
}
