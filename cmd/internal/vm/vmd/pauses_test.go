package vmd

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/view/publish"
)

// pausedVM is a fake VM that is paused until Resume succeeds.
type pausedVM struct {
	*fakeVM
	full   bool
	refuse error
	follow func(bool)
}

func (m *pausedVM) FollowPauses(f func(bool))     { m.follow = f; f(true) }
func (m *pausedVM) DiskFull(context.Context) bool { return m.full }
func (m *pausedVM) Resume(context.Context) error {
	if m.refuse == nil {
		m.follow(false)
	}
	return m.refuse
}

// TestOnlyDiskFullPausesAreResumed checks that a VM paused by a full disk resumes when there is space, and that a VM
// paused by an operator does not.
func TestOnlyDiskFullPausesAreResumed(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, dir, d)
	for _, c := range []struct {
		name  string
		now   pausedVM
		state publish.MachineState
		why   string
	}{
		{"full", pausedVM{full: true}, publish.MachineRuns, ""},
		{"paused by an operator", pausedVM{}, publish.MachinePaused, ""},
		{"refusing", pausedVM{full: true, refuse: errors.New("no lock")}, publish.MachinePaused, "failed to resume: no lock"},
	} {
		m := &vm{dir: dir, guest: &c.now, report: publish.MachineReport{State: publish.MachineRuns}}
		rec.trackPauses(m)
		rec.resumeIfSpace(t.Context(), m)
		if r := m.currentReport(); r.State != c.state || !strings.HasSuffix(r.Why, c.why) || (r.Why == "") != (c.why == "") {
			t.Errorf("%s: %+v", c.name, r)
		}
	}
}

// TestFullSharedDiskIsNotResumedInALoop checks that free space counts only where the disk is, and that a VM which
// pauses again immediately has to wait.
func TestFullSharedDiskIsNotResumedInALoop(t *testing.T) {
	rec := newTestReconciler(t, t.TempDir(), &fakeDriver{})
	guest, m := &pausedVM{full: true}, newVM(t.TempDir(), 7)
	m.guest, m.report.State = guest, publish.MachineRuns
	writeFile(t, filepath.Join(m.dir, seedFile), "")
	rec.trackPauses(m)
	expect := func(state publish.MachineState, why string) {
		t.Helper()
		guest.follow(true)
		rec.resumeIfSpace(t.Context(), m)
		if r := m.currentReport(); r.State != state || !strings.Contains(r.Why, why) {
			t.Fatalf("the report is %+v, want %s and %q", r, state, why)
		}
	}
	rec.disks = &sharedDisks{dir: "/proc"} // This file system has no free space.
	expect(publish.MachinePaused, "/proc has 0 MiB free")
	rec.disks.dir = t.TempDir()
	expect(publish.MachineRuns, "")
	expect(publish.MachinePaused, "retried every 5s")
	m.spaceRetry.resumed = m.spaceRetry.resumed.Add(-freeSpaceInterval)
	expect(publish.MachineRuns, "")
	expect(publish.MachinePaused, "retried every 10s")
}
