package e2e

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestLoopMakesNoBlockingCall runs daemons that crash if their event loop makes a system call that can wait for a lock,
// a disk or a name service. It covers both data planes and both transports.
func TestLoopMakesNoBlockingCall(t *testing.T) {
	strict := filepath.Join(t.TempDir(), "rollcalld")
	must.Do(t, cluster.Compile(strict, "-tags", "strictloop", "rollcall/cmd/rollcalld"))
	t.Parallel() // The compiler has finished, so it cannot delay other clusters.
	t.Run("elections, commands and restarts", func(t *testing.T) {
		r := startStrict(t, strict, cluster.Options{Groups: 2, PerGroup: 3, EtherOf: []int{1}, AttachOf: map[string]string{"n06": "socket"}})
		r.waitForSeats()
		leader := r.agreed(r.Names()...).Leader
		r.must(r.Kill(leader))
		r.agreed(r.without(leader)...)
		r.must(r.Boot(leader))
		r.agreed(r.Names()...)
		for _, n := range r.Nodes()[4:] {
			r.waitForSeats()
			for _, command := range []string{"leave", "join"} {
				r.run(0, n.Name, command)
			}
			r.agreed(r.Names()...)
		}
		r.must(r.Restart(leader))
		r.must(r.WaitForAPI(r.waitContext(), leader))
		r.agreed(r.Names()...)
		r.must(r.Terminate(syscall.SIGTERM, r.Names()...))
	})
	t.Run("changes of interfaces", func(t *testing.T) {
		r := startStrict(t, strict, cluster.Options{Nodes: 5, AttachOf: map[string]string{"n05": "socket"}})
		for _, name := range r.Names() {
			r.ip(name, "link", "set", "eth0", "mtu", "1400")
			r.ip(name, "route", "add", "10.77.0.0/17", "dev", "eth0")
		}
		for _, n := range r.Nodes()[3:] {
			address := n.IPv4.String() + "0"
			r.ip(n.Name, "address", "del", n.IPv4.String()+"/16", "dev", "eth0")
			r.ip(n.Name, "address", "add", address+"/16", "dev", "eth0")
			r.eventually(n, "the node serves its new address", func(d *publish.StatusDocument) bool {
				return d.Valid && d.Address == address+":7746"
			})
			r.agreed(r.Names()...)
		}
	})
}

// startStrict starts a cluster with the given daemon, with a hook and without configured addresses.
func startStrict(t *testing.T, daemon string, o cluster.Options) *rig {
	o.Interval, o.Attach, o.NoQuarantine, o.Extra = 100*time.Millisecond, "tc", true, `hooks = "/bin/true"`
	r := build(t, o)
	t.Cleanup(r.checkNoBlockingCalls)
	for _, n := range r.Nodes() {
		n.SetBinary(daemon)
		text, err := os.ReadFile(n.Config())
		r.must(errors.Join(err, os.WriteFile(n.Config(), addressLine.ReplaceAll(text, nil), 0o644)))
	}
	r.startAll()
	return r
}

// checkNoBlockingCalls fails the test with the stack trace of each daemon that its seccomp filter has ended.
func (r *rig) checkNoBlockingCalls() {
	for _, n := range r.Nodes() {
		log, _ := os.ReadFile(n.Log()) // The daemon may never have started.
		if _, trace, found := bytes.Cut(log, []byte("SIGSYS")); found {
			r.Errorf("the loop of %s made a forbidden system call%.3000s", n.Name, trace)
		}
	}
}
