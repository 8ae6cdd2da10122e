package vms

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// These steps make the cluster forget VMs.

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
	s.switchOff(s.lab.Nodes()...)
	for _, n := range s.hosts {
		s.shell("rm -f %s/*/%s[0-9].*/description", dataDir(n), name)
	}
	s.resize(name, 0, mustExist)
	delete(s.disposable, name)
	s.replaceState("", slices.Sorted(maps.Keys(s.disposable))...)
	s.settle()
	if s.vms[name+"1"] == nil { // The administrator may have used the name already.
		s.create(name, 1+s.random.IntN(3))
	}
}

// continueWithout recovers the virtual clusters that the cluster has forgotten. The administrator first tries to
// create one of them again, and may create another VM, which must not get in their way.
func (s *site) continueWithout(forgotten ...string) {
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
	s.replaceState("", slices.Sorted(maps.Keys(s.disposable))...)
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
