package maintenance

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/rpc"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// newTestStore returns a store that is loaded from dir, and the list of nodes that it currently expects to be down.
func newTestStore(t *testing.T, dir string) (e *Store, down *[]string) {
	t.Helper()
	down = new([]string)
	e = newStore(dir, zerolog.Nop(), func(names, _ []string) { *down = slices.Sorted(slices.Values(names)) })
	e.Load()
	return e, down
}

// stop writes the queued announcements, as a daemon does before it exits.
func stop(s *Store) {
	s.Writer.Close()
	s.Writer.Run()
}

// Daemons reach the same state in whatever order they receive announcements. An announcement that has ended still
// overrides older ones that arrive late. The state survives a restart.
func TestNewestAnnouncementWins(t *testing.T) {
	began := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
	say := func(after time.Duration, nodes string, long, forget time.Duration) *rpc.Announcements {
		at := began.Add(after)
		return &rpc.Announcements{LastAnnounced: at, Down: []rpc.Announcement{{
			Nodes: nodes, Expected: publish.Expected{At: at, Until: at.Add(long)}, Forget: at.Add(forget),
		}}}
	}
	announcements := []*rpc.Announcements{
		say(1*time.Millisecond, "cn[1-4]", time.Hour, time.Hour),
		say(2*time.Millisecond, "cn2", 0, time.Hour), // This cancels the announcement for cn2.
		say(3*time.Millisecond, "cn[4-5]", 2*time.Hour, 2*time.Hour),
	}
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}, {2, 0, 1, 0}} {
		dir := t.TempDir()
		e, down := newTestStore(t, dir)
		for _, i := range order {
			if err := e.Merge(announcements[i]); err != nil {
				t.Fatal(err)
			}
		}
		stop(e)
		next, later := newTestStore(t, dir)
		for daemon, got := range map[string][]string{"the running daemon": *down, "the next daemon": *later} {
			if strings.Join(got, " ") != "cn1 cn3 cn4 cn5" {
				t.Errorf("in the order %v %s expects %v to be down", order, daemon, got)
			}
		}
		if !next.LastAnnounced().Equal(began.Add(3 * time.Millisecond)) {
			t.Errorf("after a restart, the newest announcement is from %v", next.LastAnnounced())
		}
		if until := next.Snapshot().Down.Node("cn4", began).Until; !until.Equal(began.Add(2*time.Hour + 3*time.Millisecond)) {
			t.Errorf("cn4 until %v", until)
		}
	}
	e, down := newTestStore(t, t.TempDir())
	if err := e.Merge(say(-26*time.Hour, "cn1", time.Hour, time.Hour)); err != nil || len(*down) != 0 {
		t.Errorf("error %v; an expired announcement applies: %v", err, *down)
	}
	if err := e.Merge(&rpc.Announcements{LastAnnounced: began}); err != nil || len(e.All().Down) != 0 {
		t.Errorf("error %v; an expired announcement was kept after the next one: %v", err, e.All())
	}
	if err := e.Merge(say(0, "cn[1-", time.Hour, time.Hour)); err == nil {
		t.Error("an invalid hostlist was accepted")
	}
}

func TestClockThatWasAheadLosesNoAnnouncement(t *testing.T) {
	at := time.Now().Truncate(time.Millisecond)
	for name, c := range map[string]struct {
		skew time.Duration
		last time.Time // the time of the last announcement while the clock is wrong
	}{
		"two hours":                        {2 * time.Hour, at},
		"two years":                        {2 * 365 * 24 * time.Hour, at},
		"local time, with an announcement": {14 * time.Hour, at.Add(14 * time.Hour)},
	} {
		t.Run(name, func(t *testing.T) {
			dir, reports := t.TempDir(), make(chan []string, 1)
			e := newStore(dir, zerolog.Nop(), func(down, _ []string) { reports <- down })
			expect := func(when string, nodes int) {
				select {
				case down := <-reports:
					if len(down) != nodes {
						t.Fatalf("%s, the store expects %v to be down, want %d nodes", when, down, nodes)
					}
				case <-time.After(time.Minute):
					t.Fatalf("%s, the store reported nothing", when)
				}
			}
			end := at.Add(time.Hour)
			one := []rpc.Announcement{{Nodes: "cn1", Expected: publish.Expected{At: at, Until: end}, Forget: end}}
			must.Do(t, e.Merge(&rpc.Announcements{LastAnnounced: at, Down: one, Outages: one, Findings: one}))
			expect("at first", 1)
			e.skew = c.skew
			must.Do(t, e.Merge(&rpc.Announcements{LastAnnounced: c.last}))
			expect("while the clock is ahead", 0)
			must.Do(t, e.save())
			e.skew = 0
			e.Tick()
			expect("after the correction", 1)
			next, _ := newTestStore(t, dir)
			if all := next.All(); len(all.Down) != 1 || len(all.Outages) != 1 || len(all.Findings) != 1 {
				t.Errorf("after a restart, the store holds %+v", all)
			}
		})
	}
}

