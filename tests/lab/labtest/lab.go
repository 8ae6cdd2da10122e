// Package labtest is the rig for tests with real daemons. It builds the commands, creates labs and waits for them. When
// a test ends, it removes the test's labs, and shows their logs if the test has failed.
package labtest

import (
	"cmp"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

const (
	startTimeout = 3 * time.Minute // startTimeout limits the start of a cluster. It allows for a busy host.
	shownLines   = 20              // shownLines is how much of each daemon's log a failed test shows.
)

var labs atomic.Int32

// NewName returns a name for a lab that is unique on this host.
func NewName() string { return fmt.Sprintf("t%dx%d", os.Getpid(), labs.Add(1)) }

// Prepare builds the commands and completes the options. The lab gets a new name, and its daemons end with this
// process. The test fails on a data race as with FailOnRace.
func Prepare(t testing.TB, o cluster.Options) cluster.Options {
	t.Helper()
	must.Do(t, Compile())
	FailOnRace(t)
	o.Lab, o.Daemon, o.DieWithParent = NewName(), cmp.Or(o.Daemon, Command("rollcalld")), true
	return o
}

// Build creates a cluster that lasts until the test ends. It starts no daemon.
func Build(t testing.TB, o cluster.Options) *cluster.Cluster {
	t.Helper()
	c, err := cluster.Build(Prepare(t, o))
	must.Do(t, err)
	t.Cleanup(func() { Remove(t, c) })
	return c
}

// Start starts the daemons of a cluster, and waits until all nodes see each other alive.
func Start(t testing.TB, c *cluster.Cluster) {
	t.Helper()
	_, err := c.StartAndAgree(Within(t, startTimeout))
	must.Do(t, err)
}

// Watch follows the views and events of all nodes until the test ends.
func Watch(t testing.TB, c *cluster.Cluster) *cluster.Watch {
	t.Helper()
	w, err := c.Watch(c.Names()...)
	must.Do(t, err)
	t.Cleanup(w.Stop)
	return w
}

// Lab is a cluster, or a type that adds resources to one.
type Lab interface {
	Nodes() []*cluster.Node
	Down() error
}

// Remove removes a lab. If the test has failed, it first shows the end of each daemon's log.
func Remove(t testing.TB, lab Lab) {
	if t.Failed() {
		for _, n := range lab.Nodes() {
			t.Logf("the log of %s (%s) ends with:\n%s", n.Name, n.Daemon(), n.LogTail(shownLines))
		}
	}
	if err := lab.Down(); err != nil {
		t.Error(err)
	}
}
