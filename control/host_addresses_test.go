package control

import (
	"testing"
	"time"
)

func TestSeatBacksOffWhileRostersLackAddresses(t *testing.T) {
	h := &places{now: Time(time.Hour), in: &HostInput{Registers: new([Places]Register)}}
	d := &doors{}
	v := &visits{doors: map[uint16]*doors{3: d}}
	var waits []time.Duration
	for range 10 {
		v.doorsArrived(h, &Message{Group: 3, Roster: rosterOf("a")})
		waits = append(waits, d.askAt.Since(h.now))
	}
	if waits[0] != paceAfter(1) || waits[1] != 2*waits[0] || waits[9] != leaderlessFor {
		t.Errorf("the seat waited %v between requests", waits)
	}
}
