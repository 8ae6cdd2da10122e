package vms

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// Each step is a whole procedure, after which all nodes run again.

type step struct {
	name string
	run  func()
}

func (s *site) steps() []step {
	steps := []step{
		{"create", s.createAny}, {"scale", s.scaleAny}, {"delete", s.deleteAny}, {"apply an edited file", s.applyAny},
		{"stop or start", s.toggleAny}, {"stop or start", s.toggleAny}, {"migrate", s.migrateAny},
		{"restart the services", s.restartServices}, {"start on a drained host", s.startOnDrainedHost},
		{"power failure", func() { s.failPower(s.random.IntN(2) == 0) }}, {"crash a host", func() { s.crashHost(true) }},
		{"switch hosts off", s.switchHostsOff}, {"switch hosts off", s.switchHostsOff}, {"stall the network", s.stallNetwork},
		{"start while the host is off", s.startWhileHostIsOff},
		{"reinstall a host", s.reinstallHost}, {"clone a host", s.cloneAny}, {"put an outdated copy back", s.putOutdatedCopyBack},
		{"remove the images", s.removeImages}, {"restore into a full directory", s.restoreIntoFullDirectory},
		{"swap the names and crash", s.swapAndCrash}, {"fail over twice", s.failOverTwice},
		{"rename the hosts", s.renameAny}, {"replace an image", s.replaceImage}, {"fill a directory", s.fillDirectory},
		{"change dir", s.changeDir}, {"enlarge the network", s.enlargeNetwork}, {"recreate a bridge", s.recreateBridge},
		{"return to an older table", s.returnToOlderTable}, {"lose the table", s.loseTable}, {"recreate a lost VM", s.recreateLostVM},
		{"restore a disk", s.restoreDisk}, {"delete a retained disk", s.deleteDisk},
	}
	if s.hasHead {
		steps = append(steps, s.headSteps()...)
	}
	return steps
}

func pickFrom[T any](s *site, from ...T) T { return from[s.random.IntN(len(from))] }

func clusterOf(vm string) string { return strings.TrimRight(vm, "0123456789") }

// anyVM returns the name of a random VM. The site always has one.
func (s *site) anyVM() string { return pickFrom(s, slices.Sorted(maps.Keys(s.vms))...) }

func (s *site) anyHost() (*cluster.Node, string) {
	i := s.random.IntN(len(s.hosts))
	return s.hosts[i], s.names[i]
}

// otherThan returns the index of a random host other than the one with index i.
func (s *site) otherThan(i int) int { return (i + 1 + s.random.IntN(len(s.hosts)-1)) % len(s.hosts) }

// freeName returns a name that no virtual cluster has, or "" if there is none.
func (s *site) freeName() string {
	free := slices.DeleteFunc([]string{"db", "web", "job"}, func(name string) bool { _, exists := s.waits[name]; return exists })
	if len(free) == 0 {
		return ""
	}
	return pickFrom(s, free...)
}

func (s *site) createAny() {
	if name := s.freeName(); name != "" {
		s.create(name, 1+s.random.IntN(2), pickFrom(s, nil, []string{"--wait-for-host", "forever"})...)
	}
}

func (s *site) create(name string, count int, args ...string) {
	s.order(append([]string{"vc", "create", name, "--count", strconv.Itoa(count), "--image", "a.img", "--memory", "32M"}, args...)...)
	s.waits[name] = slices.Contains(args, "forever")
	s.resize(name, count, deleted)
}

// resize makes the expected VMs of a cluster those with the numbers up to count. The data of the others gets the fate
// f.
func (s *site) resize(name string, count int, f fate) {
	for number := 1; number <= 3; number++ {
		switch vmName := name + strconv.Itoa(number); {
		case number <= count && s.vms[vmName] == nil:
			s.vms[vmName] = &expectedVM{}
		case number > count && s.vms[vmName] != nil:
			if marker := s.vms[vmName].marker; marker != "" && s.fates[marker] != destroyed {
				s.fates[marker] = f
			}
			delete(s.vms, vmName)
			s.letGuestEnd(vmName)
		}
	}
}

