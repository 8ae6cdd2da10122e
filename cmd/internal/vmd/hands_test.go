package vmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// fakeDriver runs machines that do nothing. They outlive the hands, as real ones do.
type fakeDriver struct {
	refuse  string // starts nothing, for that reason
	during  func() // what happens while it starts a machine
	started int
	guarded []*publish.Right
	runs    map[string]*fakeMachine // by folder
}

type fakeMachine struct {
	of     *fakeDriver
	folder string
	ended  chan struct{}
}

func (d *fakeDriver) Guard(o *order) error {
	d.guarded = append(d.guarded, o.right)
	return nil
}

func (d *fakeDriver) Start(_ context.Context, folder string, _ *order) (running, error) {
	d.started++
	if d.during != nil {
		d.during()
	}
	if d.refuse != "" {
		return nil, errors.New(d.refuse)
	}
	m := &fakeMachine{d, folder, make(chan struct{})}
	d.runs[folder] = m
	return m, nil
}

func (d *fakeDriver) Adopt(_ context.Context, folder string) (running, error) {
	if m := d.runs[folder]; m != nil {
		return m, nil
	}
	return nil, nil
}

func (d *fakeDriver) Frames(uint64) map[string]uint64 { return nil }

func (m *fakeMachine) Ended() <-chan struct{} { return m.ended }
func (m *fakeMachine) Said(context.Context) string {
	return "\x1b[1mKernel panic\x1b[0m - not syncing\n"
}
func (m *fakeMachine) Kill() error {
	delete(m.of.runs, m.folder)
	return nil
}

// standing makes hands that nobody drives, beside a daemon that is not there.
func standing(t *testing.T, dir string, d *fakeDriver) *hands {
	t.Helper()
	h := &hands{dir: dir, driver: d, client: publish.NewClient(filepath.Join(dir, "none")), log: zerolog.Nop()}
	must.Do(t, h.adopt(t.Context()))
	return h
}

func TestHands(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeMachine{}}
	h := standing(t, dir, d)
	wanted := &publish.HostedDocument{Clusters: []publish.HostedCluster{*pair()}}
	nothing := &publish.HostedDocument{Valid: true}
	settle := func(d *publish.HostedDocument) { h.settle(t.Context(), d, false) }

	settle(wanted)
	if d.started != 0 {
		t.Error("a machine was started without a lease")
	}
	wanted.Valid = true
	settle(wanted)
	settle(wanted)
	if len(d.runs) != 1 || d.started != 1 || h.machines[8] == nil {
		t.Fatalf("%d machines run after %d starts, the one that should: %+v", len(d.runs), d.started, h.machines[8])
	}

	since := time.Now().Add(-time.Hour)
	must.Do(t, os.Chtimes(filepath.Join(h.machines[8].folder, rightFile), since, since))
	h = standing(t, dir, d) // restarted
	settle(wanted)
	if now := h.machines[8].report.Since; len(d.runs) != 1 || d.started != 1 || !now.Equal(since) {
		t.Errorf("a restart made it %d machines after %d starts; one runs since %v, not %v", len(d.runs), d.started, now, since)
	}

	for _, m := range d.runs {
		close(m.ended)
	}
	settle(wanted)
	if r := h.machines[8].report; r.State != publish.MachineFailed || !strings.Contains(r.Why, "Kernel panic - not") || len(d.runs) != 0 {
		t.Errorf("of a machine that ended it says %+v, and %d run", r, len(d.runs))
	}
	h.machines[8].retry = time.Now()
	settle(wanted)
	if len(d.runs) != 1 || d.started != 2 {
		t.Errorf("it was not started again: %d run after %d starts", len(d.runs), d.started)
	}
	if r := h.machines[8].report; r.Why != "" || !strings.Contains(r.Anew, "Kernel panic - not") {
		t.Errorf("why it was started again is not known: %+v", r)
	}

	settle(&publish.HostedDocument{})
	if len(d.runs) != 1 {
		t.Error("a machine was ended by a host without a lease")
	}
	wanted.Stay = &publish.Right{Incarnation: publish.Hex(7), Generation: 1}
	settle(wanted)
	h = standing(t, dir, d)
	settle(wanted)
	if len(d.runs) != 1 || d.started != 2 || len(d.guarded) != 1 || *d.guarded[0] != *wanted.Stay {
		t.Errorf("nobody else ran it: under another right %d run after %d starts, guarded by %v", len(d.runs), d.started, d.guarded)
	}

	other := *wanted
	other.Valid, other.Stay = false, &publish.Right{Incarnation: publish.Hex(8), Generation: 1}
	h.settle(t.Context(), &other, true)
	if len(d.guarded) != 2 || *d.guarded[1] != *wanted.Stay {
		t.Errorf("a machine that others may run by now was let go on: guarded by %v", d.guarded)
	}

	settle(nothing)
	left, err := os.ReadDir(dir)
	if len(d.runs) != 0 || len(h.machines) != 0 || len(left) != 0 || err != nil {
		t.Errorf("left: %d machines, %v, %v", len(d.runs), left, err)
	}
}

