package vmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestSharedDisk: who finds a disk locked waits, and claims it. The host that has it lets go where it has no lease.
func TestSharedDisk(t *testing.T) {
	shared := sharedDisks(t.TempDir())
	stands := func() (*hands, *fakeDriver) {
		d := &fakeDriver{runs: map[string]*fakeMachine{}}
		h := standing(t, t.TempDir(), d)
		h.disks = shared
		return h, d
	}
	wanted := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*pair()}}
	cutOff := *wanted
	cutOff.Valid = false
	first, has := stands()
	first.settle(t.Context(), wanted, false)
	second, gets := stands()
	gets.refuse = `qemu: Failed to get "write" lock`
	for range startsMost + 1 {
		second.settle(t.Context(), wanted, false)
		second.machines[8].retry = time.Time{}
	}
	if r := second.machines[8].report; r.GivenUp || r.State != publish.MachineWaits || !strings.Contains(r.Why, "locked") {
		t.Errorf("while the other host has the disk: %+v", r)
	}
	if first.settle(t.Context(), wanted, false); len(has.runs) != 1 {
		t.Error("a host with a lease let go")
	}
	if next := first.settle(t.Context(), &cutOff, false); len(has.runs) != 0 || next > retryFirst {
		t.Errorf("without a lease %d run, and it looks again after %v", len(has.runs), next)
	}
	gets.refuse = ""
	if second.settle(t.Context(), wanted, false); len(gets.runs) != 1 {
		t.Error("it does not start when the disk is free")
	}
	if second.settle(t.Context(), &cutOff, false); len(gets.runs) != 1 {
		t.Error("a claim stands after the machine was started")
	}
}

// TestSharedDisksCleared: the disks of deleted machines go, and no others.
func TestSharedDisksCleared(t *testing.T) {
	shared := sharedDisks(t.TempDir())
	for _, name := range []string{"mpi1.7.qcow2", "mpi2.8.qcow2", "mpi2.8.qcow2.claimed", "new1.12.qcow2", "notes.txt"} {
		must.Do(t, os.WriteFile(filepath.Join(string(shared), name), nil, 0o600))
	}
	must.Do(t, shared.clear(&publish.VirtualIDs{Last: 11, Are: [][2]uint64{{1, 5}, {7, 7}, {9, 11}}}))
	left, err := filepath.Glob(filepath.Join(string(shared), "*"))
	for i := range left {
		left[i] = filepath.Base(left[i])
	}
	if got := strings.Join(left, " "); got != "mpi1.7.qcow2 new1.12.qcow2 notes.txt" || err != nil {
		t.Errorf("left: %s, %v", got, err)
	}
}
