package disk

import (
	"testing"

	"rollcall/tests/must"
)

func TestMountOfFindsTheInnermostMount(t *testing.T) {
	m, err := MountOf("/proc/self/task")
	must.Do(t, err)
	if m.Point != "/proc" || m.Type != "proc" || m.Option("nosuch", "rw=1", "rw") != "rw" {
		t.Errorf("got %+v", m)
	}
}

func TestUnescapeDecodesMountPoints(t *testing.T) {
	if got := unescape(`/srv/vm\040disks\134040`); got != `/srv/vm disks\040` {
		t.Errorf("got %q", got)
	}
}
