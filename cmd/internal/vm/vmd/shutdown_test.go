package vmd

import (
	"context"
	"os"
	"testing"
	"time"

	"rollcall/tests/must"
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