// TestHandsKeepDisks: a host keeps the disk of a machine as long as it is told to, and goes on with it, unless another
// one ran the machine since.
func TestHandsKeepDisks(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeMachine{}}
	h := standing(t, dir, d)
	stay := uint64(0)
	settle := func(disk string, here bool, keep ...uint64) {
		stay++
		wanted := &publish.HostedDocument{Valid: true, Stay: &publish.Right{Incarnation: publish.Hex(stay)}, Keep: keep}
		if here {
			wanted.Clusters = []publish.HostedCluster{*pair()}
			wanted.Clusters[0].Machines[1].Disk = disk
		}
		h.settle(t.Context(), wanted, false)
	}
	settle("", true)
	disk := filepath.Join(h.machines[8].folder, diskFile)
	write := func() {
		must.Do(t, os.WriteFile(disk, []byte("data"), 0o600))
	}
	there := func() bool { _, err := os.Stat(disk); return err == nil }
	write()
	if settle("", false, 8); len(d.runs) != 0 || !there() {
		t.Errorf("stopped: %d run, its disk is there: %v", len(d.runs), there())
	}
	if settle("", true); len(d.runs) != 1 || !there() {
		t.Errorf("started again: %d run, its disk is there: %v", len(d.runs), there())
	}
	clear(d.runs) // a power cut
	h = standing(t, dir, d)
	if settle("", true); len(d.runs) != 1 || !there() {
		t.Errorf("after a power cut %d run, its disk is there: %v", len(d.runs), there())
	}
	if settle("n3", true); len(d.runs) != 1 || d.started != 4 || there() {
		t.Errorf("n3 ran it since: %d run after %d starts, the old disk is there: %v", len(d.runs), d.started, there())
	}
	write()
	if h.settle(t.Context(), &publish.HostedDocument{Valid: true, Stay: h.machines[8].right, Clusters: func() []publish.HostedCluster {
		c := *pair()
		c.Machines[1].Disk = "n3"
		return []publish.HostedCluster{c}
	}()}, false); d.started != 4 || !there() {
		t.Errorf("before all know that it runs here, %d starts, its disk is there: %v", d.started, there())
	}
	if settle("", false); len(d.runs) != 0 || there() {
		t.Errorf("another host runs it: %d run, its disk is there: %v", len(d.runs), there())
	}
}

// TestEnd: whoever removes the program can end what runs, and leave nothing.
func TestEnd(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeMachine{}}
	h := standing(t, dir, d)
	h.settle(t.Context(), &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*pair()}}, false)
	if len(d.runs) != 1 {
		t.Fatalf("%d machines run", len(d.runs))
	}
	later := &hands{dir: dir, driver: d, log: zerolog.Nop()}
	err := later.end(t.Context())
	if left, _ := os.ReadDir(dir); err != nil || len(d.runs) != 0 || len(left) != 0 {
		t.Errorf("%d machines run, left: %v, %v", len(d.runs), left, err)
	}
}

// TestHold: only one process looks after the machines of a host.
func TestHold(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "machines")
	first, err := hold(dir)
	must.Do(t, err)
	if _, err := hold(dir); err == nil || !strings.Contains(err.Error(), "another rollcall-vmd") {
		t.Errorf("a second one: %v", err)
	}
	first.Close()
	if next, err := hold(dir); err != nil {
		t.Errorf("the next one: %v", err)
	} else {
		next.Close()
	}
}

// TestTrialLeft: of a machine that was only tried, when this program was killed, nothing stays.
func TestTrialLeft(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeMachine{}}
	folder := folderOf(dir, "try", trialID)
	must.Do(t, makeFolder(folder))
	d.runs[folder] = &fakeMachine{d, folder, make(chan struct{})}
	h := standing(t, dir, d)
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 || len(d.runs) != 0 || len(h.machines) != 0 {
		t.Errorf("left: %v, %v, and %d machines run", left, err, len(d.runs))
	}
}

