package disk

import (
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func TestMountOfFindsTheInnermostMount(t *testing.T) {
	m, err := MountOf("/proc/self/task")
	must.Do(t, err)
	if m.Point != "/proc" || m.Type != "proc" || m.Option("nosuch", "rw=1", "rw") != "rw" {
		t.Errorf("got %+v", m)
	}
}

// The source of a mount may be "-", which is also the separator in the mount table.
func TestMountOfAllowsHyphenAsSource(t *testing.T) {
	dir := must.Mount(t, "ramfs", "")
	must.Do(t, unix.Mount("-", dir, "tmpfs", 0, "size=1m"))
	defer func() { must.Do(t, unix.Unmount(dir, 0)) }()
	for path, want := range map[string]string{dir: "tmpfs", "/proc": "proc"} {
		m, err := MountOf(path)
		if err != nil || m.Point != path || m.Type != want || m.Option("rw") != "rw" {
			t.Errorf("MountOf(%s) = %+v, %v, want a writable %s", path, m, err, want)
		}
	}
}

func TestUnescapeDecodesMountPoints(t *testing.T) {
	if got := unescape(`/srv/vm\040disks\134040`); got != `/srv/vm disks\040` {
		t.Errorf("got %q", got)
	}
}
