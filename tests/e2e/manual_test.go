package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// TestManualHasNoUntestedProcedure checks that each list of steps contains commands, and that a test names its heading.
// The lab has no package manager, so TestPackages removes the packages.
func TestManualHasNoUntestedProcedure(t *testing.T) {
	var tests []byte
	for _, file := range []string{"install_test.go", "manual_test.go", "manual_repairs_test.go", "manual_heads_test.go"} {
		text, err := os.ReadFile(file)
		must.Do(t, err)
		tests = append(tests, text...)
	}
	for _, section := range strings.Split(readManual(t), "\n#")[1:] {
		heading, _, _ := strings.Cut(strings.TrimLeft(section, "# "), "\n")
		switch {
		case !stepStart.MatchString(section):
		case !stepCommand.MatchString(section):
			t.Errorf("the steps under %q have no commands", heading)
		case heading == "Uninstall":
		case heading == "Change the configuration": // Most other procedures include it.
		case !strings.Contains(string(tests), `"`+heading+`"`):
			t.Errorf("no test follows %q", heading)
		}
	}
}

// manualSite describes a cluster that grows by the nodes in added, and shrinks again.
type manualSite struct {
	options       cluster.Options
	added         []string
	with, without string // These are the ends of the file with and without the added nodes.
	off           string // off is switched off during the changes.
	founders      string // founders lists the founders after one has been replaced with successor.
	successor     string
}

func TestManualWithOneGroup(t *testing.T) {
	site := manualSite{
		options: cluster.Options{Nodes: 7}, added: []string{"n07"}, with: `"n[01-07]"`, without: `"n[01-06]"`,
		off: "n06", founders: "n01,n02,n04", successor: "n04",
	}
	retryOnStall(site.followManual)(t)
}

func TestManualWithSeveralGroups(t *testing.T) {
	site := manualSite{
		options: cluster.Options{Heads: 3, Groups: 4, PerGroup: 3}, added: []string{"n10", "n11", "n12"},
		with: "\"n[07-09]\"\n\n[[group]]\nid          = 3\nnodes       = \"n[10-12]\"", without: `"n[07-09]"`,
		off: "n09", founders: "n01,n02,n05", successor: "n05",
	}
	retryOnStall(site.followManual)(t)
}

// followManual follows each procedure of docs/operate.md for planned work, while one node is switched off. Its callers
// are top-level tests, because parallel subtests would start only after all other tests.
func (site manualSite) followManual(t T) {
	t.Parallel()
	site.options.Interval, site.options.FoundWait = 2*defaultInterval, 3*time.Second
	o := newOperator(t, site.options)
	r := o.rig
	o.on = r.without(site.added...)
	add, remove := o.replacing(regexp.QuoteMeta(site.without), site.with), o.replacing(regexp.QuoteMeta(site.with), site.without)
	for _, n := range r.Nodes() {
		remove(n)
	}
	r.must(r.Start(o.on...))
	r.agreed(o.on...)
	o.about(site.off).follow("Service a node")
	r.agreed(o.on...)
	o.follow("Announce network maintenance")

	r.must(r.Leave(r.waitContext(), site.off))
	o.on, o.isOff = r.without(append(site.added, site.off)...), true
	before := incarnations(r.agreed(o.on...))
	o.follow("Rotate the key")
	o.edit = add
	o.about(site.added...).follow("Add nodes or groups")
	o.edit = o.replacing(`^founders.*`, `founders = "`+site.founders+`"`)
	folded := hostlist.Fold(strings.Split(site.founders, ","))
	o.about(site.successor).expect("rollcall status", `founders +`+regexp.QuoteMeta(folded)).follow("Replace a founder")
	o.edit = remove
	o.about(site.added...).follow("Remove a node permanently")
	for name, now := range incarnations(r.agreed(o.on...)) {
		if now != before[name] {
			t.Errorf("%s has rejoined", name)
		}
	}

	o.edit = o.replacing(`^founders.*`, `founders = "`+site.founders+`"`)
	o.about(site.off).follow("Update a node that was switched off")
	o.on = r.without(site.added...)
	r.agreed(o.on...)
	o.follow("Start over with a new key")
	r.agreed(o.on...)
	o.about(o.on...).follow("Shut the cluster down")
	r.agreed(o.on...)
	o.edit = func(n *cluster.Node) {
		r.rewrite(n, `^((node|nodes) +=) "n`, `$1 "x`)
		r.rewrite(n, `^founders.*`, `founders = "`+strings.ReplaceAll(site.founders, "n", "x")+`"`)
	}
	o.names = strings.ReplaceAll(o.about(o.on...).names, "n", "x")
	o.follow("Rename nodes")
}

