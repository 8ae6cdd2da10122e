package reference

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

var (
	oldPackages = flag.String("old-packages", "", "install the Debian package of the previous release from this `directory`")
	newPackages = flag.String("packages", "", "upgrade to the Debian package in this `directory`")
	interval    = flag.Duration("interval", 0, "replace the default heartbeat interval, if a busy computer stalls the VMs for too long")
	only        = flag.String("only", "", "install the new package directly, and run only these `stages`, separated by commas")
)

// stage is one event in the life of the site. It must leave all nodes alive and idle.
type stage struct {
	name string
	run  func(*site)
}

// laterStages follow the upgrade. Each of them can also run alone.
var laterStages = []stage{
	{"crash-node", (*site).crashNode},
	{"private", (*site).protectJobPrivately},
	{"restore-head", (*site).restoreHead},
	{"reboot-head", (*site).rebootHeadDuringJob},
	{"save-power", (*site).savePower},
	{"crash-site", (*site).crashSite},
}

// TestReferenceSite takes one site through its life.
func TestReferenceSite(t *testing.T) {
	must.Suite(t, "reference-site")
	stages := chooseStages(t)
	s := newSite(t, os.Getenv("ROLLCALL_VM"), fileIn(t, *oldPackages, "*.deb"), fileIn(t, *newPackages, "*.deb"))
	for _, stage := range stages {
		s.note("=== %s", stage.name)
		stage.run(s)
		s.expectHealthy()
	}
}

// chooseStages returns all stages, or an installation of the new package and the stages that -only names.
func chooseStages(t *testing.T) []stage {
	if *only == "" {
		return append([]stage{{"install-previous", (*site).installOld}, {"upgrade", (*site).upgrade}}, laterStages...)
	}
	stages := []stage{{"install", (*site).installNew}}
	for name := range strings.SplitSeq(*only, ",") {
		i := slices.IndexFunc(laterStages, func(s stage) bool { return s.name == name })
		if i < 0 {
			t.Fatalf("-only names %q, which is no stage after the upgrade; tests/README.md lists the stages", name)
		}
		stages = append(stages, laterStages[i])
	}
	return stages
}

// examples returns the code blocks in one language below a heading of the manual.
func examples(t *testing.T, page, heading, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	must.Do(t, err)
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s example below %q", page, language, heading)
	}
	return blocks
}

// siteSettings returns the lines that this site adds to the top of its configuration.
func siteSettings() string {
	text := "attach = \"native\"\n"
	if *interval != 0 {
		text += fmt.Sprintf("interval = %q\n", *interval)
	}
	return text
}

var interfaceOf = map[string]string{head: "eth0", "cn001": "eth0", "cn002": "ens1", "cn003": "bond0"}

// initialize lets rollcall init write one configuration for all nodes from Slurm's files, and a key if there is none.
// It adds the site's settings, and copies the file into the directories that the pattern overlays matches.
func (s *site) initialize(overlays string) {
	s.note("%s", s.run(head, "rollcall init --slurm /etc/slurm"))
	s.write(head, "/etc/rollcall/rollcall.toml", "644", siteSettings()+s.run(head, "cat /etc/rollcall/rollcall.toml")+"\n")
	s.run(head, "rollcall config check; for dir in "+overlays+"; do cp -p /etc/rollcall/rollcall.toml $dir; done")
}

// installOld installs the previous release without rollcall init, so that the upgrade can then adopt its file. Each
// node gets the example of the installation guide with its own interface, and without seats.
func (s *site) installOld() {
	s.install(s.oldPackage, func() {
		example := examples(s.T, "install.md", "Install a cluster", "toml")[0]
		example = regexp.MustCompile(`(?m)^ *seats .*\n`).ReplaceAllString(example, "")
		for _, node := range allNodes {
			s.write(head, node+"/rollcall.toml", "644", siteSettings()+strings.Replace(example, "10.1.0.0/16", interfaceOf[node], 1))
		}
		s.run(head, "cp head1/rollcall.toml /etc/rollcall/; rollcall config check; rollcall keygen /etc/rollcall/cluster.key")
	})
}

