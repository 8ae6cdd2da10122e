package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestSlowDiskDelaysNoView gives one founder a disk that takes a minute for each write. That founder must install the
// view with a new member as soon as the others do.
func TestSlowDiskDelaysNoView(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Disk = 5, 3, 3, time.Millisecond
	s := startGroupWith(t, o)
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	slow, joiner := s.except(s.leader())[0], s.hosts[4]
	s.afterStep = func(h *host, _ *control.HostInput, _ *control.HostOutput) {
		if s.Disk = time.Millisecond; h == slow {
			s.Disk = time.Minute
		}
	}
	joiner.powerOff()
	s.agree(s.except(joiner), time.Second)
	joiner.powerOn()
	if !s.within(5*time.Second, func() bool { return s.agreed(s.hosts) }) {
		t.Errorf("%s waits for its disk before it installs the view\n%s", slow.name, s.Describe())
	}
	if slow.daemon.writing == nil {
		t.Errorf("the disk of %s is idle, so the test shows nothing", slow.name)
	}
}