func (s *site) scaleAny() {
	name, count := clusterOf(s.anyVM()), 1+s.random.IntN(3)
	s.order("vc", "scale", name, strconv.Itoa(count))
	s.resize(name, count, deleted)
}

func (s *site) deleteAny() {
	s.delete(clusterOf(s.anyVM()))
	if len(s.vms) == 0 {
		s.settle()
		s.createAny()
	}
}

func (s *site) delete(name string) {
	s.order("vc", "delete", name)
	s.resize(name, 0, deleted)
	delete(s.waits, name)
}

func (s *site) apply(file string, flags ...string) string {
	path := filepath.Join(s.root, "cluster.toml")
	s.must(os.WriteFile(path, []byte(file), 0o644))
	s.Logf("    %q", file)
	return s.order(append([]string{"vc", "apply", path}, flags...)...)
}

func (s *site) applyCount(name, file string, count int) {
	out := s.apply(fmt.Sprintf("%scount = %d\n", file, count))
	if removes := s.vms[name+strconv.Itoa(count+1)] != nil; removes != strings.Contains(out, "removes "+name) && !s.hasOldNodes {
		s.Errorf("vc apply prints %q", out)
	}
	s.resize(name, count, mayExpire)
}

func (s *site) applyAny() {
	name := clusterOf(s.anyVM())
	file := fmt.Sprintf("name = %q\nimage = %q\nmemory = %q\n", name, pickFrom(s, "a.img", "b.img"), pickFrom(s, "32M", "48M"))
	if s.random.IntN(2) == 0 {
		s.apply(file)
	} else {
		s.applyCount(name, file, 1+s.random.IntN(3))
	}
}

func (s *site) stop(name string) {
	s.order("vc", "stop", name)
	s.vms[name].stopped = true
	s.letGuestEnd(name)
}

func (s *site) start(name string) {
	s.order("vc", "start", name)
	s.vms[name].stopped = false
}

func (s *site) toggleAny() {
	if name := s.anyVM(); s.vms[name].stopped {
		s.start(name)
	} else {
		s.stop(name)
	}
}

func (s *site) startAll() {
	for _, name := range slices.Sorted(maps.Keys(s.vms)) {
		s.start(name)
	}
}

func (s *site) restartVM(name string) {
	s.stop(name)
	s.settle()
	s.start(name)
}

// observeWait gives the cluster the time to do something wrong while a VM must wait.
func observeWait() { time.Sleep(1500 * time.Millisecond) }

func (s *site) migrateAny() {
	if name := s.anyVM(); s.shared && s.realQEMU && !s.vms[name].stopped {
		s.order("vc", "move", name, s.names[s.otherThan(slices.Index(s.names, s.describe()[name].Host))])
		s.letGuestEnd(name) // The guest continues in another process.
	}
}

// stopAny stops a VM, and returns its name and the host of its disk.
func (s *site) stopAny() (name, host string) {
	name = s.anyVM()
	s.stop(name)
	s.settle()
	return name, s.describe()[name].Disk
}

func (s *site) startOnDrainedHost() {
	name, host := s.stopAny()
	if !slices.Contains(s.names, host) {
		return
	}
	if s.shared && s.realQEMU { // The guests continue in other processes.
		s.letGuestsEnd(s.hosts[slices.Index(s.names, host)])
	}
	_, _ = s.run(labtest.Command("rollcall"), "vc", "drain", host) // The command fails if VMs must stay on the host.
	if out, err := s.try("vc", "start", name); err != nil && !s.hasOldNodes {
		s.Fatalf("rollcall vc start %s: %v: %s", name, err, out)
	}
	observeWait()
	s.order("vc", "undrain", host)
	s.start(name)
}