// TestManualDividesTheGroup goes from one group to two, with all founders in the first, and back.
func TestManualDividesTheGroup(t *testing.T) {
	must.Suite(t, "manual")
	retryOnStall(func(t T) {
		t.Parallel()
		o := newOperator(t, cluster.Options{Nodes: 5, Interval: 2 * defaultInterval, FoundWait: 3 * time.Second})
		o.start(o.on)
		o.waitForAnchor(o.agreed(o.on...))
		const one = "[[group]]\nid = 0\nnodes = \"n[01-05]\"\n"
		const two = "seats = \"founders\"\n[[group]]\nid = 0\nnodes = \"n[01-03]\"\n[[group]]\nid = 1\nnodes = \"n[04-05]\"\n"
		for _, change := range []struct {
			tables    string
			lastGroup int
		}{{two, 1}, {one, 0}} {
			o.edit = o.replacing(`^(seats.*\n)?\[\[group\]\](?s).*`, change.tables)
			o.about(o.on...).follow("Go from one group to several")
			if got := int(o.agreed(o.on...).Members[4].Group); got != change.lastGroup {
				t.Fatalf("n05 is in group %d, want %d", got, change.lastGroup)
			}
		}
	})(t)
}

// TestRetireAsksAllGroups lets one node miss the next key. Every other group must refuse to retire the old one.
func TestRetireAsksAllGroups(t *testing.T) {
	t.Parallel()
	o := newOperator(t, cluster.Options{Groups: 2, PerGroup: 2, Interval: 2 * defaultInterval})
	o.start(o.on)
	o.agreed(o.on...)
	first := o.named("n01")
	old := o.status("n01").Key
	o.run(0, "n01", "key", "rotate", keyOf(first))
	o.copyFiles("cluster.key", []string{"n02", "n03"})
	for _, name := range o.on {
		o.run(0, name, "key", "reload")
	}
	o.eventually(first, "the next key signs in the first group", func(d *publish.StatusDocument) bool { return d.Key != old })
	for _, name := range []string{"n01", "n02"} {
		if missing := o.run(0, name, "key", "status", "-o", "nodeset"); missing != "n04" {
			t.Errorf("%s reports that %q lack the next key, want n04", name, missing)
		}
		o.run(1, name, "key", "retire", keyOf(o.named(name)), "--force")
	}
}

// TestManualUpdateMayComeLate boots a node that has missed a new group, and makes it the root with its old file. The
// node must warn, and must refuse the group after a reboot. The manual's procedure must bring the group back.
func TestManualUpdateMayComeLate(t *testing.T) {
	must.Suite(t, "manual")
	t.Parallel()
	o := newOperator(t, cluster.Options{Groups: 4, PerGroup: 2, Interval: 2 * defaultInterval, Extra: `prefer = "n01"`})
	o.start(o.on)
	o.agreed(o.on...)
	late, added := o.named("n01"), o.Groups()[3]
	current, err := os.ReadFile(late.Config())
	o.must(err)
	o.must(o.Leave(o.waitContext(), late.Name))
	o.rewrite(late, `^\[\[group\]\]\nid += 3\n.*`, "")
	o.must(o.Boot(late.Name))
	o.eventually(late, "the outdated node is the root", func(*publish.StatusDocument) bool { _, root := o.seats(); return root == late.Name })
	if out := o.run(1, late.Name, "check"); !strings.Contains(out, "lacks group 3") {
		t.Errorf("check does not name the outdated file: %s", out)
	}
	o.must(o.Kill(added...))
	o.eventually(late, "the warning ends with the group", func(d *publish.StatusDocument) bool { return d.ConfigProblem == "" })
	o.must(o.Boot(added...))
	o.eventually(o.named(added[0]), "the refusal names the root", func(d *publish.StatusDocument) bool {
		return d.AwaitingCode == "inventory" && strings.Contains(d.Awaiting, late.Name)
	})
	o.on, o.edit = o.without(late.Name), func(n *cluster.Node) { o.must(os.WriteFile(n.Config(), current, 0o644)) }
	o.about(late.Name).follow("Update a node that was switched off")
	o.run(0, "n03", "wait", hostlist.Fold(added), "alive", "-t", "50s")
}
