package vmd

import (
	"context"
	"errors"
	"strings"
	"testing"

	"rollcall/view/publish"
)

// fullMachine is one that stands still for lack of room, until it is told to go on.
type fullMachine struct {
	*fakeMachine
	full   bool
	refuse error
	follow func(bool)
}

func (m *fullMachine) FollowPauses(f func(bool)) { m.follow = f; f(true) }
func (m *fullMachine) Full(context.Context) bool { return m.full }
func (m *fullMachine) Continue(context.Context) error {
	if m.refuse == nil {
		m.follow(false)
	}
	return m.refuse
}

// TestMakeGoOn: a machine that stood still without room goes on when there is some; one that somebody paused does not.
func TestMakeGoOn(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeMachine{}}
	h := standing(t, dir, d)
	for _, c := range []struct {
		name  string
		now   fullMachine
		state publish.MachineState
		why   string
	}{
		{"full", fullMachine{full: true}, publish.MachineRuns, ""},
		{"paused by somebody", fullMachine{}, publish.MachinePaused, ""},
		{"refusing", fullMachine{full: true, refuse: errors.New("no lock")}, publish.MachinePaused, "does not go on: no lock"},
	} {
		m := &machine{folder: dir, now: &c.now, report: publish.MachineReport{State: publish.MachineRuns}}
		h.standIn(m)
		h.makeGoOn(t.Context(), m)
		if r := m.told(); r.State != c.state || !strings.HasSuffix(r.Why, c.why) || (r.Why == "") != (c.why == "") {
			t.Errorf("%s: %+v", c.name, r)
		}
	}
}
