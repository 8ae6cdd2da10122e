package vms

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view"
)

const (
	productGrace  = 10 * time.Second // productGrace is the default of grace_period.
	siteGrace     = 3 * time.Second  // siteGrace is the grace period of a site without defaultGrace.
	siteRetention = time.Second      // siteRetention is the retain_disks of a site whose disks expire.
)

type siteOptions struct {
	shared       bool // shared puts the disks on shared storage.
	expires      bool // expires lets retained disks expire within a step.
	defaultGrace bool // defaultGrace leaves grace_period unset.
	hasHead      bool // hasHead makes the founder a head node, and gives each VM host a group of its own.
	threeHeads   bool // threeHeads adds two further head nodes. It requires hasHead.
	threeHosts   bool // threeHosts adds a third VM host.
	realQEMU     bool
	largeDisks   bool // largeDisks leaves the hosts' directories on the lab's file system.
	random       *rand.Rand
	// firstCommands is the directory of the release with which the site starts, or empty for this one.
	firstCommands string
}

// site is a lab with one or three founders and two or three VM hosts, and what its administrator expects of it.
type site struct {
	*host
	siteOptions
	root  string          // root contains all files of the lab.
	hosts []*cluster.Node // Each host has a small file system of its own at dataDir.
	names []string        // names holds the present names of hosts.

	vms         map[string]*expectedVM
	disposable  map[string]bool // disposable has an entry for each virtual cluster, which is true if its wait has a limit.
	fates       map[string]fate
	owners      map[string]*expectedVM // owners holds the latest VM of each marker.
	versions    map[string]string      // versions holds the version of the image below each marker's disk.
	hasOldNodes bool                   // hasOldNodes is set while a node may run an older release.
	keepsGuests bool                   // keepsGuests makes the audits demand that the guests in healthy still run.
	healthy     []guestProcess         // healthy holds the guests that no step has had a reason to end.
	stepEnded   time.Time
	counter     int // counter makes new names unique.
}

func dataDir(n *cluster.Node) string { return filepath.Join(n.Dir, "data") }

func (s *site) grace() time.Duration {
	if s.defaultGrace {
		return productGrace
	}
	return siteGrace
}

// longOutage returns a time for which a host must be away so that its VMs may fail over.
func (s *site) longOutage() time.Duration { return s.grace() + 2*time.Second }

// newSite returns a site that has no lab yet.
func newSite(o siteOptions) *site {
	return &site{
		siteOptions: o, hasOldNodes: o.firstCommands != "",
		vms: map[string]*expectedVM{}, disposable: map[string]bool{},
		versions: map[string]string{}, fates: map[string]fate{}, owners: map[string]*expectedVM{},
	}
}

func startSite(t *testing.T, o siteOptions) *site {
	t.Helper()
	t.Parallel() // A site mostly waits.
	s := newSite(o)
	founders, hosts := 1, 2
	if o.threeHeads {
		founders = 3
	}
	if o.threeHosts {
		hosts = 3
	}
	for i := range hosts {
		s.names = append(s.names, fmt.Sprintf("n%02d", founders+1+i))
	}
	options := cluster.Options{
		Daemon: cmp.Or(o.firstCommands, labtest.Dir()) + "/rollcalld", NoQuarantine: true,
		Nodes: founders + hosts, VMHosts: s.names, Disks: o.shared,
	}
	if !o.realQEMU {
		options.Programs = standInPrograms(t)
	}
	if !o.defaultGrace {
		options.Extra = fmt.Sprintf("grace_period = %q", siteGrace)
	}
	if o.hasHead { // The lab's short found_wait would leave a rack too little time to return on a busy computer.
		options.Heads, options.Groups, options.FoundWait = founders, 1+hosts, 4*time.Second
	}
	s.host = buildLab(t, options)
	s.root, s.hosts = filepath.Dir(s.dir), s.lab.Nodes()[founders:]
	s.prepareFiles()
	if !o.hasHead {
		s.set("founders", s.name)
	}
	s.setDirs("vmd")
	if o.expires {
		s.editConfigs(func(_ *cluster.Node, text string) string {
			return text + fmt.Sprintf("retain_disks = %q\n", siteRetention)
		})
	}
	labtest.Start(t, s.lab)
	s.startVMD(s.names...)
	return s
}

