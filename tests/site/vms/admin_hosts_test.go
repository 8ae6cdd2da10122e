package vms

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// These steps take hosts away, and bring them back.

// failPower switches all nodes off and on. If slow is set, one host boots long after the others.
func (s *site) failPower(slow bool) {
	s.switchOff(s.lab.Nodes()...)
	nodes := s.lab.Nodes()
	if late, _ := s.anyHost(); slow {
		s.boot(slices.DeleteFunc(slices.Clone(nodes), func(n *cluster.Node) bool { return n == late })...)
		s.rollcall("wait", s.name, "alive")
		time.Sleep(3*s.lab.Options().FoundWait + s.longOutage())
		nodes = []*cluster.Node{late}
	}
	s.boot(nodes...)
	s.awaitView()
}

// crashHost keeps a host off for longer than the grace period. If start is set, the administrator meanwhile starts the
// stopped VMs.
func (s *site) crashHost(start bool) {
	n, _ := s.anyHost()
	s.switchOff(n)
	time.Sleep(s.longOutage())
	for _, name := range slices.Sorted(maps.Keys(s.vms)) {
		if start && s.vms[name].stopped {
			s.start(name)
		}
	}
	time.Sleep(time.Second)
	s.boot(n)
	s.awaitView()
}

// serviceAny follows "Service a node" in the manual, with a reboot of any length. It may drain a VM host first.
func (s *site) serviceAny() {
	n, name := s.anyHost()
	if s.random.IntN(4) == 0 {
		name = pickFrom(s, s.lab.Heads()...)
		n = s.lab.Nodes()[slices.Index(s.lab.Names(), name)]
	}
	drain := slices.Contains(s.hosts, n) && s.random.IntN(3) == 0
	s.service(n, name, drain, pickFrom(s, 0, s.grace()/2, s.longOutage(), 2*s.longOutage(), 4*s.longOutage()))
}

// service announces work on a node, shuts it down for the given time, and ends the announcement.
func (s *site) service(n *cluster.Node, name string, drain bool, off time.Duration) {
	announce := []string{"expect", "down", name, "--for", "2h", "--reason", "new DIMMs"}
	s.letGuestsEnd(n)
	s.letDisposableVMsLeave(n)
	switch {
	case drain && s.shared:
		s.migrate(append(announce, "--drain")...)
	case drain:
		_, _ = s.try(append(announce, "--drain")...) // The command fails if VMs must stay on the host.
	case slices.Contains(s.hosts, n) || s.threeHeads:
		s.order(announce...)
	default:
		s.order(append(announce, "--force")...)
	}
	s.Logf("    %s shuts down for %v", name, off)
	s.must(s.lab.Leave(labtest.Within(s.T, waitTimeout), n.Name))
	time.Sleep(off)
	s.boot(n)
	s.awaitView()
	s.order("expect", "clear", name)
	if drain {
		s.order("vc", "undrain", name)
	}
}

// giveHostUp loses a host, which may still run its guests, and tries to move its VMs. The administrator then abandons
// some of their local disks, and the host returns.
func (s *site) giveHostUp() {
	described := s.describe()
	at := slices.Index(s.names, described[s.anyVM()].Host)
	if at < 0 {
		return
	}
	n, isOff := s.hosts[at], s.random.IntN(2) == 0
	if isOff {
		s.switchOff(n)
	} else {
		s.cutOffForLong(n)
	}
	for _, name := range slices.Sorted(maps.Keys(s.vms)) {
		if described[name].Host != s.names[at] || s.disposable[clusterOf(name)] {
			continue
		}
		s.poll(name+" has lost its host", func() string { return onlyIf(s.describe()[name].Host == s.names[at], "it has not") })
		_, _ = s.try("vc", "move", name) // This ends the wait of a VM with a shared disk, and must not affect any other.
		if observeWait(); !s.shared && s.random.IntN(3) > 0 {
			s.poll(name+" runs without its disk", func() string {
				refusal := s.abandon(name)
				m := s.describe()[name]
				return onlyIf(m.State != publish.MachineRuns, refusal+m.Why+".")
			})
		}
	}
	if isOff {
		s.boot(n)
	} else {
		s.must(s.lab.Heal(n.Name))
	}
	s.awaitView()
}

// cutOffForLong cuts a node's links, and allows its VMs to fail over if they can.
func (s *site) cutOffForLong(n *cluster.Node) {
	s.Logf("    %s is cut off", n.Name)
	if s.letDisposableVMsLeave(n); s.shared {
		s.letGuestsEnd(n)
	}
	s.must(s.lab.Cut(netlab.Closed, n.Name))
}

// cutLink cuts any node off, for a moment or for longer than the grace period.
func (s *site) cutLink() {
	n := pickFrom(s, s.lab.Nodes()...)
	if s.random.IntN(2) == 0 {
		s.cutBriefly(n)
		return
	}
	s.cutOffForLong(n)
	s.healAfter(2*s.longOutage(), n)
}

// cutBriefly cuts a node off for long enough to leave the view, but for much less than the default grace period.
func (s *site) cutBriefly(n *cluster.Node) {
	s.Logf("    %s is cut off for a moment", n.Name)
	s.must(s.lab.Cut(netlab.Closed, n.Name))
	s.healAfter(2*time.Second, n)
}

