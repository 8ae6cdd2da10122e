package history

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/host/disk"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// Events must not fill a small disk, because the founder's record could then never be written.
func TestEventsLeaveFreeDiskSpace(t *testing.T) {
	dir := must.Mount(t, "tmpfs", "size=1088k")
	var h eventLog
	h.load(dir, "tofu", time.Now())
	saved := 0
	for range 2000 {
		h.add(publish.EventDocument{Kind: "installed", Why: strings.Repeat("x", 200)})
		if err := h.flush(); err == nil {
			saved++
		} else if !strings.Contains(err.Error(), "must be free") {
			t.Fatalf("after %d events: %v", saved, err)
		}
	}
	if saved == 0 || saved == 2000 {
		t.Errorf("%d of 2000 events were saved, want the first few", saved)
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, "record"), make([]byte, disk.Spare-16<<10), 0o600))
}

// A diskless host may keep its files in a ramfs, which reports no free space. Events must still be saved.
func TestEventsInMemoryWithoutSize(t *testing.T) {
	var h eventLog
	h.load(must.Mount(t, "ramfs", ""), "tofu", time.Now())
	h.add(publish.EventDocument{Kind: "installed"})
	must.Do(t, h.flush())
}