// prepareFiles creates the images and the hosts' file systems.
func (s *site) prepareFiles() {
	for version, name := range []string{"a.img", "b.img"} {
		s.must(os.WriteFile(filepath.Join(s.images, name), markerImage(version), 0o644))
	}
	for _, n := range s.hosts {
		s.must(os.Mkdir(dataDir(n), 0o755))
		if s.largeDisks {
			continue
		}
		s.must(unix.Mount("tmpfs", dataDir(n), "tmpfs", 0, "size=48M,mode=755"))
		s.Cleanup(func() { s.must(unix.Unmount(dataDir(n), unix.MNT_DETACH)) })
	}
}

// standInPrograms returns the value of Options.Programs that replaces QEMU with its stand-in.
func standInPrograms(t *testing.T) string {
	must.Suite(t, "site", "vms-debian13")
	must.Do(t, labtest.Compile())
	dir, err := standInDir()
	must.Do(t, err)
	return dir
}

func (s *site) editConfigs(edit func(n *cluster.Node, text string) string) {
	for _, n := range s.lab.Nodes() {
		text, err := os.ReadFile(n.Config())
		s.must(err)
		s.must(os.WriteFile(n.Config(), []byte(edit(n, string(text))), 0o644))
	}
}

func withKey(config, key, value string) string {
	return regexp.MustCompile(`(?m)^`+key+` +=.*$`).ReplaceAllLiteralString(config, fmt.Sprintf("%s = %q", key, value))
}

// set changes a key in the files of all nodes.
func (s *site) set(key, value string) {
	s.editConfigs(func(_ *cluster.Node, text string) string { return withKey(text, key, value) })
}

func (s *site) setDirs(name string) {
	s.editConfigs(func(n *cluster.Node, text string) string {
		return withKey(text, "dir", filepath.Join(dataDir(n), name))
	})
}

// awaitView waits until each node has seen all nodes alive under their present names.
func (s *site) awaitView() {
	s.Helper()
	founders := s.lab.Names()[:len(s.lab.Nodes())-len(s.hosts)]
	all := slices.Sorted(slices.Values(slices.Concat(founders, s.names)))
	for _, n := range s.lab.Nodes() {
		last := "no view"
		for d, err := range n.Client().Patient(waitTimeout).Watch(labtest.Within(s.T, waitTimeout)) {
			if err != nil {
				s.Fatalf("wait until %s sees all nodes alive: %v; it has %s", n.Name, err, last)
			}
			if d.Valid && d.Counts[view.Alive] == len(all) && slices.Equal(cluster.Members(d), all) {
				break
			}
			last = fmt.Sprintf("%v, valid: %v, %v", cluster.Members(d), d.Valid, d.Counts)
		}
	}
}

// restartServices restarts rollcalld on all nodes, and rollcall-vmd on the hosts.
func (s *site) restartServices() {
	s.Helper()
	s.must(s.lab.Restart(s.lab.Names()...))
	s.must(s.lab.WaitForAPI(s.Context(), s.lab.Names()...))
	for _, n := range s.hosts {
		s.must(s.lab.StopVMD(n.Name))
		s.must(s.lab.StartVMD(n.Name))
	}
	s.awaitView()
}

// switchOff cuts the power of nodes simultaneously.
func (s *site) switchOff(nodes ...*cluster.Node) {
	s.Helper()
	var names []string
	for _, n := range nodes {
		s.letGuestsEnd(n)
		s.letDisposableVMsLeave(n)
		names = append(names, n.Name)
	}
	s.Logf("    %v lose power", names)
	s.must(s.lab.Kill(names...))
}

// boot switches nodes on.
func (s *site) boot(nodes ...*cluster.Node) {
	s.Helper()
	for _, n := range nodes {
		s.must(s.lab.Boot(n.Name))
	}
	for _, n := range nodes {
		if s.must(s.lab.WaitForAPI(s.Context(), n.Name)); slices.Contains(s.hosts, n) {
			s.must(s.lab.StartVMD(n.Name))
		}
	}
}

// order runs a VM command. As the manual advises, it repeats a command that has not been confirmed.
func (s *site) order(args ...string) (out string) {
	s.Helper()
	s.Logf("    rollcall %s", strings.Join(args, " "))
	for attempt := 1; ; attempt++ {
		out, err := s.run(labtest.Command("rollcall"), args...)
		if err == nil {
			return out
		}
		if attempt == 3 || !strings.Contains(out, "repeat") {
			s.Fatalf("rollcall %s: %v: %s", strings.Join(args, " "), err, out)
		}
	}
}
