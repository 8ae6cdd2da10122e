package vmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// fakeDriver runs VMs that do nothing. Like real VMs, they outlive the reconciler.
type fakeDriver struct {
	startErr string // startErr, if not empty, is the error with which every start fails.
	onStart  func() // onStart, if not nil, is called during each start.
	started  int
	fenced   []*publish.Right
	runs     map[string]*fakeVM // runs is keyed by the VM's directory.
	mu       sync.Mutex         // mu serializes the calls for different VMs.
}

type fakeVM struct {
	driver *fakeDriver
	vmDir  string
	ended  chan struct{}
}

func (d *fakeDriver) Fence(a *assignment) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fenced = append(d.fenced, a.token)
	return nil
}

func (d *fakeDriver) Start(_ context.Context, vmDir string, _ *assignment) (runningVM, error) {
	if d.onStart != nil {
		d.onStart()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.started++
	if d.startErr != "" {
		return nil, errors.New(d.startErr)
	}
	m := &fakeVM{d, vmDir, make(chan struct{})}
	d.runs[vmDir] = m
	return m, nil
}

func (d *fakeDriver) Adopt(_ context.Context, vmDir string) (runningVM, error) {
	if m := d.runs[vmDir]; m != nil {
		return m, nil
	}
	return nil, nil
}

func (d *fakeDriver) Frames(uint64) map[string]uint64 { return nil }

func (m *fakeVM) Ended() <-chan struct{} { return m.ended }
func (m *fakeVM) ConsoleOutput(context.Context) string {
	return "\x1b[1mKernel panic\x1b[0m - not syncing\n"
}
func (m *fakeVM) Kill() error {
	m.driver.mu.Lock()
	defer m.driver.mu.Unlock()
	delete(m.driver.runs, m.vmDir)
	return nil
}

// newTestReconciler returns a reconciler that has adopted the VMs in dir. Its loop is not running, and its daemon is
// unreachable.
func newTestReconciler(t *testing.T, dir string, d *fakeDriver) *reconciler {
	t.Helper()
	rec := &reconciler{dir: dir, driver: d, client: publish.NewClient(filepath.Join(dir, "none")), log: zerolog.Nop(), stepWait: time.Minute}
	must.Do(t, rec.adopt(t.Context()))
	rec.resumeControl(t.Context())
	return rec
}

func TestReconcileFollowsDesiredState(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, dir, d)
	desired := &publish.HostedDocument{Clusters: []publish.HostedCluster{*twoVMCluster()}}
	nothing := &publish.HostedDocument{Valid: true}
	reconcile := func(d *publish.HostedDocument) { rec.reconcile(t.Context(), d, false) }

	reconcile(desired)
	if d.started != 0 {
		t.Error("a VM was started without a lease")
	}
	desired.Valid = true
	reconcile(desired)
	reconcile(desired)
	if len(d.runs) != 1 || d.started != 1 || rec.vms[8] == nil {
		t.Fatalf("%d VMs run after %d starts, want 1 and 1: %+v", len(d.runs), d.started, rec.vms[8])
	}

	since := time.Now().Add(-time.Hour)
	must.Do(t, os.Chtimes(filepath.Join(rec.vms[8].dir, tokenFile), since, since))
	rec = newTestReconciler(t, dir, d) // This simulates a restart of rollcall-vmd.
	reconcile(desired)
	if now := rec.vms[8].report.Since; len(d.runs) != 1 || d.started != 1 || !now.Equal(since) {
		t.Errorf("after a restart of rollcall-vmd, %d VMs run after %d starts; the start time is %v, want %v", len(d.runs), d.started, now, since)
	}

	for _, m := range d.runs {
		close(m.ended)
	}
	reconcile(desired)
	if r := rec.vms[8].report; r.State != publish.MachineFailed || !strings.Contains(r.Why, "after a kernel panic") || len(d.runs) != 0 {
		t.Errorf("after the VM exited, the report is %+v and %d VMs run", r, len(d.runs))
	}
	rec.vms[8].retryAt = time.Now()
	reconcile(desired)
	if len(d.runs) != 1 || d.started != 2 {
		t.Errorf("the VM was not restarted: %d run after %d starts", len(d.runs), d.started)
	}
	if r := rec.vms[8].report; r.Why != "" || !strings.Contains(r.Anew, "after a kernel panic") {
		t.Errorf("the report lacks the reason for the restart: %+v", r)
	}

	reconcile(&publish.HostedDocument{})
	if len(d.runs) != 1 {
		t.Error("a host without a lease stopped a VM")
	}
	desired.Stay = &publish.Right{Incarnation: publish.Hex(7), Generation: 1}
	reconcile(desired)
	rec = newTestReconciler(t, dir, d)
	reconcile(desired)
	if len(d.runs) != 1 || d.started != 2 || len(d.fenced) != 1 || *d.fenced[0] != *desired.Stay {
		t.Errorf("the VM should continue under the new token: %d run after %d starts, fenced with %v", len(d.runs), d.started, d.fenced)
	}

	other := *desired
	other.Valid, other.Stay = false, &publish.Right{Incarnation: publish.Hex(8), Generation: 1}
	rec.reconcile(t.Context(), &other, true)
	if len(d.fenced) != 2 || *d.fenced[1] != *desired.Stay {
		t.Errorf("the fence was opened for a VM that may be running elsewhere: fenced with %v", d.fenced)
	}

	reconcile(nothing)
	left, err := os.ReadDir(dir)
	if len(d.runs) != 0 || len(rec.vms) != 0 || len(left) != 0 || err != nil {
		t.Errorf("left behind: %d VMs, %v, %v", len(d.runs), left, err)
	}
}

