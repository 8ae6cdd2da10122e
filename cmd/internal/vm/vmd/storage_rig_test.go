package vmd

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// lockingDriver runs fake VMs that find and lock their shared disks in the way that qemuDriver and QEMU do.
type lockingDriver struct {
	*fakeDriver
	disks *sharedDisks
}

// lockingVM is a fake VM that holds the lock on its disk.
type lockingVM struct {
	runningVM
	disk *os.File
}

func (d *lockingDriver) Start(ctx context.Context, vmDir string, a *assignment) (runningVM, error) {
	if a.cluster.Image == "" {
		return d.fakeDriver.Start(ctx, vmDir, a)
	}
	disk, err := callStorage(ctx, vmDir, func() (*os.File, error) {
		path, err := provideDisk(ctx, vmDir, a, d.disks)
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(filepath.Join(vmDir, seedFile), nil, 0o600); err != nil {
			return nil, err
		}
		return lockDisk(path)
	})
	if err != nil {
		return nil, err
	}
	m, err := d.fakeDriver.Start(ctx, vmDir, a)
	return &lockingVM{m, disk}, err
}

func (m *lockingVM) Kill() error { return errors.Join(m.disk.Close(), m.runningVM.Kill()) }

// lockDisk opens and locks a disk. If the disk is locked, it fails with QEMU's message.
func lockDisk(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 100, Len: 1}) != nil {
		f.Close()
		return nil, errors.New(`Failed to get "write" lock`)
	}
	return f, nil
}

// sharedAt returns the shared storage of a host of the cluster n1, n2, n3 and n4. The host has it mounted at mount.
func sharedAt(t *testing.T, node, mount string) *sharedDisks {
	others := slices.DeleteFunc([]string{"n1", "n2", "n3", "n4"}, func(host string) bool { return host == node })
	return &sharedDisks{dir: filepath.Join(mount, "lab"), local: t.TempDir(), node: node, others: others}
}

// storageHost is a reconciler whose loop is running, together with a fake rollcalld.
type storageHost struct {
	*reconciler
	t       *testing.T
	updates chan update
	reports atomic.Pointer[[]publish.MachineReport]
}

// startStorageHost starts a host with the given storage. The test must call probeStorage itself.
func startStorageHost(t *testing.T, disks *sharedDisks) *storageHost {
	fake := &fakeDriver{runs: map[string]*fakeVM{}}
	h := &storageHost{reconciler: newTestReconciler(t, disks.local, fake), t: t, updates: make(chan update)}
	h.reports.Store(new([]publish.MachineReport))
	socket := filepath.Join(t.TempDir(), "s")
	h.disks, h.driver, h.client, h.stepWait = disks, &lockingDriver{fake, disks}, publish.NewClient(socket), 0
	l, err := net.Listen("unix", socket)
	must.Do(t, err)
	daemon := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if reports := new([]publish.MachineReport); json.NewDecoder(r.Body).Decode(reports) == nil {
			h.reports.Store(reports)
		}
	})}
	go func() { _ = daemon.Serve(l) }()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = h.loop(t.Context(), h.updates)
		h.awaitSteps(time.Minute)
	}()
	t.Cleanup(func() {
		<-stopped
		daemon.Close()
	})
	return h
}

// These are the IDs of the VMs that storageHost.assign knows.
const (
	withDisk    = 7 // withDisk is named db1.
	withoutDisk = 8
)

// assign sends a desired state in which the host should run the given VMs.
func (h *storageHost) assign(valid bool, ids ...uint64) {
	h.t.Helper()
	d := &publish.HostedDocument{Valid: valid}
	for _, id := range ids {
		name, spec := "web1", publish.VirtualSpec{Name: "web"}
		if id == withDisk {
			name, spec = "db1", publish.VirtualSpec{Name: "db", Image: "image"}
		}
		d.Clusters = append(d.Clusters, publish.HostedCluster{
			VirtualSpec: spec, Machines: []publish.VirtualMachine{{ID: id, Name: name}}, Here: []string{name},
		})
	}
	select {
	case h.updates <- update{desired: d}:
	case <-time.After(20 * time.Second):
		h.t.Fatal("the reconciler's loop is blocked")
	}
}

// await waits until the latest report on a VM satisfies ok. A VM without a report has the zero report.
func (h *storageHost) await(what string, id uint64, ok func(publish.MachineReport) bool) {
	h.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		var report publish.MachineReport
		for _, r := range *h.reports.Load() {
			if r.ID == id {
				report = r
			}
		}
		if ok(report) {
			h.t.Logf("%s: %s", h.disks.node, what)
			return
		}
		if time.Now().After(deadline) {
			h.t.Fatalf("%s: timed out waiting until %s: %+v", h.disks.node, what, report)
		}
	}
}

func isRunning(r publish.MachineReport) bool  { return r.State == publish.MachineRuns }
func isReleased(r publish.MachineReport) bool { return r.ID == 0 }

// checkHungStorage checks a host whose storage has begun to hang, and that runs no VM. resume ends the hang.
func (h *storageHost) checkHungStorage(resume func()) {
	h.t.Helper()
	h.assign(true, withDisk)
	h.assign(true, withDisk, withoutDisk)
	h.await("a VM without a disk runs", withoutDisk, isRunning)
	for range 20 {
		if r := h.probeStorage(h.t.Context(), 50*time.Millisecond); r.Problem == "" {
			h.t.Fatal("the probe does not notice the hang")
		}
	}
	h.await("the VM with a disk is offered to other hosts", withDisk, func(r publish.MachineReport) bool { return r.NeedsStorage && r.Why != "" })
	storageCalls.Lock()
	calls := len(storageCalls.byKey)
	storageCalls.Unlock()
	if calls > 2 {
		h.t.Errorf("%d calls hang, want at most one for the probe and one for the VM", calls)
	}
	h.assign(true)
	h.await("the VM without a disk has stopped", withoutDisk, isReleased)
	h.await("the VM whose start hangs has been released", withDisk, isReleased)

	resume()
	if r := h.probeStorage(h.t.Context(), 5*time.Minute); r.Problem != "" {
		h.t.Fatalf("after the hang: %s", r.Problem)
	}
	h.awaitAbandonedStart()
}

// awaitAbandonedStart waits until a start that hung has finished, so that it cannot disturb the test's cleanup.
func (h *storageHost) awaitAbandonedStart() {
	h.t.Helper()
	_, err := callStorage(h.t.Context(), vmDirPath(h.dir, "db1", withDisk), func() (bool, error) { return true, nil })
	must.Do(h.t, err)
}
