package vms

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// Each step is a whole procedure, after which all nodes run again.

type step struct {
	name string
	run  func()
}

// steps lists the procedures. A procedure that occurs several times is chosen more often.
func (s *site) steps() []step {
	routine := []step{
		{"create", s.createAny}, {"scale", s.scaleAny}, {"delete", s.deleteAny}, {"apply an edited file", s.applyAny},
		{"stop or start", s.toggleAny}, {"move", s.moveAny}, {"service a node", s.serviceAny}, {"service a node", s.serviceAny},
		{"replace the images", s.replaceImages}, {"give a host up", s.giveHostUp}, {"restore a disk", s.restoreDisk},
		{"switch hosts off", s.switchHostsOff},
	}
	rare := []step{
		{"restart the services", s.restartServices}, {"start on a drained host", s.startOnDrainedHost},
		{"power failure", func() { s.failPower(s.random.IntN(2) == 0) }}, {"crash a host", func() { s.crashHost(true) }},
		{"stall the network", s.stallNetwork}, {"cut a link", s.cutLink}, {"start while the host is off", s.startWhileHostIsOff},
		{"reinstall a host", s.reinstallHost}, {"clone a host", s.cloneAny}, {"put an outdated copy back", s.putOutdatedCopyBack},
		{"remove the images", s.removeImages}, {"restore into a full directory", s.restoreIntoFullDirectory},
		{"swap the names and crash", s.swapAndCrash}, {"fail over twice", s.failOverTwice},
		{"rename the hosts", s.renameAny}, {"fill a directory", s.fillDirectory},
		{"change dir", s.changeDir}, {"enlarge the network", s.enlargeNetwork}, {"recreate a bridge", s.recreateBridge},
		{"return to an older table", s.returnToOlderTable}, {"lose the table", s.loseTable}, {"recreate a lost VM", s.recreateLostVM},
		{"delete a retained disk", s.deleteDisk},
	}
	return slices.Concat(routine, routine, rare, s.headSteps())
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
	free := slices.DeleteFunc([]string{"db", "web", "job"}, func(name string) bool { _, exists := s.disposable[name]; return exists })
	if len(free) == 0 {
		return ""
	}
	return pickFrom(s, free...)
}

// asDisposable holds the flags that let a VM leave its local disk after the grace period.
var asDisposable = []string{"--wait-for-host", "1s"}

func (s *site) createAny() {
	if name := s.freeName(); name != "" {
		s.create(name, 1+s.random.IntN(2), pickFrom(s, nil, nil, nil, asDisposable, []string{"--wait-for-host", "forever"})...)
	}
}

func (s *site) create(name string, count int, args ...string) {
	s.order(append([]string{"vc", "create", name, "--count", strconv.Itoa(count), "--image", "a.img", "--memory", "32M"}, args...)...)
	s.disposable[name] = slices.Contains(args, "--wait-for-host") && !slices.Contains(args, "forever")
	s.resize(name, count, mayExpire)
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
	s.resize(name, count, mayExpire)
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
	s.resize(name, 0, mayExpire)
	delete(s.disposable, name)
}

func (s *site) apply(file string, flags ...string) string {
	path := filepath.Join(s.root, "cluster.toml")
	s.must(os.WriteFile(path, []byte(file), 0o644))
	s.Logf("    %q", file)
	return s.order(append([]string{"vc", "apply", path}, flags...)...)
}

func (s *site) applyCount(name, file string, count int) {
	out := s.apply(fmt.Sprintf("%scount = %d\n", file, count))
	if removes := s.vms[name+strconv.Itoa(count+1)] != nil; removes != strings.Contains(out, "removes "+name) {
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

// moveAny moves a VM, with or without a destination. Only a VM with a shared disk can move.
func (s *site) moveAny() {
	name := s.anyVM()
	args := []string{"vc", "move", name}
	if s.random.IntN(2) == 0 {
		args = append(args, s.names[s.otherThan(max(0, slices.Index(s.names, s.describe()[name].Host)))])
	}
	if s.shared && !s.vms[name].stopped {
		s.letGuestEnd(name) // The guest continues in another process.
		s.migrate(args...)
		return
	}
	_, _ = s.try(args...) // The audit notices any effect.
	observeWait()
}

// migrate repeats a command that migrates VMs until it succeeds, because a host that has just booted takes no VMs.
func (s *site) migrate(args ...string) {
	s.Helper()
	const exitRestarted = 5
	s.poll("the guests have moved", func() string {
		out, err := s.try(args...)
		if err == nil {
			return ""
		}
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitRestarted {
			s.Fatalf("GUEST RESTARTED: %s", out)
		}
		time.Sleep(time.Second)
		return out
	})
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
	if s.shared { // The guests continue in other processes.
		s.letGuestsEnd(s.hosts[slices.Index(s.names, host)])
	}
	_, _ = s.run(labtest.Command("rollcall"), "vc", "drain", host) // The command fails if VMs must stay on the host.
	if out, err := s.try("vc", "start", name); err != nil {
		s.Fatalf("rollcall vc start %s: %v: %s", name, err, out)
	}
	observeWait()
	s.order("vc", "undrain", host)
	s.start(name)
}

// onlyIf returns problem if cond holds, and otherwise "".
func onlyIf(cond bool, problem string) string {
	if cond {
		return problem
	}
	return ""
}

// writeImages gives both images new contents, in place or by a rename.
func (s *site) writeImages(inPlace bool) {
	for _, name := range []string{"/a.img", "/b.img"} {
		s.counter++
		image := markerImage(1 + s.counter)
		if inPlace {
			s.must(os.WriteFile(s.images+name, image, 0o644))
			continue
		}
		s.must(os.WriteFile(s.images+"/new", image, 0o644))
		s.must(os.Rename(s.images+"/new", s.images+name))
	}
}

// replaceImages installs new builds of both images under their old names, and restarts a VM.
func (s *site) replaceImages() {
	s.writeImages(s.random.IntN(2) == 0)
	s.restartVM(s.anyVM())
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

// restore gives a disk to a VM, and returns the name of that VM.
func (s *site) restore(d *publish.RetainedDisk, marker string, mayFail bool) string {
	name, args := d.Machine, []string{"vc", "disks", "restore", d.Name}
	if s.vms[name] != s.owners[marker] || s.vms[name] == nil {
		name = s.anyVM()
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