// TestLocalDiskIsReused checks that a VM restarts with its local disk, unless another host has run the VM in the
// meantime.
func TestLocalDiskIsReused(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, dir, d)
	incarnation := uint64(0)
	reconcile := func(disk string, here bool, keep ...uint64) {
		incarnation++
		desired := &publish.HostedDocument{Valid: true, Stay: &publish.Right{Incarnation: publish.Hex(incarnation)}, Keep: keep}
		if here {
			desired.Clusters = []publish.HostedCluster{*twoVMCluster()}
			desired.Clusters[0].Machines[1].Disk = disk
		}
		rec.reconcile(t.Context(), desired, false)
	}
	reconcile("", true)
	disk := filepath.Join(rec.vms[8].dir, diskFile)
	write := func() {
		must.Do(t, os.WriteFile(disk, []byte("data"), 0o600))
	}
	diskPresent := func() bool { _, err := os.Stat(disk); return err == nil }
	write()
	if reconcile("", false, 8); len(d.runs) != 0 || !diskPresent() {
		t.Errorf("after a stop, %d VMs run; disk exists: %v", len(d.runs), diskPresent())
	}
	if reconcile("", true); len(d.runs) != 1 || !diskPresent() {
		t.Errorf("after a start, %d VMs run; disk exists: %v", len(d.runs), diskPresent())
	}
	clear(d.runs) // This simulates a power cut.
	rec = newTestReconciler(t, dir, d)
	if reconcile("", true); len(d.runs) != 1 || !diskPresent() {
		t.Errorf("after a power cut, %d VMs run; disk exists: %v", len(d.runs), diskPresent())
	}
	if reconcile("n3", true); len(d.runs) != 1 || d.started != 4 || diskPresent() {
		t.Errorf("after n3 ran the VM, %d VMs run after %d starts; old disk exists: %v", len(d.runs), d.started, diskPresent())
	}
	write()
	if rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Stay: rec.vms[8].token, Clusters: func() []publish.HostedCluster {
		c := *twoVMCluster()
		c.Machines[1].Disk = "n3"
		return []publish.HostedCluster{c}
	}()}, false); d.started != 4 || !diskPresent() {
		t.Errorf("before the cluster records that the VM runs here: %d starts; disk exists: %v", d.started, diskPresent())
	}
	if reconcile("", false); len(d.runs) != 0 || diskPresent() {
		t.Errorf("after the VM moved to another host, %d VMs run; disk exists: %v", len(d.runs), diskPresent())
	}
}

// TestStopAllRemovesDisklessVMs checks that "rollcall-vmd end" leaves nothing of a VM that has no disk.
func TestStopAllRemovesDisklessVMs(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, dir, d)
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}, false)
	if len(d.runs) != 1 {
		t.Fatalf("%d VMs run, want 1", len(d.runs))
	}
	later := &reconciler{dir: dir, driver: d, log: zerolog.Nop()}
	err := later.stopAll(t.Context())
	if left, _ := os.ReadDir(dir); err != nil || len(d.runs) != 0 || len(left) != 0 {
		t.Errorf("%d VMs run; left behind: %v, %v", len(d.runs), left, err)
	}
}

// TestLockDirIsExclusive checks that only one process at a time can manage a host's VMs.
func TestLockDirIsExclusive(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "machines")
	first, err := lockDir(dir, "")
	must.Do(t, err)
	if _, err := lockDir(dir, ""); err == nil || !strings.Contains(err.Error(), "another rollcall-vmd") {
		t.Errorf("second lock: %v, want a refusal", err)
	}
	first()
	if next, err := lockDir(dir, ""); err != nil {
		t.Errorf("lock after the first was released: %v", err)
	} else {
		next()
	}
}