// TestListen: what a running machine says is asked for soon after its start, and each minute when it is old.
func TestListen(t *testing.T) {
	for age, most := range map[time.Duration]time.Duration{0: listenTime, 20 * time.Second: 11 * time.Second, time.Hour: retryLast} {
		m := &machine{now: &fakeMachine{}, report: publish.MachineReport{Since: time.Now().Add(-age)}}
		next := m.listen(t.Context())
		if m.report.Why != "Kernel panic - not syncing" || next > most || next < most/2 {
			t.Errorf("after %v it says %q, and is asked again in %v", age, m.report.Why, next)
		}
		m.report.Why = ""
		if m.listen(t.Context()); m.report.Why != "" {
			t.Errorf("after %v it was asked again at once", age)
		}
	}
}

// TestHandsLookAgain: a machine whose turn comes while another one is started does not wait for longer.
func TestHandsLookAgain(t *testing.T) {
	d := &fakeDriver{runs: map[string]*fakeMachine{}}
	h := standing(t, t.TempDir(), d)
	both := pair()
	both.Here = []string{"mpi1", "mpi2"}
	h.machines[7] = &machine{folder: folderOf(h.dir, "mpi1", 7), retry: time.Now().Add(time.Hour)}
	d.during = func() { h.machines[7].retry = time.Now() }
	wanted := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*both}}
	if next := h.settle(t.Context(), wanted, false); next > 0 || d.started != 1 {
		t.Errorf("it looks again after %v, and started %d", next, d.started)
	}
}

// TestHandsGiveUpSlowly: a machine that does not start is tried again, less and less often, until its host gives up. An
// order has it tried anew.
func TestHandsGiveUpSlowly(t *testing.T) {
	d := &fakeDriver{refuse: "no bridge", runs: map[string]*fakeMachine{}}
	h := standing(t, t.TempDir(), d)
	wanted := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*pair()}}
	last := time.Duration(0)
	for range startsMost {
		next := h.settle(t.Context(), wanted, false)
		m := h.machines[8]
		if wait := time.Until(m.retry); m.report.Why != "no bridge" || wait < last-time.Second || wait > retryLast || next > wait+time.Second {
			t.Fatalf("after %d starts it waits for %v, was %v, and looks again after %v: %+v", d.started, wait, last, next, m.report)
		} else {
			last = wait
		}
		m.retry = time.Now()
	}
	next := h.settle(t.Context(), wanted, false)
	if r := h.machines[8].report; last < retryLast-time.Second || next <= 0 || d.started != startsMost || !r.GivenUp {
		t.Errorf("after %d starts it waits for %v, and looks again after %v: %+v", d.started, last, next, r)
	}
	wanted.Clusters[0].Machines[1].Ordered = 5
	h.settle(t.Context(), wanted, false)
	if r := h.machines[8].report; d.started != startsMost+1 || r.GivenUp || r.Ordered != 5 {
		t.Errorf("ordered anew, after %d starts: %+v", d.started, r)
	}
}

// TestAnew: why a machine was last started anew is known, also to the next process.
func TestAnew(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeMachine{}}
	h := standing(t, dir, d)
	wanted := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*pair()}}
	machine := &wanted.Clusters[0].Machines[1]
	if machine.ID != 8 {
		t.Fatalf("it is machine %d", machine.ID)
	}
	expect := func(what, why string) {
		t.Helper()
		h.settle(t.Context(), wanted, false)
		if got := h.machines[8].report; got.State != publish.MachineRuns || (why == "") != (got.Anew == "") || !strings.Contains(got.Anew, why) {
			t.Errorf("%s: %+v, want %q", what, got, why)
		}
	}
	again := func() {
		for _, m := range d.runs {
			_ = m.Kill()
		}
		h = standing(t, dir, d)
	}
	expect("the first start", "")
	again()
	expect("after a power cut", "had ended while")
	h = standing(t, dir, d)
	expect("when another process looks after it", "had ended while")

	must.Do(t, h.machines[8].remove())
	machine.Ordered = 7
	expect("after a stop", "by order")
	must.Do(t, h.machines[8].remove())
	machine.Anew = "cn002, which ran it, was gone"
	expect("on another host", "cn002")
	for _, m := range d.runs {
		close(m.ended)
	}
	h.settle(t.Context(), wanted, false)
	h.machines[8].retry = h.machines[8].report.Since
	expect("after it ended", "Kernel panic")
}
