package e2e

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// configure changes every node's file: what matches becomes the text.
func (r *rig) configure(pattern, text string) {
	r.Helper()
	for _, n := range r.Nodes() {
		r.rewrite(n, pattern, text)
	}
}

func (r *rig) rewrite(n *cluster.Node, pattern, text string) {
	r.Helper()
	was, err := os.ReadFile(n.Config())
	r.must(err)
	is := regexp.MustCompile("(?m)"+pattern).ReplaceAllString(string(was), text)
	if is == string(was) {
		r.Fatalf("the configuration of %s has nothing like %s:\n%s", n.Name, pattern, was)
	}
	r.must(os.WriteFile(n.Config(), []byte(is), 0o644))
}

// restart has the daemons of the nodes read their files, all at once or one after the other.
func (r *rig) restart(atOnce bool, nodes ...string) {
	r.Helper()
	if atOnce {
		r.must(r.Restart(nodes...))
		return
	}
	for _, name := range nodes {
		r.must(r.Restart(name))
		r.status(name)
	}
}

// consist waits until the nodes agree on a view of exactly these members, and name nobody beside them.
func (r *rig) consist(what string, nodes, members []string) *publish.Document {
	r.Helper()
	r.must(r.watch.UntilAll(r.bounded(), what, nodes, func(sights map[string]cluster.NodeState) bool {
		return cluster.Agree(sights, members) && !slices.ContainsFunc(nodes, func(name string) bool {
			return len(sights[name].View.Members) != len(members)
		})
	}))
	return r.watch.State(nodes[0]).View
}

// The manual's steps for a cluster that grows, shrinks, and has nodes renamed, its port changed and a founder replaced
// for good: after each, those in the files are the members, and nobody else is expected.
func TestConfigurationChanges(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 6, Interval: 50 * time.Millisecond, FoundWait: time.Second})
	t.Cleanup(r.end)
	all, first := r.Names(), r.Names()[:5]
	r.configure(`^nodes .*`, `nodes = "n[01-05]"`)
	r.must(r.Start(first...))
	before := incarnations(r.consist("five stand", first, first))

	r.configure(`^nodes .*`, `nodes = "n[01-06]"`) // added
	last, err := r.Node("n05")
	r.must(err)
	r.must(r.Signal(syscall.SIGHUP, last.Name))
	r.eventually(last, "tells of the change", func(d *publish.StatusDocument) bool {
		return slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, "(group): restart rollcalld") })
	})
	r.restart(false, first...)
	r.must(r.Start("n06"))
	for name, is := range incarnations(r.consist("the sixth is let in", all, all)) {
		if before[name] != "" && before[name] != is {
			t.Errorf("%s joined anew, though nothing of it changed", name)
		}
	}

	r.ask(0, "n06", "leave") // removed
	r.must(r.Terminate(syscall.SIGTERM, "n06"))
	r.configure(`^nodes .*`, `nodes = "n[01-05]"`)
	r.restart(true, first...)
	r.consist("nobody expects the sixth", first, first)

	renamed := []string{"n01", "n02", "n03", "n04", "x05"}
	r.configure(`^nodes .*`, `nodes = "n[01-04],x05"`)
	r.rewrite(last, `^node .*`, `node = "x05"`)
	r.restart(true, first...)
	r.consist("all know it by its next name", first, renamed)

	r.configure(`^transport .*`, "transport = \"udp\"\nport = 7800")
	r.restart(true, first...)
	r.consist("they use another port", first, renamed)
	r.configure(`^port .*`, "port = 7801")
	r.restart(false, first...)
	r.consist("they use another port, one after the other", first, renamed)

	r.must(r.Kill("n03")) // a founder, for good
	r.configure(`^founders .*`, `founders = "n01,n02,n04"`)
	r.configure(`^nodes .*`, `nodes = "n[01-02,04],x05"`)
	left := []string{"n01", "n02", "n04", "n05"}
	r.restart(true, left...)
	r.consist("nobody expects the founder", left, []string{"n01", "n02", "n04", "x05"})
	r.must(r.Kill(left...))
	left = []string{"n01", "n04", "n05"}
	r.must(r.Boot(left...)) // the next founder's word is needed
	r.until("they found the next instance", left, func(s cluster.NodeState) bool {
		return s.View != nil && s.View.Valid && slices.Equal(cluster.Members(s.View), []string{"n01", "n04", "x05"})
	})
}

// A node that the files have in another group leaves the one and joins the other, also if it leads and is a founder.
// Where several groups become one, the cluster begins anew by itself.
func TestGroupsChange(t *testing.T) {
	t.Parallel()
	r := stand(t, cluster.Options{Groups: 2, PerGroup: 3, Interval: 50 * time.Millisecond})
	r.configure(`"n\[01-03\]"`, `"n[01-04]"`)
	r.configure(`"n\[04-06\]"`, `"n[05-06]"`)
	r.configure(`^founders .*`, `founders = "n01,n05"`)
	r.restart(true, r.Names()...)
	d := r.consist("n04 moved", r.Names(), r.Names())
	for _, m := range d.Members {
		if in := m.Group == 0; in != (m.Name <= "n04") {
			t.Errorf("%s is in group %d", m.Name, m.Group)
		}
	}
	r.configure(`(?s)\[\[group\]\].*`, "[[group]]\nid = 0\nnodes = \"n[01-06]\"\n")
	r.restart(true, r.Names()...)
	if next := r.consist("one group", r.Names(), r.Names()); next.Instance <= d.Instance {
		t.Errorf("instance %d after %d", next.Instance, d.Instance)
	}
}
