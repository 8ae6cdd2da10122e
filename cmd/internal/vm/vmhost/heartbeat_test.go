package vmhost

import (
	"encoding/binary"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestSilenceCountsOnlyWhileFileIsHeld(t *testing.T) {
	path := filepath.Join(t.TempDir(), "heartbeat")
	if got := Silence(path); got != 0 {
		t.Errorf("without a file: %v", got)
	}
	h, err := OpenHeartbeat(path)
	must.Do(t, err)
	age := func() {
		_, err := h.file.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(monotonic()-time.Hour)), 0)
		must.Do(t, err)
	}
	if age(); Silence(path) < time.Hour {
		t.Errorf("an hour after the heartbeat: %v", Silence(path))
	}
	if must.Do(t, h.Beat()); Silence(path) >= time.Hour {
		t.Errorf("after a heartbeat: %v", Silence(path))
	}
	age()
	if must.Do(t, h.Close()); Silence(path) != 0 {
		t.Errorf("after the exit: %v", Silence(path))
	}
}
