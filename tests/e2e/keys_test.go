package e2e

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// run runs rollcall on a node, checks the exit code, and returns the output.
func (r *rig) run(code int, name string, args ...string) string {
	r.Helper()
	n := r.named(name)
	out, got := r.rollcall(n, args...)
	if got != code {
		r.Fatalf("%s on %s: exit %d, want %d: %s", strings.Join(args, " "), name, got, code, out)
	}
	return strings.TrimSpace(out)
}

func (r *rig) status(name string) *publish.StatusDocument {
	r.Helper()
	n := r.named(name)
	for ctx := r.waitContext(); ; time.Sleep(10 * time.Millisecond) {
		s, err := n.Client().Status(ctx)
		if !errors.Is(err, publish.ErrUnreachable) { // The daemon is unreachable while it starts.
			r.must(err)
			return s
		}
	}
}

// waitForSigningKey polls the nodes until all of them sign with the given key.
func (r *rig) waitForSigningKey(with string, names ...string) {
	r.Helper()
	ctx := r.waitContext()
	for _, name := range names {
		for r.status(name).Key != with {
			if ctx.Err() != nil {
				r.Fatalf("%s does not sign with %s: %v", name, with, context.Cause(ctx))
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// replaceKeys overwrites the cluster's key file.
func (r *rig) replaceKeys(text string) {
	r.Helper()
	r.must(os.Remove(r.KeyFile()))
	r.must(os.WriteFile(r.KeyFile(), []byte(text), 0o400))
}

// frameCounts returns each node's frame counters by reason.
func (r *rig) frameCounts() map[string]map[string]uint64 {
	r.Helper()
	all := map[string]map[string]uint64{}
	for _, n := range r.Nodes() {
		s, err := n.Client().Stats(r.waitContext())
		r.must(err)
		all[n.Name] = s.Frames
	}
	return all
}

// TestKeyRotation rotates the key of a running cluster, including some steps in the wrong order and a daemon restart.
// No regular frame may be rejected and no node suspected. Afterwards frames with the old key must be rejected, and the
// next leader must keep using the new key.
func TestKeyRotation(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers keys.
	retryOnStall(testKeyRotation)(t)
}

func testKeyRotation(t T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 5, Interval: 50 * time.Millisecond})
	began := plane.Now()
	leader, last := r.first.Leader, r.members(1)[0]
	outsider := r.newInjector(t, r.members(2)[0], leader, last) // The injector keeps the old key.
	previous := r.status(leader).Key
	before := r.frameCounts()
	r.run(0, leader, "key", "rotate", r.KeyFile())
	text, err := os.ReadFile(r.KeyFile())
	r.must(err)
	lines := strings.SplitAfter(string(text), "\n")

	for _, name := range r.without(last) {
		r.run(0, name, "key", "reload")
	}
	for awaited := ""; awaited != last; { // At first the leader does not know of any reload.
		awaited = r.run(0, leader, "key", "status", "-o", "nodeset")
	}
	r.waitForSigningKey(previous, r.Names()...)
	next := strings.Replace(strings.Join(r.status(leader).Keys, ""), previous, "", 1)
	r.replaceKeys(lines[1])
	r.run(1, last, "key", "reload") // The node must refuse to drop the old key before it has loaded the new one.
	r.replaceKeys(string(text))
	r.must(r.Signal(syscall.SIGHUP, last))
	r.waitForSigningKey(next, r.Names()...)

	r.replaceKeys(lines[0])
	r.run(1, last, "key", "reload")
	r.replaceKeys(string(text))
	r.must(r.Restart(last))
	r.agreed(r.Names()...) // The watch has no view of the node until it has reconnected.
	r.waitForSigningKey(next, last)

	for name, counted := range r.frameCounts() {
		for _, reason := range []string{rules.ReasonUnknownKey.String(), rules.ReasonBadTag.String()} {
			if refused := counted[reason] - before[name][reason]; refused != 0 {
				t.Errorf("%s rejected %d frames as %s although no key has been retired", name, refused, reason)
			}
		}
		if d := r.watch.State(name).View; d == nil || d.Epoch != r.first.Epoch {
			t.Errorf("%s installed another view: %+v", name, d)
		}
	}
	r.run(0, leader, "key", "retire", r.KeyFile())
	for _, name := range r.Names() {
		r.run(0, name, "key", "reload")
	}
	oldKeyPacket := outsider.packet(outsider.sign(outsider.probe()), outsider.to.IPv4.As4())
	for ctx := r.waitContext(); ; { // The old key is still accepted until its withdrawal is complete.
		s, err := outsider.to.Client().Stats(ctx)
		r.must(err)
		if s.Frames[rules.ReasonUnknownKey.String()] > 0 {
			break
		}
		r.must(unix.Send(outsider.socket, oldKeyPacket, 0))
	}

	r.checkMembersUnchanged()
	r.checkNoRemovals(began)
	for _, name := range r.Names() {
		for _, e := range r.watch.State(name).Events {
			if len(e.Suspected) > 0 && rules.Time(e.AtNS) > began {
				t.Errorf("%s suspected %v", name, e.Suspected)
			}
		}
	}
	r.crashOne(leader, 2)
	r.waitForSigningKey(next, r.without(leader)...)
}
