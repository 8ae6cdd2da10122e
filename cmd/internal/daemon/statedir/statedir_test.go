package statedir

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/tests/must"
	"rollcall/view"
)

// fullRecord returns a record that uses most fields of RecordFile.
func fullRecord(instance uint32) record.InstanceRecord {
	a, b := record.Voter{Name: "cn001", RPC: "10.0.0.1:7746"}, record.Voter{Name: "cn002", RPC: "10.0.0.2:7746"}
	return record.InstanceRecord{
		Instance: instance, Generation: 2, Epoch: 9, Voters: []record.Voter{a}, Anchor: []record.Voter{a, b}, Joiners: []record.Voter{b},
		Votes: []record.BootstrapVote{
			{Instance: instance, Generation: 3, Proposer: "cn001", Voters: []record.Voter{a}},
			{Instance: instance + 1, Generation: 1, Proposer: "cn002", Voters: []record.Voter{b}},
		},
		Tried: instance + 1, TriedGeneration: 1, Reserved: record.Lifetime{Instance: instance, Generation: 5},
	}
}

func TestRecordSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	if r, err := LoadRecord(dir); err != nil || r.Instance != 0 {
		t.Fatalf("without a record: %+v, %v", r, err)
	}
	for i := range uint32(3) {
		want := fullRecord(i)
		must.Do(t, saveRecord(dir, &want))
		got, err := LoadRecord(dir)
		must.Do(t, err)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("record (-saved +loaded):\n%s", diff)
		}
	}
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 2 {
		t.Errorf("left behind %v, %v", files, err)
	}
}

func TestDamagedRecordIsAnError(t *testing.T) {
	for _, file := range []string{RecordFile, IdentityFile, firstFile, reservedFile} {
		testDamagedRecord(t, t.TempDir(), file)
	}
}

func testDamagedRecord(t *testing.T, dir, file string) {
	for _, text := range []string{"", "{", `{"instance":-1}`, `{"wizard":1}`, `{"format":2,"wizard":1}`, "{} {}", strings.Repeat(" ", SizeMax+1)} {
		must.Do(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
		_, err := LoadRecord(dir)
		_, remedy, _ := strings.Cut(fmt.Sprint(err), "remove "+RecordFile)
		if !strings.Contains(fmt.Sprint(err), filepath.Join(dir, file)) || !strings.Contains(RecordFile+remedy, file) || remedy == "" {
			t.Errorf("%.20q: got %v, want an error that names the remedy", text, err)
		}
	}
}

func TestSaveRecordReplaces(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, saveRecord(dir, &record.InstanceRecord{Instance: 4}))
	must.Do(t, saveRecord(dir, &record.InstanceRecord{Instance: 5}))
	if r, err := LoadRecord(dir); err != nil || r.Instance != 5 {
		t.Errorf("got %+v, %v", r, err)
	}
	if err := saveRecord(filepath.Join(dir, "none"), &record.InstanceRecord{}); err == nil {
		t.Error("saving into a missing directory succeeded")
	}
}

func TestRostersAreKept(t *testing.T) {
	dir := t.TempDir()
	none := [rules.Places][]*rules.Roster{}
	if diff := cmp.Diff(none, loadRosters(dir)); diff != "" {
		t.Error("loaded a roster from an empty directory")
	}
	want := &rules.Roster{Entries: []rules.Entry{{Slot: 3, Peer: rules.Peer{Name: "cn001", Incarnation: 5, RPC: "10.0.0.1:7746"}}}}
	held := none
	held[0], held[3] = []*rules.Roster{want, {}}, []*rules.Roster{want}
	must.Do(t, saveRosters(dir, &held))
	if got := loadRosters(dir); len(got[0]) != 2 || len(got[3]) != 1 || got[3][0].Version() != want.Version() {
		t.Errorf("got %+v", got)
	}
	for _, bad := range []string{
		`[{"place":0,"rosters":[{"seats":[{"slot":9999}]}]}]`, `[{"place":8,"rosters":[]}]`,
		`[{"place":1,"rosters":[null]}]`, `[{"place":0,"rosters":[{},{},{},{},{}]}]`,
	} {
		must.Do(t, os.WriteFile(filepath.Join(dir, rostersFile), []byte(bad), 0o600))
		if diff := cmp.Diff(none, loadRosters(dir)); diff != "" {
			t.Errorf("took %s", bad)
		}
	}
}

// Departures survive a restart of the daemon, but not a reboot, which resets their clock.
func TestDeparturesAreKept(t *testing.T) {
	dir := t.TempDir()
	want := []protocol.Departure{
		{Name: "cn001", State: view.Left}, {Name: "cn002", State: view.Quarantined, Removed: []rules.Time{5, 6}, Held: 9, Times: 1},
	}
	must.Do(t, saveDepartures(dir, want))
	if diff := cmp.Diff(want, loadDepartures(dir)); diff != "" {
		t.Errorf("kept (-want +got):\n%s", diff)
	}
	text, err := os.ReadFile(filepath.Join(dir, departuresFile))
	must.Do(t, err)
	for name, bad := range map[string][]byte{
		"another boot":     bytes.Replace(text, []byte(BootID()), []byte("another"), 1),
		"a truncated file": text[:len(text)/2],
		"an unknown field": []byte(`{"boot":"` + BootID() + `","departures":[{"name":"cn001","state":"left","later":1}]}`),
	} {
		must.Do(t, os.WriteFile(filepath.Join(dir, departuresFile), bad, 0o600))
		if got := loadDepartures(dir); got != nil {
			t.Errorf("%s: took %+v", name, got)
		}
	}
}

