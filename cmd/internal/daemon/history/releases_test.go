package history

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/tests/must"
	"rollcall/tests/stored"
)

// generic returns the JSON of v as maps and slices, which do not depend on the tags of any struct.
func generic(t *testing.T, v any) (fields map[string]any) {
	t.Helper()
	text, err := json.Marshal(v)
	must.Do(t, err)
	must.Do(t, json.Unmarshal(text, &fields))
	return fields
}

// TestEventsOfPreviousReleaseOpenWhole loads the file within its boot, as the first daemon after an upgrade does.
func TestEventsOfPreviousReleaseOpenWhole(t *testing.T) {
	defer func(real func() string) { statedir.BootID = real }(statedir.BootID)
	dir := t.TempDir()
	stored.Copy(t, "0.8/running/n01", dir)
	text, err := statedir.Read(dir, statedir.EventsFile)
	must.Do(t, err)
	want, got := map[any]map[string]any{}, map[any]map[string]any{}
	for line := range bytes.Lines(text) {
		e := generic(t, json.RawMessage(line))
		want[e["number"]] = e // A later line replaces an event with the same number.
		statedir.BootID = func() string { return e["boot"].(string) }
	}
	var l eventLog
	l.load(dir, "lab", time.Time{})
	for _, loaded := range l.events {
		e := generic(t, storedEvent{statedir.BootID(), "lab", loaded})
		got[e["number"]] = e
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("events (-recorded +loaded):\n%s", diff)
	}
}

func TestMemberTimesOfReleasesOpenWhole(t *testing.T) {
	for _, recorded := range stored.Dirs(t, statedir.SinceFile) {
		cfg := &config.Config{Cluster: "lab", Node: "n01", Founders: []string{"n01"}, StateDir: t.TempDir()}
		stored.Copy(t, recorded, cfg.StateDir)
		text, err := statedir.Read(cfg.StateDir, statedir.SinceFile)
		must.Do(t, err)
		decoded := storedMemberTimes{MemberTimes: new(rpc.MemberTimes)}
		must.Do(t, json.Unmarshal(text, &decoded))
		if diff := cmp.Diff(generic(t, json.RawMessage(text)), generic(t, decoded)); diff != "" {
			t.Errorf("%s (-recorded +decoded):\n%s", recorded, diff)
		}
		if past := loadMemberTimes(cfg); past.View == nil || len(past.View.Gone()) != 1 || past.View.Gone()[0].Name != "n03" {
			t.Errorf("%s: the loaded view %+v does not show that n03 has left", recorded, past.View)
		}
	}
}