// installNew installs the new package with rollcall init.
func (s *site) installNew() {
	s.upgradeImage()
	s.install(s.newPackage, func() { s.initialize("cn*") })
}

// install follows "Install a cluster", and then "Set up the service" for Slurm. configure must create the head node's
// configuration and key, and put each compute node's configuration into the directory with that node's name.
func (s *site) install(deb string, configure func()) {
	must.Do(s, s.powerOn(allNodes...))
	s.run(head, fmt.Sprintf("dpkg -i %[1]s; rm %[1]s; mkdir %[2]s", filepath.Base(deb), strings.Join(allNodes, " ")))
	configure()
	s.run(head, `setpriv --reuid munge --regid munge --clear-groups mungekey
		for node in cn*; do cp -p /etc/rollcall/cluster.key /etc/munge/munge.key $node; mv $node /srv/overlays/; done
		rollcall doctor; systemctl enable --now rollcalld
		usermod --append --groups rollcall slurm; systemctl enable --now munge slurmctld`)
	s.runOn(computeNodes, "stat --file-system --format=%T / | grep -x tmpfs")
	s.awaitAllNodes()
	s.run(head, "rollcall slurm status 2>&1 | grep '^3 Slurm nodes are known'; systemctl enable --now rollcall-slurm")
}

// upgrade follows "Upgrade from 0.8", and then "Change the configuration" to adopt the file of rollcall init, in which
// the head node holds all seats. Neither may remove a node or disturb a job.
func (s *site) upgrade() {
	j := s.submit("upgrade")
	j.awaitProgress(1)
	before := s.incarnations()
	oldVersion := query[publish.StatusDocument](s, head, "status").Version

	s.upgradeImage()
	s.run(head, "dpkg -i rollcall_*.deb")
	s.runOn(computeNodes, "dpkg -i rollcall_*.deb")
	for i, report := range s.runOn(allNodes, "sysctl --quiet --system; rollcall doctor") {
		s.note("%s: %s", allNodes[i], regexp.MustCompile(`the longest stall.*`).FindString(report))
	}

	s.run(head, "mv /etc/rollcall/rollcall.toml old.toml")
	s.initialize("/srv/overlays/*")
	s.runOn(computeNodes, "site-provision")
	s.runOn(allNodes, "systemctl restart rollcalld")
	s.await("rollcall verify >report; ! grep -E 'differs|not compared|silent' report", "")
	s.await("rollcall tree | grep -o 'seats .*'", "seats head1")
	for _, node := range allNodes {
		if query[publish.StatusDocument](s, node, "status").Version == oldVersion {
			s.Errorf("%s still runs the version %s", node, oldVersion)
		}
	}

	j.awaitProgress(1)
	if after := s.incarnations(); !maps.Equal(before, after) {
		s.Errorf("the incarnations changed from %v to %v", before, after)
	}
	j.finish(0, "3")
}

// crashNode checks that a job continues without a node that loses power, and that the node later returns to Slurm.
func (s *site) crashNode() {
	j := s.submit("crash")
	j.awaitProgress(1)
	s.restartTime = j.timeRestart()
	s.note("the ranks restarted after %v", s.restartTime)
	j.awaitProgress(2)
	s.awaitVictimDown()
	must.Do(s, s.powerOn(victim))
	j.finish(0, "3", "2")
	s.awaitAllNodes()
}

// savePower lets Slurm switch all compute nodes off with the manual's scripts, and on again for a job.
func (s *site) savePower() {
	s.servePower()
	before := s.incarnations()[head]
	s.run(head, "scontrol update SuspendExcNodes=")
	s.awaitSlurm("idle~")
	s.run(head, "rollcall wait 'cn[001-003]' planned -t 60s; rollcall check --warning 0 --critical 0")
	s.run(head, "scontrol update SuspendExcNodes='cn[001-003]'")

	j := s.submit("power-saving")
	s.awaitBootWithoutAlert()
	j.awaitProgress(1)
	j.finish(0, "3")
	s.awaitAllNodes()
	if after := s.incarnations()[head]; after != before {
		s.Errorf("the head node's incarnation changed from %s to %s", before, after)
	}
}

