package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestKeygen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	if r := invoke(t.Context(), "/nowhere", "keygen", path); r.Code != command.ExitOK || r.Stdout != "" {
		t.Fatalf("keygen: %v", r)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o400 {
		t.Fatalf("mode %v, error %v, want 0400", info.Mode(), err)
	}
	before, err := os.ReadFile(path)
	must.Do(t, err)
	if r := invoke(t.Context(), "/nowhere", "keygen", path); r.Code != command.ExitError {
		t.Errorf("second keygen: %v", r)
	}
	if after, err := os.ReadFile(path); err != nil || string(after) != string(before) {
		t.Errorf("the key changed, or is gone: %v", err)
	}
}

// TestRetireKeepsSigningKey checks that the signing key cannot be retired, because daemons could not start without it.
func TestRetireKeepsSigningKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if _, err := key.Create(path); err != nil {
		t.Fatal(err)
	}
	ring, err := key.Rotate(path)
	must.Do(t, err)
	f := clitest.Start(t)
	f.Signs = ring[0].ID().String()
	if r := invoke(t.Context(), f.Socket, "key", "retire", path, "--force"); r.Code != 1 || !strings.Contains(r.Stderr, "still signs") {
		t.Errorf("the key that signs: %v", r)
	}
	if kept, err := key.Load(path); err != nil || len(kept) != 2 {
		t.Errorf("the file has %v, %v", kept.IDs(), err)
	}
	f.Signs = ring[1].ID().String()
	if r := invoke(t.Context(), f.Socket, "key", "retire", path); r.Code != 1 || !strings.Contains(r.Stderr, "cn004 are unknown") {
		t.Errorf("with a missing node: %v", r)
	}
	if r := invoke(t.Context(), f.Socket, "key", "retire", path, "--force"); r.Code != 0 {
		t.Errorf("the old key: %v", r)
	}
	if kept, err := key.Load(path); err != nil || len(kept) != 1 || kept[0] != ring[1] {
		t.Errorf("the file has %v, %v", kept.IDs(), err)
	}
}

// TestKeyStatusBeforeJoin checks that a node that has not joined mentions neither a signing key nor a leader.
func TestKeyStatusBeforeJoin(t *testing.T) {
	d := (&keySurvey{group: &publish.GroupDocument{Cluster: "tofu", Role: "absent"}}).document()
	if text := strings.Join(d.summary(), "; "); !strings.Contains(text, "rollcall status") || strings.Contains(text, "leader") {
		t.Errorf("got the summary %q", text)
	}
}

func TestKeyStatusAwaitsAGroupThatLacksTheNextKey(t *testing.T) {
	d := (&keySurvey{group: &publish.GroupDocument{}, setups: []publish.Setup{
		{Keys: []string{"old", "new"}, Key: "new", Nodes: []string{"a1", "a2"}}, {Keys: []string{"old"}, Key: "old", Nodes: []string{"b1"}},
	}}).document()
	if d.Signs != "old" || d.Next != "new" || d.Awaited != "b1" {
		t.Errorf("got %+v", d)
	}
}

func TestKeyStatusAwaitsSilentMembersUntilTheOldKeyIsRetired(t *testing.T) {
	for keys, want := range map[string]string{"old new": "b1", "new": ""} {
		d := (&keySurvey{group: &publish.GroupDocument{}, silent: []string{"b1"}, away: []string{"b2"}, setups: []publish.Setup{
			{Keys: strings.Fields(keys), Key: "new", Nodes: []string{"a1"}},
		}}).document()
		if d.Awaited != want || strings.Contains(strings.Join(d.summary(), ""), "will sign") != (want != "") {
			t.Errorf("with the keys %s: got %+v and %q", keys, d, d.summary())
		}
	}
}
