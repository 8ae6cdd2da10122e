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
	"rollcall/view/publish"
)

// expecting is a daemon's knowledge, and the nodes that it says are expected to be down now.
func expecting(t *testing.T, dir string) (e *Nodes, down *[]string) {
	t.Helper()
	down = new([]string)
	e = &Nodes{dir: dir, log: zerolog.Nop(), changed: func(names, _ []string) { *down = slices.Sorted(slices.Values(names)) }}
	e.Load()
	return e, down
}

// TestNewestWordCounts: in whatever order daemons hear what was said, they end up with the same. A word that is over
// holds off those before it, also from a daemon that missed it, and all of that outlives a restart.
func TestNewestWordCounts(t *testing.T) {
	began := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
	say := func(after time.Duration, nodes string, long, forget time.Duration) *rpc.Expected {
		at := began.Add(after)
		return &rpc.Expected{Heard: at, Said: []rpc.Said{{Nodes: nodes, Expected: publish.Expected{At: at, Until: at.Add(long)}, Forget: at.Add(forget)}}}
	}
	words := []*rpc.Expected{
		say(1*time.Millisecond, "cn[1-4]", time.Hour, time.Hour),
		say(2*time.Millisecond, "cn2", 0, time.Hour), // no longer
		say(3*time.Millisecond, "cn[4-5]", 2*time.Hour, 2*time.Hour),
	}
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}, {2, 0, 1, 0}} {
		dir := t.TempDir()
		e, down := expecting(t, dir)
		for _, i := range order {
			if err := e.Take(words[i]); err != nil {
				t.Fatal(err)
			}
		}
		next, later := expecting(t, dir)
		for who, got := range map[string][]string{"it": *down, "the next daemon": *later} {
			if strings.Join(got, " ") != "cn1 cn3 cn4 cn5" {
				t.Errorf("in the order %v %s expects %v to be down", order, who, got)
			}
		}
		if !next.Heard().Equal(began.Add(3 * time.Millisecond)) {
			t.Errorf("the next daemon heard last at %v", next.Heard())
		}
		if until := next.Words().Down.Node("cn4", began).Until; !until.Equal(began.Add(2*time.Hour + 3*time.Millisecond)) {
			t.Errorf("cn4 until %v", until)
		}
	}
	e, down := expecting(t, t.TempDir())
	if err := e.Take(say(-2*time.Hour, "cn1", time.Hour, time.Hour)); err != nil || len(*down) != 0 || len(e.All().Said) != 0 {
		t.Errorf("%v: what is over is remembered: %v", err, e.All())
	}
	if err := e.Take(say(0, "cn[1-", time.Hour, time.Hour)); err == nil {
		t.Error("took a broken list")
	}
}

// TestComparesWhatOthersHeard: a daemon that calls one that heard more asks that one, and tells one that heard less.
func TestComparesWhatOthersHeard(t *testing.T) {
	e, down := expecting(t, t.TempDir())
	at := time.Now().Truncate(time.Millisecond)
	asked, toldTo := make(chan string, 2), make(chan string, 2)
	e.Tell = func(_ context.Context, daemon string, of rpc.Scope, all *rpc.Expected) (*publish.VerifyDocument, error) {
		if of == rpc.OfNode && len(all.Said) == 1 {
			toldTo <- daemon
		}
		return nil, errors.New("it went away")
	}
	e.Ask = func(_ context.Context, daemon string) (*rpc.Expected, error) {
		asked <- daemon
		return &rpc.Expected{Heard: at, Said: []rpc.Said{{Nodes: "cn002", Expected: publish.Expected{At: at, Until: at.Add(time.Hour)}, Forget: at.Add(time.Hour)}}}, nil
	}
	told := make(chan struct{})
	e.changed = func(names, _ []string) { *down = names; close(told) }
	e.Compare("cn002:1", time.UnixMilli(0))
	e.Compare("cn003:1", at)
	<-told
	for e.comparing.Load() {
		runtime.Gosched()
	}
	e.Compare("cn002:1", at)
	e.Compare("cn004:1", time.UnixMilli(0))
	if got := <-toldTo; got != "cn004:1" {
		t.Errorf("told %s", got)
	}
	if got := <-asked; got != "cn003:1" || len(asked) != 0 || !slices.Equal(*down, []string{"cn002"}) {
		t.Errorf("asked %s and %d more, expects %v", got, len(asked), *down)
	}
}

// An announced outage neither replaces nor ends the announcement that a node is down, and it survives a restart.
func TestOutagesAreIndependentOfNodesDown(t *testing.T) {
	dir, at := t.TempDir(), time.Now().Truncate(time.Millisecond)
	announce := func(nodes string, after, long time.Duration) []rpc.Said {
		at := at.Add(after)
		return []rpc.Said{{Nodes: nodes, Expected: publish.Expected{At: at, Until: at.Add(long)}, Forget: at.Add(2 * time.Hour)}}
	}
	e, _ := expecting(t, dir)
	for _, all := range []*rpc.Expected{
		{Said: announce("cn2", -3*time.Second, 2*time.Hour)},
		{Outages: announce("cn[1-3]", -2*time.Second, time.Hour)},
		{Outages: announce("cn[2-3]", -time.Second, 0)},
	} {
		if err := e.Take(all); err != nil {
			t.Fatal(err)
		}
	}
	var down, outages []string
	restarted := &Nodes{dir: dir, log: zerolog.Nop(), changed: func(d, o []string) { down, outages = d, o }}
	restarted.Load()
	if !slices.Equal(down, []string{"cn2"}) || !slices.Equal(outages, []string{"cn1"}) {
		t.Errorf("down: %v, want cn2; outages: %v, want cn1", down, outages)
	}
	if got, want := restarted.Words().Until, at.Add(time.Hour-2*time.Second); !got.Equal(want) {
		t.Errorf("the next announcement ends at %v, want %v", got, want)
	}
}