func (s *site) healAfter(outage time.Duration, n *cluster.Node) {
	time.Sleep(outage)
	s.must(s.lab.Heal(n.Name))
	s.awaitView()
	observeWait()
}

// switchHostsOff cuts the power of any subset of the hosts, while the founders keep running. The hosts boot one after
// the other.
func (s *site) switchHostsOff() {
	var off []*cluster.Node
	order := s.random.Perm(len(s.hosts))[:1+s.random.IntN(len(s.hosts))]
	if len(order) == 1 {
		s.crashHost(false)
		return
	}
	for _, i := range order {
		off = append(off, s.hosts[i])
	}
	s.switchOff(off...)
	time.Sleep(s.longOutage())
	for _, i := range order {
		time.Sleep(pickFrom(s, 0, s.longOutage()))
		s.boot(s.hosts[i])
		s.rollcall("wait", s.names[i], "alive")
	}
	s.awaitView()
}

// stallNetwork drops all frames of all nodes, for a moment or for longer than the grace period.
func (s *site) stallNetwork() {
	s.must(s.lab.Cut(netlab.Closed, s.lab.Names()...))
	time.Sleep(pickFrom(s, time.Second, s.longOutage(), 2*s.longOutage()))
	s.must(s.lab.Heal(s.lab.Names()...))
	s.awaitView()
	observeWait()
}

// startWhileHostIsOff stops all VMs of a host, switches the host off, and starts them.
func (s *site) startWhileHostIsOff() {
	n, name := s.anyHost()
	var own []string
	for vm, m := range s.describe() {
		if m.Host == name {
			s.stop(vm)
			own = append(own, vm)
		}
	}
	if s.settle(); len(own) == 0 {
		return
	}
	s.switchOff(n)
	time.Sleep(s.longOutage())
	for _, vm := range own {
		s.start(vm)
	}
	observeWait()
	s.boot(n)
	s.awaitView()
}

func (s *site) swapAndCrash() {
	s.stopAny()
	s.renameHosts(s.names[1], s.names[0])
	s.settle()
	observeWait() // The table follows the disks meanwhile.
	s.crashHost(true)
}

func (s *site) failOverTwice() {
	s.crashHost(false)
	s.settle()
	s.crashHost(false)
}

func (s *site) reinstallHost() { s.reinstall(func(*cluster.Node) {}) }

// reinstall empties the directories of a host, and calls prepare before that host boots.
func (s *site) reinstall(prepare func(*cluster.Node)) {
	n, name := s.anyHost()
	s.order("expect", "outage", name, "--for", "1h", "--reason", "reinstall")
	s.switchOff(n)
	for marker := range filesByMarker(dataDir(n)) {
		if marker != "" {
			s.fates[marker] = destroyed
		}
	}
	s.empty(dataDir(n))
	s.empty(n.StateDir())
	prepare(n)
	s.boot(n)
	s.awaitView()
	s.order("expect", "clear", "--outage", name)
}

// empty removes the contents of a directory.
func (s *site) empty(dir string) {
	entries, err := os.ReadDir(dir)
	s.must(err)
	for _, e := range entries {
		s.must(os.RemoveAll(filepath.Join(dir, e.Name())))
	}
}

func (s *site) renameAny() {
	s.counter++
	s.renameHosts(pickFrom(s, []string{fmt.Sprint("r", s.counter), s.names[1]}, []string{s.names[1], s.names[0]})...)
}

// renameHosts renames the first two hosts. A host with another name is another node, so it may restart its guests.
func (s *site) renameHosts(names ...string) {
	names = slices.Concat(names, s.names[2:])
	for i, n := range s.hosts {
		if names[i] != s.names[i] {
			s.letGuestsEnd(n)
			s.letDisposableVMsLeave(n)
		}
	}
	s.order("shutdown", "--confirm", s.lab.Options().Lab)
	s.Logf("    %v become %v", s.names, names)
	groups := strings.NewReplacer(`"`+s.names[0]+`"`, `"`+names[0]+`"`, `"`+s.names[1]+`"`, `"`+names[1]+`"`)
	s.renameInHostsFile(names)
	s.names = names
	s.editConfigs(func(n *cluster.Node, text string) string {
		if s.hasHead {
			text = groups.Replace(text)
		} else {
			text = withKey(text, "nodes", s.name+","+strings.Join(names, ","))
		}
		if i := slices.Index(s.hosts, n); i >= 0 {
			text = withKey(text, "node", names[i])
		}
		return withKey(text, "hosts", strings.Join(names, ","))
	})
	s.restartServices()
	if s.expires {
		time.Sleep(3 * siteRetention)
	}
}

// renameInHostsFile makes the hosts' new names resolve, which the manual requires of a site with several groups.
func (s *site) renameInHostsFile(names []string) {
	path := filepath.Join(s.root, "hosts")
	text, err := os.ReadFile(path)
	s.must(err)
	renamed := regexp.MustCompile(`\S+`).ReplaceAllStringFunc(string(text), func(word string) string {
		if i := slices.Index(s.names, word); i >= 0 {
			return names[i]
		}
		return word
	})
	s.must(os.WriteFile(path, []byte(renamed), 0o644))
}