// awaitBootWithoutAlert waits until all nodes are alive, and checks that none counts as crashed meanwhile.
func (s *site) awaitBootWithoutAlert() {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(3 * pollInterval) {
		switch counts := query[publish.Document](s, head, "view").Counts; {
		case counts[view.Gone] > 0:
			s.Fatalf("nodes that Slurm switches on count as gone, which raises alerts:\n%s", s.run(head, "rollcall view"))
		case counts[view.Alive] == len(allNodes):
			return
		}
	}
	s.Fatalf("the nodes are not alive after %v", timeout)
}

// crashSite cuts the power of all hosts while a job runs. The site must recover without an operator. As at a real site,
// the compute nodes boot so long after the head node that Slurm sets them DOWN.
func (s *site) crashSite() {
	j := s.submit("blackout")
	j.awaitProgress(1)
	before := query[publish.StatusDocument](s, head, "status")
	// slurmctld does not flush a new job's script, and exits if it later finds the file empty. Flush only the job's
	// files, because Rollcall must flush its own.
	s.run(head, "sync /var/lib/slurm/slurmctld/hash.*/job."+j.id+"/*")
	s.powerOff(allNodes...)
	must.Do(s, s.powerOn(head))
	s.await("sinfo --noheader --states=down --format='%N %E'", "cn[001-003] Not responding")
	s.note("Slurm has set the compute nodes DOWN")
	must.Do(s, s.powerOn(computeNodes...))
	s.await("rollcall wait 'head1,cn[001-003]' alive -t 60s >report", "")
	after := query[publish.StatusDocument](s, head, "status")
	s.note("the cluster is back")
	if before.Identity == "" || after.Identity != before.Identity || after.Instance <= before.Instance {
		s.Errorf("instance %d of the cluster %q follows instance %d of %q", after.Instance, after.Identity, before.Instance, before.Identity)
	}
	j.awaitProgress(2)
	s.note("%s", s.run(head, "journalctl --boot --output=cat --unit=slurmctld --unit=rollcall-slurm | grep -E 'rebooted|RESUME'"))
	j.finish(1, "3", "3")
	s.awaitAllNodes()
}

// awaitAllNodes waits until all nodes are in the view, and Slurm can use the compute nodes.
func (s *site) awaitAllNodes() {
	s.Helper()
	s.await("rollcall wait 'head1,cn[001-003]' alive -t 60s >report", "")
	s.awaitSlurm("idle")
	s.note("all nodes are alive and idle")
}

// awaitVictimDown waits until the Slurm service has set the victim DOWN, and no other node is DOWN.
func (s *site) awaitVictimDown() {
	s.Helper()
	s.await("sinfo --noheader --states=down --format='%N %.9E'", victim+" rollcall:")
}

// awaitSlurm waits until sinfo shows all compute nodes in a state.
func (s *site) awaitSlurm(state string) {
	s.Helper()
	s.await("sinfo --noheader --format='%N %T'", "cn[001-003] "+state)
}

// incarnations returns the incarnation of each node by its name.
func (s *site) incarnations() map[string]string {
	s.Helper()
	all := map[string]string{}
	for _, m := range query[publish.Document](s, head, "view").Members {
		all[m.Name] = m.Incarnation
	}
	return all
}

// expectHealthy checks that all nodes agree, use native XDP on their own interface, and give no cause for an alert.
func (s *site) expectHealthy() {
	s.Helper()
	s.await("rollcall verify >report && rollcall check --warning 0 >report || cat report", "")
	for node, name := range interfaceOf {
		status := query[publish.StatusDocument](s, node, "status")
		// An emulated CPU on a busy computer can need seconds for a few TLS handshakes.
		warnings := slices.DeleteFunc(status.Warnings, func(w string) bool { return strings.Contains(w, "kept a CPU busy") })
		if status.Attach != "native" || status.Interface != name || status.Pacing.Pacer != "kernel" || len(warnings) > 0 {
			s.Errorf("%s should use native XDP on %s without a warning: %+v", node, name, status)
		}
	}
}
