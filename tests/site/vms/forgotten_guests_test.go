package vms

import (
	"os"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// These tests check that a second mishap costs no guest and no disk while an administrator deals with the first.

// outlastReturnTime waits until a host would claim a shared disk that an unexpected host has locked.
func (s *site) outlastReturnTime() { time.Sleep(3*s.lab.Options().FoundWait + 10*time.Second) }

func TestForgottenGuestOutlastsRebootOfHead(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, shared: true})
	s.must(s.lab.Snapshot(s.lab.Heads()...))
	s.do("failover", func() { s.failOver() })
	s.keepGuests(func() {
		s.workOnHead(cluster.RollBack)
		s.require("db1 is forgotten", func() bool { return len(s.retained().Forgotten) > 0 })
		s.outlastReturnTime()
		s.workOnHead(cluster.Crash)
		s.continueWithout()
	})
}

func TestNewVMDoesNotStopForgottenNamesake(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, shared: true})
	home, other := s.homeAndOther()
	s.keepGuests(func() {
		cutOff := func() { s.must(s.lab.Cut(netlab.Closed, home.Name)) }
		s.must(s.lab.WorkOnHead(s.Context(), cluster.Reinstall, s.name, cutOff))
		s.rollcall("wait", other.Name, "alive")
		s.apply("name = \"db\"\ncount = 1\nimage = \"a.img\"\nmemory = \"32M\"\n")
		s.outlastReturnTime()
		s.auditGuests()
		s.must(s.lab.Heal(home.Name))
		s.awaitView()
		s.order("vc", "delete", "db")
		s.continueWithout("db")
	})
}

func TestWaitingVMKeepsDiskWhileItsHostReboots(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true})
	home, _ := s.homeAndOther()
	path := s.pathOf(s.running("db1"))
	s.do("reboot", func() {
		s.halt()
		s.must(os.Rename(path, path+".away"))
		s.start("db1")
		s.require("db1 misses its disk", func() bool { return strings.Contains(s.db1().Why, "is missing") })
		s.switchOff(home)
		if within(int(3*siteGrace/time.Second), func() bool { return s.running("db1") != "" }) {
			s.Fatalf("db1 was not running, and has left its disk: %+v", s.db1())
		}
		if m := s.db1(); m.WaitsFor != publish.WaitHost {
			s.Errorf("db1 does not say why it waits: %+v", m)
		}
		s.must(os.Rename(path+".away", path))
		s.boot(home)
	})
}

func TestRecoveredVMNamesItsRetainedSharedDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, shared: true})
	home, other := s.homeAndOther()
	data := s.running("db1")
	s.do("recovery", func() {
		s.must(s.lab.WorkOnHead(s.Context(), cluster.Reinstall, s.name, func() { s.switchOff(home) }))
		s.rollcall("wait", other.Name, "alive")
		s.order("vc", "create", "web", "--image", "a.img", "--memory", "32M") // web1 gets the ID of db1.
		s.require("the disk of db1 has made way", func() bool { return strings.Contains(s.pathOf(data), "/retained/") })
		s.order("vc", "delete", "web")
		s.boot(home)
		s.awaitView()
		s.continueWithout("db")
		disk := s.retainedName(data)
		s.require("db1 names its disk", func() bool { return strings.Contains(s.db1().Why, "restore "+disk) })
		s.order("vc", "disks", "restore", disk)
	})
}

func TestForgottenGuestOutlastsRestartOfVMDWithoutLease(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, shared: true})
	s.must(s.lab.Snapshot(s.lab.Heads()...))
	s.do("failover", func() { s.failOver() })
	home, _ := s.homeAndOther()
	s.workOnHead(cluster.RollBack)
	s.require("db1 is forgotten", func() bool { return len(s.retained().Forgotten) > 0 })
	s.outlastReturnTime()
	s.must(s.lab.Kill(s.lab.Heads()...))
	hasEnded := func() bool { return s.running("db1") == "" }
	if within(3, hasEnded) {
		t.Fatal("the guest has ended with its host's lease")
	}
	s.restartVMD(home)
	if within(5, hasEnded) {
		t.Fatal("the restarted rollcall-vmd has stopped the guest")
	}
}
