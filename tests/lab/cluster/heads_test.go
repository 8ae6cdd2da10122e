package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/testbridge"
	"rollcall/tests/must"
)

func TestHeadsHaveAGroupOfTheirOwn(t *testing.T) {
	must.NeedRoot(t, "root is required to create network namespaces")
	for founders, tc := range map[string]struct {
		options Options
		groups  [][]string
	}{
		"n01":         {Options{Heads: 1, Nodes: 3}, [][]string{{"n01"}, {"n02", "n03"}}},
		"n01,n02":     {Options{Heads: 2, Groups: 3, Nodes: 4}, [][]string{{"n01", "n02"}, {"n03"}, {"n04"}}},
		"n01,n02,n03": {Options{Heads: 3, PerGroup: 2}, [][]string{{"n01", "n02", "n03"}, {"n04", "n05"}}},
	} {
		t.Run(founders, func(t *testing.T) {
			tc.options.Lab, tc.options.Daemon = fmt.Sprintf("h%d", os.Getpid()), "none"
			c, err := Build(tc.options)
			must.Do(t, err)
			defer func() { must.Do(t, c.Down()) }()
			if diff := cmp.Diff(tc.groups, c.Groups()) + cmp.Diff(tc.groups[0], c.Heads()); diff != "" {
				t.Errorf("the groups or the heads differ (-want +got):\n%s", diff)
			}
			text, err := os.ReadFile(c.Nodes()[2].Config())
			must.Do(t, err)
			for _, line := range []string{fmt.Sprintf("founders = %q", founders), `seats = "founders"`} {
				if !strings.Contains(strings.Join(strings.Fields(string(text)), " "), line) {
					t.Errorf("the configuration lacks %s:\n%s", line, text)
				}
			}
		})
	}
}

func TestRollBackRestoresOriginals(t *testing.T) {
	c := up(t, 1)
	dir := c.Nodes()[0].StateDir()
	write := func(file, text string) {
		must.Do(t, testbridge.ReplaceFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	stat := func() os.FileInfo {
		info, err := os.Stat(filepath.Join(dir, "record.json"))
		must.Do(t, err)
		return info
	}
	expect := func(want map[string]string) {
		t.Helper()
		files, err := os.ReadDir(dir)
		must.Do(t, err)
		got := map[string]string{}
		for _, f := range files {
			text, err := os.ReadFile(filepath.Join(dir, f.Name()))
			must.Do(t, err)
			got[f.Name()] = string(text)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("the state_dir differs (-want +got):\n%s", diff)
		}
	}
	write("record.json", "old")
	write("events.jsonl", "old")
	original, saved := stat(), map[string]string{"record.json": "old", "events.jsonl": "old"}
	must.Do(t, c.Snapshot("n01"))
	write("record.json", "new")
	write("left.json", "new")
	must.Do(t, os.WriteFile(filepath.Join(dir, "events.jsonl"), []byte("written in place"), 0o600))
	if c.RollBack("n01") == nil || c.Reinstall("n01") == nil {
		t.Error("the state_dir of a running node was replaced")
	}
	must.Do(t, c.Kill("n01"))

	must.Do(t, c.RestoreCopy("n01"))
	expect(saved)
	if os.SameFile(original, stat()) {
		t.Error("RestoreCopy restored the original record")
	}
	must.Do(t, c.Reinstall("n01"))
	expect(map[string]string{})
	must.Do(t, c.RollBack("n01"))
	expect(saved)
	if !os.SameFile(original, stat()) {
		t.Error("RollBack restored a copy of the record")
	}
}
