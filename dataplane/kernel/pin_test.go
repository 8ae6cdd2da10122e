package kernel

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestDotInPinPathIsExplained checks that every function that takes a pin path blames a dot in that path, and not
// missing privileges.
func TestDotInPinPathIsExplained(t *testing.T) {
	planetest.NewWire(t)
	good := planetest.PinDir(t)
	must.Do(t, os.Mkdir(good, 0o750))
	expect := func(call string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), `name "eth0.20" contains a dot`) || strings.Contains(err.Error(), "as root") {
			t.Errorf("%s: got error %v, want one that blames the dot", call, err)
		}
	}
	for _, c := range []struct{ pinDir, cluster string }{
		{good + "/eth0.20", "test"},
		{good + "/eth0.20/pins", "test"},
		{good + "/missing/eth0.20/", "test"},
		{good, "eth0.20"},
	} {
		path := PinPath(c.pinDir, c.cluster)
		opt := planetest.Options(c.pinDir)
		opt.Cluster = c.cluster
		_, err := Open(opt)
		expect("Open "+path, err)
		_, err = Inspect(c.pinDir, c.cluster)
		expect("Inspect "+path, err)
		expect("Detach "+path, Detach(c.pinDir, c.cluster))
		if c.pinDir == good {
			continue
		}
		_, err = OnBPFFS(c.pinDir)
		expect("OnBPFFS "+c.pinDir, err)
		_, err = Clusters(c.pinDir)
		expect("Clusters "+c.pinDir, err)
		_, err = DetachAll(c.pinDir)
		expect("DetachAll "+c.pinDir, err)
	}
}

// TestDotInMountPointIsAllowed checks that only the names inside the BPF file system are restricted.
func TestDotInMountPointIsAllowed(t *testing.T) {
	planetest.NewWire(t)
	mount := filepath.Join(t.TempDir(), "bpf.d")
	must.Do(t, os.Mkdir(mount, 0o700))
	planetest.Need(t, "mount a BPF file system (needs root)", unix.Mount("bpf", mount, "bpf", 0, "mode=0700"))
	t.Cleanup(func() { unix.Unmount(mount, unix.MNT_DETACH) })
	opt := planetest.Options(mount + "/./rollcall")
	must.Do(t, openKernel(t, opt).Close())
	must.Do(t, Detach(opt.PinDir, opt.Cluster))
}

// TestRootIsNotAdvisedToRunAsRoot checks the remedy for a permission error that a privileged process gets.
func TestRootIsNotAdvisedToRunAsRoot(t *testing.T) {
	must.NeedRoot(t, "needs root")
	if err := addRemedy(fmt.Errorf("pin: %w", unix.EPERM)); strings.Contains(err.Error(), "run as root") {
		t.Errorf("got error %q", err)
	}
}