// failPower switches all nodes off and on. If slow is set, one host boots long after the others.
func (s *site) failPower(slow bool) {
	s.switchOff(s.lab.Nodes()...)
	nodes := s.lab.Nodes()
	if late, _ := s.anyHost(); slow {
		s.boot(slices.DeleteFunc(slices.Clone(nodes), func(n *cluster.Node) bool { return n == late })...)
		s.rollcall("wait", s.name, "alive")
		time.Sleep(3*s.lab.Options().FoundWait + siteGrace + 2*time.Second)
		nodes = []*cluster.Node{late}
	}
	s.boot(nodes...)
	s.awaitView()
}

// crashHost keeps a host off for longer than the grace period. If start is set, the administrator meanwhile starts the
// stopped VMs whose disks are elsewhere, or that wait for their host forever.
func (s *site) crashHost(start bool) {
	n, name := s.anyHost()
	for vm, m := range s.describe() {
		s.vms[vm].mayLose = m.Host == name && !s.shared && !s.waits[clusterOf(vm)]
	}
	s.switchOff(n)
	time.Sleep(siteGrace + time.Second)
	for _, vm := range slices.Sorted(maps.Keys(s.vms)) {
		path, waits := s.pathOf(s.vms[vm].marker), s.waits[clusterOf(vm)] && !s.hasOldNodes
		if isElsewhere := path != "" && !strings.HasPrefix(path, dataDir(n)); start && s.vms[vm].stopped && (isElsewhere || waits) {
			s.start(vm)
		}
	}
	time.Sleep(time.Second)
	s.boot(n)
	s.awaitView()
}

// switchHostsOff cuts the power of any subset of the hosts, while the founders keep running. The hosts boot one after
// the other. If they are several, no VM may lose its data.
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
	for _, i := range order {
		time.Sleep(siteGrace + 2*time.Second)
		s.boot(s.hosts[i])
		s.rollcall("wait", s.names[i], "alive")
	}
	s.awaitView()
}

// stallNetwork drops all frames of all nodes, for a moment or for longer than the grace period.
func (s *site) stallNetwork() {
	s.must(s.lab.Cut(netlab.Closed, s.lab.Names()...))
	time.Sleep(pickFrom(s, time.Second, siteGrace+2*time.Second, 15*time.Second))
	s.must(s.lab.Heal(s.lab.Names()...))
	s.awaitView()
	observeWait()
}

