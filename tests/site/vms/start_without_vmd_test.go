package vms

import (
	"testing"
	"time"
)

// TestVMThatNeverStartedKeepsItsDisk checks V6 for a host that is lost before it has acted on a start.
func TestVMThatNeverStartedKeepsItsDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true})
	home, _ := s.homeAndOther()
	s.do("start", func() {
		s.halt()
		s.outlastReturnTime() // The loss then counts as a failure of this host alone.
		s.must(s.lab.StopVMD(home.Name))
		s.start("db1")
		s.switchOff(home)
		if within(int(3*siteGrace/time.Second), func() bool { return s.running("db1") != "" }) {
			s.Fatalf("db1 was not running, and has left its disk: %+v", s.db1())
		}
		s.boot(home)
	})
}
