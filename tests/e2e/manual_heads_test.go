package e2e

import (
	"fmt"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

// TestManualWithOneHead follows the procedures for planned work in the layout of docs/install.md. One of them replaces
// the head node.
func TestManualWithOneHead(t *testing.T) {
	must.Suite(t, "manual")
	site := manualSite{
		options: cluster.Options{Heads: 1, Groups: 4, PerGroup: 3}, added: []string{"n08", "n09", "n10"},
		with: "\"n[05-07]\"\n\n[[group]]\nid          = 3\nnodes       = \"n[08-10]\"", without: `"n[05-07]"`,
		off: "n07", founders: "n02", successor: "n02",
	}
	retryOnStall(site.followManual)(t)
}

// TestManualBringsHeadBack follows the procedures for a head node that is serviced, crashes and loses its disk. The
// compute nodes must stay members, unless the only record is lost.
func TestManualBringsHeadBack(t *testing.T) {
	for heads := 1; heads <= 3; heads++ {
		t.Run(fmt.Sprint(heads), func(t *testing.T) {
			withHeads(t, heads, func(o *operator) {
				before := o.computeIncarnations()
				o.serviceHead("n01")
				o.recoverFromCrashOfHeads()
				if diff := cmp.Diff(before, o.computeIncarnations()); diff != "" {
					o.Errorf("compute nodes have rejoined (-before +after):\n%s", diff)
				}
				o.reinstallHead("n01")
			})
		})
	}
}

// computeIncarnations waits until all nodes agree and all head nodes have seats. It returns the incarnations of the
// other nodes.
func (o *operator) computeIncarnations() map[string]string {
	o.waitForSeats()
	all := incarnations(o.agreed(o.Names()...))
	for _, head := range o.Heads() {
		delete(all, head)
	}
	return all
}

// serviceHead shuts a head node down gracefully. The announcement needs --force only if the quorum needs that node.
func (o *operator) serviceHead(head string) {
	const reason = `--reason "new DIMMs"`
	if o.shell(o.named(head), "rollcall expect down "+head+" --for 2h "+reason) != nil {
		if len(o.Heads()) == 3 {
			o.Fatalf("two of three head nodes are a quorum, but the announcement failed: %s", o.output)
		}
		o.Logf("the announcement is refused: %s", o.output)
		o.values[reason] = reason + " --force"
	} else if len(o.Heads()) == 1 {
		o.Error("the announcement does not warn that the cluster needs its only head node")
	}
	o.about(head).follow("Service a node")
}

// recoverFromCrashOfHeads cuts the power of all head nodes. The status of a compute node must name them.
func (o *operator) recoverFromCrashOfHeads() {
	o.waitForSeats()
	o.waitForAnchor(o.agreed(o.on...))
	o.must(o.Kill(o.Heads()...))
	o.repair = func() { o.must(o.Boot(o.Heads()...)) }
	o.values["NODES"] = quote(o.on)
	o.about(o.on[len(o.on)-1]).expect("rollcall status", `awaiting .*head node`).follow("The view is not valid")
}

// reinstallHead replaces a head node with a host that has only the package. The files come from another node.
func (o *operator) reinstallHead(head string) {
	o.must(o.Kill(head))
	o.must(o.Reinstall(head))
	o.must(os.Remove(keyOf(o.named(head))))
	o.about(head).on = o.without(head)
	o.follow("Replace lost founders")
	o.agreed(o.Names()...)
	o.waitForSeats()
}