// startWhileHostIsOff stops all VMs of a host, switches the host off, and starts them. None may lose its data.
func (s *site) startWhileHostIsOff() {
	n, name := s.anyHost()
	var own []string
	for vm, m := range s.describe() {
		if m.Host == name && !s.hasOldNodes {
			s.stop(vm)
			own = append(own, vm)
		}
	}
	if s.settle(); len(own) == 0 {
		return
	}
	s.switchOff(n)
	time.Sleep(siteGrace + 2*time.Second)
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

// replaceImage replaces both images, starts a VM, which must wait, and puts the images back.
func (s *site) replaceImage() {
	name, _ := s.stopAny()
	write := func(firstVersion int) {
		for i, image := range []string{"/a.img", "/b.img"} {
			s.must(os.WriteFile(s.images+"/new", markerImage(firstVersion+i), 0o644))
			s.must(os.Rename(s.images+"/new", s.images+image))
		}
	}
	write(2)
	s.start(name)
	s.poll(name+" waits for its image", func() string {
		m := s.describe()[name]
		if m.State == publish.MachineRuns {
			s.Fatalf("DISK CORRUPTED: %s runs with another image", name)
		}
		if strings.Contains(m.Why, "has changed") || s.fates[s.vms[name].marker] == destroyed {
			return ""
		}
		return fmt.Sprintf("%+v", m)
	})
	write(0)
}

// fillDirectory starts a VM while the file system of its host's dir is full.
func (s *site) fillDirectory() {
	name, host := s.stopAny()
	if i := slices.Index(s.names, host); i >= 0 {
		filler := s.fill(s.hosts[i])
		s.start(name)
		time.Sleep(*fullFor)
		s.must(os.Remove(filler))
	}
}

// fill fills the file system of a host's dir, and returns the file that does so.
func (s *site) fill(n *cluster.Node) string {
	filler := filepath.Join(dataDir(n), "filler")
	if err := os.WriteFile(filler, make([]byte, 49<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		s.Fatalf("fill the file system: %v", err)
	}
	return filler
}

// changeDir gives the hosts a new dir, and then starts a VM where it can.
func (s *site) changeDir() {
	s.counter++
	s.setDirs(fmt.Sprint("vmd", s.counter))
	s.restartServices()
	s.restartVM(s.anyVM())
}

func (s *site) enlargeNetwork() {
	s.set("addresses", "10.64.0.0/10")
	s.restartServices()
}

func (s *site) recreateBridge() {
	n, name := s.anyHost()
	on := &host{T: s.T, Network: s.Network, name: n.Name, dir: n.Dir}
	on.mustRun("sh", "-c", "ip link del machines && ip link add machines type bridge && ip link set eth1 master machines && ip link set machines up")
	s.poll("the VMs are connected", func() string {
		ports := on.mustRun("ip", "-o", "link", "show", "master", "machines")
		for _, m := range s.describe() {
			if m.Host == name && !strings.Contains(ports, fmt.Sprintf(" vm%d:", m.ID)) {
				return ports
			}
		}
		return ""
	})
}

// replaceState replaces the state of all nodes, which must be off, with the given copies, and boots them. The cluster
// thereby forgets the named virtual clusters.
func (s *site) replaceState(copies string, forgotten ...string) {
	for _, n := range s.lab.Nodes() {
		s.empty(n.StateDir())
		if copies != "" {
			s.must(copyFiles(filepath.Join(copies, n.Name), n.StateDir()))
		}
	}
	s.boot(s.lab.Nodes()...)
	s.awaitView()
	s.continueWithout(forgotten...)
}

// recreateLostVM loses the table together with the descriptions of one virtual cluster, and creates that cluster again.
// The audit demands that its VMs wait for a command, wherever the old disks are.
func (s *site) recreateLostVM() {
	name := clusterOf(s.anyVM())
	if s.hasOldNodes {
		return
	}
	s.switchOff(s.lab.Nodes()...)
	for _, n := range s.hosts {
		s.shell("rm -f %s/*/%s[0-9].*/description", dataDir(n), name)
	}
	s.resize(name, 0, mustExist)
	delete(s.waits, name)
	s.replaceState("", slices.Sorted(maps.Keys(s.waits))...)
	s.settle()
	if s.vms[name+"1"] == nil { // The administrator may have used the name already.
		s.create(name, 1+s.random.IntN(3))
	}
}

// continueWithout recovers the virtual clusters that the cluster has forgotten. The administrator first tries to
// create one of them again, and may create another VM, which must not get in their way.
func (s *site) continueWithout(forgotten ...string) {
	if s.hasOldNodes {
		s.recreate(forgotten)
		return
	}
	s.poll("the hosts report the forgotten VMs", func() string {
		s.auditGuests()
		for name := range s.describe() { // A running voter may have supplied a newer table.
			forgotten = slices.DeleteFunc(forgotten, func(c string) bool { return c == clusterOf(name) })
		}
		d := s.retained()
		for name := range s.vms {
			if slices.Contains(forgotten, clusterOf(name)) && !slices.Contains(d.Forgotten, name) {
				return fmt.Sprintf("%s is missing in %+v", name, d)
			}
		}
		if len(d.Silent) > 0 {
			return fmt.Sprint(d.Silent, " do not answer")
		}
		return ""
	})
	if len(forgotten) > 0 {
		s.expectRefusal("rollcall vc recover", "vc", "create", forgotten[0], "--image", "a.img", "--memory", "32M")
	}
	if name := s.freeName(); name != "" && s.random.IntN(2) == 0 {
		s.create(name, 1)
	}
	s.poll("all hosts answer rollcall vc recover", func() string {
		out, err := s.try("vc", "recover")
		if err == nil {
			return ""
		}
		if !strings.Contains(out, "did not answer") && !strings.Contains(out, "repeat") {
			s.Fatalf("rollcall vc recover: %v: %s", err, out)
		}
		return out
	})
}

// recreate expects that the forgotten virtual clusters have ended, and that their disks remain. An administrator then
// tests the cluster with a VM.
func (s *site) recreate(forgotten []string) {
	for _, name := range forgotten {
		s.resize(name, 0, mustExist)
		delete(s.waits, name)
	}
	name := s.freeName()
	s.create(name, 1)
	if s.settle(); s.random.IntN(2) == 0 && len(s.vms) > 1 {
		s.delete(name)
	}
}

func (s *site) returnToOlderTable() {
	name, copies := s.freeName(), s.TempDir()
	if name == "" {
		return
	}
	for _, n := range s.lab.Nodes() {
		s.must(copyFiles(n.StateDir(), filepath.Join(copies, n.Name)))
	}
	s.create(name, 1)
	if s.settle(); s.random.IntN(2) == 0 {
		s.crashHost(false)
		s.settle()
	}
	s.switchOff(s.lab.Nodes()...)
	s.replaceState(copies, name)
}

func (s *site) loseTable() {
	s.switchOff(s.lab.Nodes()...)
	s.replaceState("", slices.Sorted(maps.Keys(s.waits))...)
}

// anyRetained returns a retained disk that does not expire within this step, or nil if there is none.
func (s *site) anyRetained() (*publish.RetainedDisk, string) {
	isListed := map[string]bool{}
	disks := slices.DeleteFunc(s.retained().Disks, func(d publish.RetainedDisk) bool {
		f, known := s.fates[markerIn(d.Path)]
		isRepeated := isListed[d.Name] // A cloned host has the same retained disks, and a name selects the first.
		isListed[d.Name] = true
		return !known || isRepeated || s.expires && f != mustExist
	})
	if len(disks) == 0 {
		return nil, ""
	}
	d := pickFrom(s, disks...)
	return &d, markerIn(d.Path)
}

func (s *site) restoreDisk() {
	if d, marker := s.anyRetained(); d != nil {
		s.restore(d, marker, false)
	}
}

// restore gives a disk to a VM, and returns the name of that VM, or "" if no VM can get the disk.
func (s *site) restore(d *publish.RetainedDisk, marker string, mayFail bool) string {
	name, args := d.Machine, []string{"vc", "disks", "restore", d.Name}
	if s.vms[name] != s.owners[marker] || s.vms[name] == nil {
		if name = s.anyVM(); s.hasOldNodes {
			return ""
		}
		args = append(args, "--to", name)
	}
	s.letGuestEnd(name)
	if !mayFail {
		s.order(args...)
	} else if _, err := s.try(args...); err != nil {
		return name
	}
	vm := s.vms[name]
	s.letExpire(vm.marker)
	vm.marker, vm.stopped, s.fates[marker], s.owners[marker] = marker, false, mustExist, vm
	return name
}

func (s *site) deleteDisk() {
	if d, marker := s.anyRetained(); d != nil {
		s.order("vc", "disks", "delete", d.Name)
		s.fates[marker] = deleted
	}
}

// copyFiles copies the files in a directory of state. It skips temporary files.
func copyFiles(from, to string) error {
	entries, err := os.ReadDir(from)
	err = errors.Join(err, os.MkdirAll(to, 0o750))
	for _, e := range entries {
		if e.Type().IsRegular() && !strings.HasPrefix(e.Name(), ".") {
			data, readErr := os.ReadFile(filepath.Join(from, e.Name()))
			err = errors.Join(err, readErr, os.WriteFile(filepath.Join(to, e.Name()), data, 0o600))
		}
	}
	return err
}
