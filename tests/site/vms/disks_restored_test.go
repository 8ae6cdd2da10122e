package vms

import (
	"testing"

	"rollcall/tests/lab/labtest"
)

// TestVMWaitsWithDiskThatOldReleaseRestored stops the VM before its host is upgraded, so the cluster never learns that
// the VM has run with the restored disk (V5).
func TestVMWaitsWithDiskThatOldReleaseRestored(t *testing.T) {
	needPrevious(t)
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	home, _ := s.homeAndOther()
	s.install(*previous, home)
	s.failOver()
	_, _ = s.try("vc", "disks", "restore", s.retainedName(data))
	s.require("db1 has its data", func() bool { return s.running("db1") == data })
	s.halt()
	s.install(labtest.Dir(), home)
	s.retainFor("3s")
	if within(10, func() bool { return s.pathOf(data) == "" }) {
		s.show()
		t.Fatal("the disk with which db1 ran last has expired")
	}
	s.order("vc", "start", "db1")
	s.moveAfter("is older than")
	s.require("db1 has its data again", func() bool { return s.running("db1") == data })
	s.show()
}