// A daemon fetches announcements from a peer with newer ones, and pushes them to a peer with older ones.
func TestSyncFetchesOrPushes(t *testing.T) {
	e, down := newTestStore(t, t.TempDir())
	at := time.Now().Truncate(time.Millisecond)
	asked, pushedTo := make(chan string, 2), make(chan string, 2)
	e.Push = func(_ context.Context, daemon string, of rpc.Scope, all *rpc.Announcements) (*publish.VerifyDocument, error) {
		if of == rpc.ScopeNode && len(all.Down) == 1 {
			pushedTo <- daemon
		}
		return nil, errors.New("unreachable")
	}
	e.Fetch = func(_ context.Context, daemon string) (*rpc.Announcements, error) {
		asked <- daemon
		return &rpc.Announcements{LastAnnounced: at, Down: []rpc.Announcement{{
			Nodes: "cn002", Expected: publish.Expected{At: at, Until: at.Add(time.Hour)}, Forget: at.Add(time.Hour),
		}}}, nil
	}
	merged := make(chan struct{})
	e.changed = func(names, _ []string) { *down = names; close(merged) }
	e.Sync("cn002:1", time.UnixMilli(0))
	e.Sync("cn003:1", at)
	<-merged
	for e.syncing.Load() {
		runtime.Gosched()
	}
	e.Sync("cn002:1", at)
	e.Sync("cn004:1", time.UnixMilli(0))
	if got := <-pushedTo; got != "cn004:1" {
		t.Errorf("pushed to %s", got)
	}
	if got := <-asked; got != "cn003:1" || len(asked) != 0 || !slices.Equal(*down, []string{"cn002"}) {
		t.Errorf("fetched from %s and %d more peers, and expects %v to be down", got, len(asked), *down)
	}
}

// An announced outage neither replaces nor ends the announcement that a node is down, and it survives a restart.
func TestOutagesAreIndependentOfNodesDown(t *testing.T) {
	dir, at := t.TempDir(), time.Now().Truncate(time.Millisecond)
	announce := func(nodes string, after, long time.Duration) []rpc.Announcement {
		at := at.Add(after)
		return []rpc.Announcement{{Nodes: nodes, Expected: publish.Expected{At: at, Until: at.Add(long)}, Forget: at.Add(2 * time.Hour)}}
	}
	e, _ := newTestStore(t, dir)
	for _, all := range []*rpc.Announcements{
		{Down: announce("cn2", -3*time.Second, 2*time.Hour)},
		{Outages: announce("cn[1-3]", -2*time.Second, time.Hour)},
		{Outages: announce("cn[2-3]", -time.Second, 0)},
	} {
		if err := e.Merge(all); err != nil {
			t.Fatal(err)
		}
	}
	var down, outages []string
	stop(e)
	restarted := newStore(dir, zerolog.Nop(), func(d, o []string) { down, outages = d, o })
	restarted.Load()
	if !slices.Equal(down, []string{"cn2"}) || !slices.Equal(outages, []string{"cn1"}) {
		t.Errorf("down: %v, want cn2; outages: %v, want cn1", down, outages)
	}
	if got, want := restarted.Snapshot().Until, at.Add(time.Hour-2*time.Second); !got.Equal(want) {
		t.Errorf("the next announcement ends at %v, want %v", got, want)
	}
}
