package control

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/awaiting"
)

// listeningFounder is the only founder of a cluster, on a transport with multicast.
type listeningFounder struct {
	*Host
	now       Time
	overheard uint64
	registers [Places]Register
}

func newListeningFounder() *listeningFounder {
	f := &listeningFounder{now: Time(time.Hour), Host: NewHost(HostConfig{Config: Config{
		Cluster: "tofu", Self: Peer{Name: "a", RPC: "a:7746"}, Founders: []string{"a"}, Inventory: [][]string{{"a"}},
		Interval: 100 * time.Millisecond, Rounds: 5, FoundWait: time.Second,
	}})}
	f.registers[0].Incarnation = 1
	return f
}

// bootstrapsWithin runs the founder until it bootstraps, or for the given time. If beats is set, the founder overhears
// a heartbeat once per interval. It receives the given input in every step.
func (f *listeningFounder) bootstrapsWithin(d time.Duration, beats bool, in HostInput) bool {
	in.Registers, in.Tallies = &f.registers, new([Levels]*Tally)
	for step, end := 1, f.now.Add(d); f.now.Before(end); step, f.now = step+1, f.now.Add(OverhearEvery) {
		if beats && step%2 == 0 {
			f.overheard++
		}
		f.Overhear(f.now, f.overheard)
		if slices.ContainsFunc(f.Step(f.now, in).Events, func(e Event) bool { return e.Kind == EventFounded }) {
			return true
		}
	}
	return false
}

func TestFounderWaitsForDuplicateToStop(t *testing.T) {
	f := newListeningFounder()
	if f.bootstrapsWithin(time.Minute, true, HostInput{}) {
		t.Fatal("the founder bootstraps next to a duplicate")
	}
	if s := f.Status(f.now, &f.registers).Group; s.AwaitingCode != awaiting.DuplicateCluster {
		t.Errorf("the founder awaits %q, with the code %q", s.Awaiting, s.AwaitingCode)
	}
	if !f.bootstrapsWithin(3*time.Second, false, HostInput{}) {
		t.Error("the founder still waits after the duplicate has stopped")
	}
}

func TestFounderBootstrapsWithoutDuplicate(t *testing.T) {
	member := &Message{Kind: MessageJoin, Cluster: "tofu", From: Peer{Name: "b", RPC: "b:7746", Incarnation: 2}, Instance: 1, Holds: true}
	for name, c := range map[string]struct {
		beats bool
		in    HostInput
	}{
		"the network is quiet":                 {false, HostInput{}},
		"the frames are from its own cluster":  {true, HostInput{Message: member}},
		"the operator abandons the other side": {true, HostInput{Order: OrderAbandon, Abandon: 1}},
	} {
		if !newListeningFounder().bootstrapsWithin(3*time.Second, c.beats, c.in) {
			t.Errorf("%s, but the founder does not bootstrap", name)
		}
	}
}