func FuzzState(f *testing.F) {
	f.Add([]byte(`{"instance":1,"epoch":2,"voters":[{"name":"a","rpc":"b:1"}],"closed":true}`))
	f.Add([]byte(
		`[{"place":3,"rosters":[{"seats":[{"slot":1,"name":"a","incarnation":1,"rpc":"b:1","rails":[{"udp":"10.0.0.1:1","mac":[1,2,3,4,5,6]}]}]}]}]`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var r record.InstanceRecord
		if err := parseRecord(b, &r, r.Validate); err == nil && len(r.Voters) > record.FoundersMax {
			t.Errorf("accepted a record with %d voters", len(r.Voters))
		}
		if held, err := parseRosters(b); err == nil {
			for _, l := range held {
				for _, r := range l {
					if err := r.Validate(); err != nil {
						t.Errorf("accepted an invalid roster: %v", err)
					}
				}
			}
		}
	})
}

// After Clear, the next daemon finds none of the rosters that had been saved.
func TestClearDiscardsSavedCache(t *testing.T) {
	cfg := &config.Config{StateDir: t.TempDir(), Socket: filepath.Join(t.TempDir(), "rollcall.sock")}
	saved := Cache{}
	saved.Held[0] = []*rules.Roster{{Entries: []rules.Entry{{Slot: 3, Peer: rules.Peer{Name: "cn001", Incarnation: 5, RPC: "10.0.0.1:7746"}}}}}
	if err := saved.save(cfg); err != nil || LoadCache(cfg).Held[0] == nil {
		t.Fatalf("kept %+v, %v", LoadCache(cfg), err)
	}
	p := NewCacheWriter(cfg, zerolog.Nop(), &protocol.HostConfig{Held: saved.Held})
	p.Clear()
	p.Close()
	p.Run()
	if held := LoadCache(cfg).Held[0]; held != nil {
		t.Errorf("the next daemon finds %+v", held)
	}
}

// The next daemon finds the newest rosters even if state_dir was not writable.
func TestCacheFallsBackToRunDirectory(t *testing.T) {
	there := t.TempDir()
	cfg := &config.Config{Socket: filepath.Join(t.TempDir(), "rollcall.sock")}
	for i, dir := range []string{there, filepath.Join(there, "gone"), there} {
		cfg.StateDir = dir
		current := Cache{Departures: []protocol.Departure{{Name: "cn002", Times: i}}}
		current.Held[0] = []*rules.Roster{{Entries: []rules.Entry{{
			Slot: uint16(i), Peer: rules.Peer{Name: "cn001", Incarnation: 5, RPC: "10.0.0.1:7746"},
		}}}}
		must.Do(t, current.save(cfg))
		next := LoadCache(cfg)
		if len(next.Held[0]) != 1 || next.Held[0][0].Version() != current.Held[0][0].Version() ||
			len(next.Departures) != 1 || next.Departures[0].Times != i {
			t.Errorf("after saving to %s, the next daemon loads %+v", dir, next)
		}
	}
	if files, _ := os.ReadDir(runDir(cfg)); len(files) != 0 {
		t.Errorf("outdated files remain in the run directory: %v", files)
	}
}

// A power failure during a write leaves a temporary file behind. RemoveAbandoned deletes those, but keeps unrelated
// files and files that may still be in use.
func TestAbandonedFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	const young = ".rosters.json.77"
	stays := map[string]bool{
		".record.json.4012345678": false, ".events.jsonl.5": false,
		young: true, ".record.json.swp": true, ".notes.1": true, "record.json.1": true, "1": true,
	}
	for name := range stays {
		path, at := filepath.Join(dir, name), time.Now()
		if name != young {
			at = at.Add(-time.Hour)
		}
		must.Do(t, errors.Join(os.WriteFile(path, nil, Mode), os.Chtimes(path, at, at)))
	}
	RemoveAbandoned(dir)
	for name, want := range stays {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s exists: %v", name, err == nil)
		}
	}
}

// A Writer reports a series of failures once, retries by itself, and saves the newest value before it ends.
func TestWriterRetriesAndFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var saved []int
		recovery, failures := time.Now().Add(time.Hour), 0
		w := NewWriter(func(v int) error {
			if time.Now().Before(recovery) {
				return errors.New("full")
			}
			saved = append(saved, v)
			time.Sleep(time.Hour) // The disk is slow.
			return nil
		}, func(error) { failures++ })
		go func() {
			w.Put(1)
			time.Sleep(time.Hour + 2*retryMax)
			w.Put(2)
			w.Put(3)
			w.Close()
		}()
		w.Run()
		if !slices.Equal(saved, []int{1, 3}) || failures != 1 {
			t.Errorf("saved %v and reported %d failures; want 1 and 3, and one failure", saved, failures)
		}
	})
}

func TestDeparturesAreWrittenOnlyIfChanged(t *testing.T) {
	dir := t.TempDir()
	save := func(times int) os.FileInfo {
		must.Do(t, saveDepartures(dir, []protocol.Departure{{Name: "cn002", Times: times}}))
		info, err := os.Stat(filepath.Join(dir, departuresFile))
		must.Do(t, err)
		return info
	}
	if !os.SameFile(save(1), save(1)) {
		t.Error("the unchanged file was replaced")
	}
	save(2)
	if got := loadDepartures(dir); len(got) != 1 || got[0].Times != 2 {
		t.Errorf("loaded %+v after a change", got)
	}
}
