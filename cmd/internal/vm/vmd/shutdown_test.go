package vmd

import (
	"context"
	"os"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestFailedQueryHidesNoShutdown checks that a failure of systemctl does not count as an answer. Otherwise the guests
// would lose power with their host, and the log would not say why.
func TestFailedQueryHidesNoShutdown(t *testing.T) {
	for _, c := range []struct {
		first, later    string // These are the states that systemctl prints.
		stopping, fails bool
	}{
		{first: "stopping", stopping: true},
		{first: "degraded", later: "stopping"},
		{first: "", later: "stopping", stopping: true},
		{first: "unknown", later: "running"},
		{first: "unknown", later: "unknown", fails: true},
	} {
		dir := t.TempDir()
		t.Setenv("PATH", dir)
		script := "#!/bin/sh\nif [ -e $0.ran ]; then echo " + c.later + "; else echo " + c.first + "; fi\n: >$0.ran\nexit 1\n"
		must.Do(t, os.WriteFile(dir+"/systemctl", []byte(script), 0o700))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if c.fails { // This shortens the wait.
			time.AfterFunc(time.Second, cancel)
		}
		if stopping, err := isHostStopping(ctx); stopping != c.stopping || (err != nil) != c.fails {
			t.Errorf("%+v: got %v, %v", c, stopping, err)
		}
	}
}

func TestHostWithoutSystemdIsNotStopping(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if stopping, err := isHostStopping(t.Context()); stopping || err != nil {
		t.Errorf("got %v, %v", stopping, err)
	}
}

// deafVM is a running VM that counts the presses of its power button, and ignores them.
type deafVM struct {
	*fakeVM
	presses int
}

func (m *deafVM) PressPowerButton(context.Context) error {
	m.presses++
	return nil
}

// newShutdownHost returns a host that runs a deafVM with a local disk.
func newShutdownHost(t *testing.T) (*diskHost, *deafVM) {
	h := newDiskHost(t)
	guest := &deafVM{fakeVM: h.vms[8].guest.(*fakeVM)}
	h.vms[8].guest, h.shutdownTimeout = guest, time.Minute
	return h, guest
}

func TestGuestShutsDownUnlessItMayRunElsewhere(t *testing.T) {
	type change = func(*diskHost, *publish.HostedDocument)
	keep := func(_ *diskHost, d *publish.HostedDocument) { d.Keep = []uint64{8} }
	stop := func(_ *diskHost, d *publish.HostedDocument) { d.Records[0].Shutdown = 60 }
	remove := func(_ *diskHost, d *publish.HostedDocument) { d.Records[0].Cluster = "" }
	rejoin := func(_ *diskHost, d *publish.HostedDocument) { d.Stay = unassigned(2).Stay }
	record := func(_ *diskHost, d *publish.HostedDocument) { d.Records[0].Serial = 1 }
	replace := func(_ *diskHost, d *publish.HostedDocument) { d.Records[0].Serial = 2 }
	dropDisk := func(h *diskHost, _ *publish.HostedDocument) { must.Do(t, os.Remove(h.disk)) }
	share := func(h *diskHost, _ *publish.HostedDocument) { must.Do(t, os.Rename(h.disk, h.vms[8].dir+"/"+seedFile)) }
	for name, c := range map[string]struct {
		changes   []change
		shutsDown bool
	}{
		"stopped":                                {[]change{stop, keep}, true},
		"powered off":                            {[]change{keep}, false},
		"stopped while the host was away":        {[]change{stop, keep, rejoin}, true},
		"stopped after it has run elsewhere":     {[]change{stop, replace, rejoin}, false},
		"on a renamed host":                      {[]change{stop, record, rejoin}, true},
		"stopped, shared, and the host was away": {[]change{stop, keep, share, rejoin}, true},
		"started elsewhere":                      {[]change{keep, rejoin}, false},
		"removed":                                {[]change{remove}, true},
		"removed while the host was away":        {[]change{remove, rejoin}, true},
		"removed with a shared disk":             {[]change{remove, share}, true},
		"removed, shared, and the host was away": {[]change{remove, share, rejoin}, false},
		"removed without a disk":                 {[]change{remove, dropDisk}, false},
	} {
		h, guest := newShutdownHost(t)
		desired := unassigned(1)
		for _, change := range c.changes {
			change(h, desired)
		}
		h.apply(desired)
		if runs := len(h.fake.runs) == 1; runs != c.shutsDown || guest.presses > 0 != c.shutsDown {
			t.Errorf("%s: after %d presses of the power button, the guest runs: %v", name, guest.presses, runs)
		} else if runs {
			h.vms[8].shutdown.began = time.Now().Add(-time.Minute)
			h.apply(desired)
		}
		if len(h.fake.runs) != 0 {
			t.Errorf("%s: the guest runs beyond its time", name)
		}
	}
}

func TestStartDuringShutdownBootsTheGuestAgain(t *testing.T) {
	h, guest := newShutdownHost(t)
	stopped := unassigned(1)
	stopped.Keep, stopped.Records[0].Shutdown = []uint64{8}, 60
	h.apply(stopped)
	h.apply(assigned(1, ""))
	if h.vms[8].guest != guest {
		t.Fatal("the start has interrupted the shutdown")
	}
	close(guest.ended)
	h.apply(assigned(1, ""))
	if r := h.vms[8].report; h.fake.started != 2 || r.State != publish.MachineRuns || r.Starts != 1 {
		t.Errorf("after %d starts, the report is %+v", h.fake.started, r)
	}
	h.expectDisk("data")
}
