package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/key"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestKeygen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	if r := invoke(t.Context(), "/nowhere", "keygen", path); r.code != exitOK || r.out != "" {
		t.Fatalf("keygen: %v", r)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o400 {
		t.Fatalf("mode %v, error %v, want 0400", info.Mode(), err)
	}
	before, err := os.ReadFile(path)
	must.Do(t, err)
	if r := invoke(t.Context(), "/nowhere", "keygen", path); r.code != exitError {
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
	f := start(t)
	f.signs = ring[0].ID().String()
	if r := invoke(t.Context(), f.socket, "key", "retire", path); r.code != 1 || !strings.Contains(r.errors, "still signs") {
		t.Errorf("the key that signs: %v", r)
	}
	if kept, err := key.Load(path); err != nil || len(kept) != 2 {
		t.Errorf("the file has %v, %v", kept.IDs(), err)
	}
	f.signs = ring[1].ID().String()
	if r := invoke(t.Context(), f.socket, "key", "retire", path); r.code != 0 {
		t.Errorf("the old key: %v", r)
	}
	if kept, err := key.Load(path); err != nil || len(kept) != 1 || kept[0] != ring[1] {
		t.Errorf("the file has %v, %v", kept.IDs(), err)
	}
}

// TestKeyStatusBeforeJoin checks that a node that has not joined mentions neither a signing key nor a leader.
func TestKeyStatusBeforeJoin(t *testing.T) {
	g := &publish.GroupDocument{Cluster: "tofu", Role: "absent"}
	d := keysOf(g)
	if text := strings.Join(d.summary(g), "; "); !strings.Contains(text, "rollcall status") || strings.Contains(text, "leader") {
		t.Errorf("got the summary %q", text)
	}
}

func TestKeyStatusWithoutLeader(t *testing.T) {
	d := &keyDocument{Signs: "0a1b2c3d"}
	if text := strings.Join(d.summary(&publish.GroupDocument{Role: "left"}), "; "); !strings.HasSuffix(text, "follows none") {
		t.Errorf("got the summary %q", text)
	}
}
