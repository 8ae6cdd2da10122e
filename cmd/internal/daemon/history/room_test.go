package history

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/disk"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// Events that took the last of a small disk would keep the founder's record out for good.
func TestEventsLeaveRoom(t *testing.T) {
	dir := must.Mount(t, "tmpfs", "size=1088k")
	var h history
	h.begin(dir, "tofu", time.Now())
	saved := 0
	for range 2000 {
		h.add(publish.EventDocument{Kind: "installed", Why: strings.Repeat("x", 200)})
		if err := h.flush(); err == nil {
			saved++
		} else if !strings.Contains(err.Error(), "make room") {
			t.Fatalf("after %d events: %v", saved, err)
		}
	}
	if saved == 0 || saved == 2000 {
		t.Errorf("%d of 2000 events were saved, want the first few", saved)
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, "record"), make([]byte, disk.Spare-16<<10), 0o600))
}

// Hosts without a disk may have their files in a ramfs, which says that nothing is free.
func TestEventsInMemoryWithoutSize(t *testing.T) {
	var h history
	h.begin(must.Mount(t, "ramfs", ""), "tofu", time.Now())
	h.add(publish.EventDocument{Kind: "installed"})
	must.Do(t, h.flush())
}
