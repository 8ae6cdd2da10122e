package vmd

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestStrays runs again in a process with its own network namespace, because its cases create the device of a VM.
func TestStrays(t *testing.T) {
	const marker = "ROLLCALL_TEST_STRAYS"
	must.NeedIP(t)
	if must.NeedRoot(t, "the test creates a network namespace"); os.Getenv(marker) == "" {
		c := exec.Command(os.Args[0], "-test.run=^TestStrays$")
		c.Env, c.SysProcAttr = append(os.Environ(), marker+"=1"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	t.Run("StrayEndsAfterRestarts", testStrayEndsAfterRestarts)
	t.Run("VMOfAnotherServiceSurvives", testVMOfAnotherServiceSurvives)
	t.Run("StrayThatWaitsForThisHostSurvives", testStrayThatWaitsForThisHostSurvives)
	t.Run("StopAllEndsStrays", testStopAllEndsStrays)
	t.Run("FormerHostStaysForStray", testFormerHostStaysForStray)
}

// startStandIn starts a process that has the user and the device of VM 8, and works in a directory below dir. The
// returned function reports whether the process has ended.
func startStandIn(t *testing.T, dir string) (vmDir string, hasEnded func() bool) {
	must.Do(t, exec.Command("ip", "link", "add", deviceOf(8), "type", "veth", "peer", "name", "peer8").Run())
	vmDir = vmDirPath(dir, "mpi2", 8)
	must.Do(t, makeVMDir(vmDir))
	file, err := os.Create(vmDir + "/console")
	must.Do(t, err)
	defer file.Close()
	c, ended := exec.Command("sleep", "60"), make(chan struct{})
	c.Dir, c.Stdout = "/", file
	c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: userOf(8), Gid: userOf(8)}}
	must.Do(t, c.Start())
	go func() { _ = c.Wait(); close(ended) }()
	t.Cleanup(func() { _ = c.Process.Kill(); <-ended; _ = exec.Command("ip", "link", "del", deviceOf(8)).Run() })
	return vmDir, func() bool { time.Sleep(500 * time.Millisecond); return isClosed(ended) }
}

// busyDriver starts no VM, because the stand-in holds the tap device.
func busyDriver() *fakeDriver {
	return &fakeDriver{runs: map[string]*fakeVM{}, startErr: "tap is busy"}
}

func testStrayEndsAfterRestarts(t *testing.T) {
	for name, restarts := range map[string]int{"one": 1, "two": 2} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			vmDir, hasEnded := startStandIn(t, dir)
			must.Do(t, os.RemoveAll(vmDir))
			var rec *reconciler
			for range restarts {
				rec = newTestReconciler(t, dir, busyDriver())
				rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}, false)
			}
			if hasEnded() {
				t.Fatal("an assigned VM was killed")
			}
			if rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true}, false); !hasEnded() {
				t.Error("the VM still runs, although a valid view does not assign it to this host")
			}
		})
	}
}

func testVMOfAnotherServiceSurvives(t *testing.T) {
	_, hasEnded := startStandIn(t, t.TempDir())
	rec := newTestReconciler(t, t.TempDir(), busyDriver())
	if rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true}, false); hasEnded() {
		t.Error("a VM with an intact directory, which this service does not manage, was killed")
	}
}

func testStrayThatWaitsForThisHostSurvives(t *testing.T) {
	dir := t.TempDir()
	vmDir, hasEnded := startStandIn(t, dir)
	must.Do(t, os.RemoveAll(vmDir))
	rec := newTestReconciler(t, dir, busyDriver())
	if rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Wait: []uint64{8}, Keep: []uint64{8}}, false); hasEnded() {
		t.Error("the only copy of a disk was destroyed, although the VM has no other host")
	}
}

func testStopAllEndsStrays(t *testing.T) {
	dir := t.TempDir()
	vmDir, hasEnded := startStandIn(t, dir)
	must.Do(t, os.RemoveAll(vmDir))
	if must.Do(t, newTestReconciler(t, dir, busyDriver()).stopAll(t.Context())); !hasEnded() {
		t.Error("stopAll has succeeded, but the VM still runs")
	}
}

func testFormerHostStaysForStray(t *testing.T) {
	dir := t.TempDir()
	vmDir, _ := startStandIn(t, dir)
	must.Do(t, os.RemoveAll(vmDir))
	if !hasVMsLeft(t.TempDir(), dir) {
		t.Error("the service of a former VM host exits, although a VM still runs")
	}
}
