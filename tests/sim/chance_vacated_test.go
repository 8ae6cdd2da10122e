package sim

import (
	"strings"
	"testing"
	"time"
)

// TestChanceExcusesNoMemberWithoutRegister lets a member lose its register, and delays its request to rejoin for more
// than k rounds. The member sends no replies, so chance has lost none, and the checker must report the removal.
func TestChanceExcusesNoMemberWithoutRegister(t *testing.T) {
	s := startPartOfGroup(t, 4)
	s.leader().link = barelyLossy
	h := s.hosts[3]
	h.powerOff()
	h.powerOn()
	h.dropMessages = true
	s.Run(5 * time.Second)
	if v := s.takeViolation(); v == nil || v.Guarantee != "G11" || !strings.Contains(v.What, h.name) {
		t.Errorf("the removal of %s gave %v, want a violation of G11", h.name, v)
	}
}
