package rules

import "testing"

// TestHeartbeatWakesDaemonOnlyOnChange checks that the daemon is woken for every change of status, so that it need not
// poll, and never for an unchanged status.
func TestHeartbeatWakesDaemonOnlyOnChange(t *testing.T) {
	const interval = 1_000_000
	first := NewBallot(1, 1, 0)
	r := member()
	r.Level, r.UpperUntil, r.Epoch = 0, MaxTime, 7
	round, now := uint64(0), Time(interval)
	heartbeat := func(ballot Ballot, change func(*Ask)) Wake {
		round, now = round+1, now+interval
		f := request(KindHeartbeat, ballot, round)
		f.Ask.Heard1, f.Ask.Epoch, f.Ask.UpperUS = Of(1), 7, 5000
		change(&f.Ask)
		return r.Receive(now, f).Wake
	}
	same := func(*Ask) {}
	later := func(a *Ask) { a.Epoch = 8 }
	stale := func(a *Ask) { a.Epoch, a.Stale = 8, Of(2) }
	ended := func(a *Ask) { a.Epoch, a.Stale, a.UpperUS = 8, Of(2), 0 }
	for i, c := range []struct {
		name   string
		ballot Ballot
		change func(*Ask)
		want   Wake
	}{
		{"first heartbeat", first, same, 0},
		{"first upper lease", first, same, 0},
		{"no change", first, same, 0},
		{"a later epoch", first, later, WakeNews},
		{"the same epoch", first, later, 0},
		{"a member becomes stale", first, stale, WakeNews},
		{"the member is still stale", first, stale, 0},
		{"the upper lease expires", first, ended, WakeNews},
		{"the upper lease is still expired", first, ended, 0},
		{"the upper lease is renewed", first, stale, WakeNews},
		{"the stale member recovers", first, later, WakeNews},
		{"a later ballot of the same leader", NewBallot(1, 2, 0), later, 0},
		{"another leader", NewBallot(1, 3, 2), later, WakeNews},
		{"the same leader", NewBallot(1, 3, 2), later, 0},
	} {
		if got := heartbeat(c.ballot, c.change); got != c.want {
			t.Errorf("%d, %s: wake %b, want %b: %+v", i, c.name, got, c.want, r.heartbeatStatus())
		}
	}
}