// TestLeftoverTrialVMIsRemoved checks that a trial VM is cleaned up if rollcall-vmd was killed during the trial.
func TestLeftoverTrialVMIsRemoved(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	vmDir := vmDirPath(dir, "try", trialID)
	must.Do(t, makeDir(vmDir))
	d.runs[vmDir] = &fakeVM{d, vmDir, make(chan struct{})}
	rec := newTestReconciler(t, dir, d)
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 || len(d.runs) != 0 || len(rec.vms) != 0 {
		t.Errorf("left behind: %v, %v, and %d running VMs", left, err, len(d.runs))
	}
}

// TestRetryDueDuringPassIsNotDelayed checks that the next pass is immediate if one VM's retry becomes due while another
// VM starts.
func TestRetryDueDuringPassIsNotDelayed(t *testing.T) {
	d := &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, t.TempDir(), d)
	both := twoVMCluster()
	both.Here = []string{"mpi1", "mpi2"}
	retryAt := time.Now().Add(time.Second)
	rec.track("mpi1", 7).retryAt = retryAt
	d.onStart = func() { time.Sleep(time.Until(retryAt) + 100*time.Millisecond) }
	desired := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*both}}
	if next := rec.reconcile(t.Context(), desired, false); next > 100*time.Millisecond && d.started < 2 {
		t.Errorf("the next pass is in %v after %d starts, want immediately after 1", next, d.started)
	}
}

// TestFailingVMBacksOffThenGivesUp checks that the delay between failed starts grows until the host gives up, and that
// a new start command makes the host try again.
func TestFailingVMBacksOffThenGivesUp(t *testing.T) {
	d := &fakeDriver{startErr: "no bridge", runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, t.TempDir(), d)
	desired := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}
	last := time.Duration(0)
	for range startsMax {
		next := rec.reconcile(t.Context(), desired, false)
		m := rec.vms[8]
		if wait := time.Until(m.retryAt); m.report.Why != "no bridge" || wait < last-time.Second || wait > retryMax || next > wait+time.Second {
			t.Fatalf("after %d starts, the delay is %v (previously %v) and the next pass is in %v: %+v", d.started, wait, last, next, m.report)
		} else {
			last = wait
		}
		m.retryAt = time.Now()
	}
	next := rec.reconcile(t.Context(), desired, false)
	if r := rec.vms[8].report; last < retryMax-time.Second || next <= 0 || d.started != startsMax || !r.GivenUp {
		t.Errorf("after %d starts, the last delay was %v and the next pass is in %v: %+v", d.started, last, next, r)
	}
	desired.Clusters[0].Machines[1].Ordered = 5
	rec.reconcile(t.Context(), desired, false)
	if r := rec.vms[8].report; d.started != startsMax+1 || r.GivenUp || r.Ordered != 5 {
		t.Errorf("after a new start command and %d starts: %+v", d.started, r)
	}
}

// TestRestartReasonIsReported checks each restart reason, and that the reason survives a restart of rollcall-vmd.
func TestRestartReasonIsReported(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, dir, d)
	desired := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}
	spec := &desired.Clusters[0].Machines[1]
	if spec.ID != 8 {
		t.Fatalf("the VM has ID %d, want 8", spec.ID)
	}
	expect := func(what, why string) {
		t.Helper()
		rec.reconcile(t.Context(), desired, false)
		if got := rec.vms[8].report; got.State != publish.MachineRuns || (why == "") != (got.Anew == "") || !strings.Contains(got.Anew, why) {
			t.Errorf("%s: %+v, want %q", what, got, why)
		}
	}
	powerCycle := func() {
		for _, m := range d.runs {
			_ = m.Kill()
		}
		rec = newTestReconciler(t, dir, d)
	}
	expect("the first start", "")
	powerCycle()
	expect("after a power cut", "exited while")
	rec = newTestReconciler(t, dir, d)
	expect("after a restart of rollcall-vmd", "exited while")

	must.Do(t, rec.vms[8].discard())
	spec.Ordered = 7
	expect("after a stop", "operator's request")
	must.Do(t, rec.vms[8].discard())
	spec.Anew = "its host cn002 left the view"
	expect("on another host", "cn002")
	for _, m := range d.runs {
		close(m.ended)
	}
	rec.reconcile(t.Context(), desired, false)
	rec.vms[8].retryAt = rec.vms[8].report.Since
	expect("after the VM exited", "kernel panic")
}
