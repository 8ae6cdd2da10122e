package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/view/publish"
)

// TestUnreachedIsTruncated checks that a waiting node lists only the first few unreached daemons, each once.
func TestUnreachedIsTruncated(t *testing.T) {
	since := time.Date(2026, 11, 22, 10, 20, 0, 0, time.UTC)
	calls := []publish.Call{
		{Node: "cn004", Address: "10.0.0.4:7746", Why: "no route to host", Since: since},
		{Address: "10.0.0.5:7746", Why: "i/o timeout", Since: since},
		{Node: "cn004", Address: "cn004:7746", Why: "no route to host", Since: since},
	}
	want := [][2]string{{"unreached", "cn004 since 10:20:00: no route to host"}, {"unreached", "10.0.0.5:7746 since 10:20:00: i/o timeout"}}
	if got := describeUnreached(calls); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		calls = append(calls, publish.Call{Node: name})
	}
	many := describeUnreached(calls)
	if len(many) != unreachedShown+1 || many[unreachedShown][1] != "and 4 more" {
		t.Errorf("with eight peers: %q", many)
	}
}

// TestDoctorReportsUnreachedPeers checks that doctor lists unreachable peers only while the daemon is waiting.
func TestDoctorReportsUnreachedPeers(t *testing.T) {
	s := &publish.StatusDocument{Unreached: []publish.Call{{Node: "cn004", Why: "no such host"}}}
	if found := checkUnreached(s); found != nil {
		t.Errorf("while not waiting: %+v", found)
	}
	s.Awaiting = "founders"
	found := checkUnreached(s)
	if len(found) != 1 || found[0].Verdict != verdictNote ||
		!strings.Contains(found[0].What, "cn004 since") || !strings.HasSuffix(found[0].What, "no such host") {
		t.Errorf("while waiting for founders: %+v", found)
	}
}

func TestRoleCoversBothLevels(t *testing.T) {
	slot, seat := publish.Place{Level: 1, Role: "follower"}, publish.Place{Level: 1, Seat: true, Role: "leader"}
	for want, s := range map[string]publish.StatusDocument{
		"leader":                                 {Role: "leader"},
		"follower":                               {Role: "follower", Places: []publish.Place{{Seat: true, Role: "follower"}}},
		"leader of its group":                    {Role: "leader", Places: []publish.Place{slot}},
		"leader of the cluster":                  {Role: "follower", Places: []publish.Place{seat}},
		"leader of the cluster and of its group": {Role: "leader", Places: []publish.Place{slot, seat}},
	} {
		if got := describeRole(&s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestStatusExplainsEpochLeaderAndSeat(t *testing.T) {
	s := &publish.StatusDocument{
		Role: "follower", Leader: "head2", Instance: 1, Epoch: 1_000_000_000_003, Valid: true, LeaseMS: 400,
		Places: []publish.Place{{Level: 1, Seat: true, Slot: 248, Role: "follower"}},
	}
	want := [][2]string{
		{"role", "follower"},
		{"view", "instance 1, epoch 1000000000003, valid for 400 ms (epochs jump to the next trillion at each recovery)"},
		{"leader", "head2 (of this node's group)"},
		{"seat", "held, so this node votes on the cluster's view"},
	}
	got := slices.DeleteFunc(describeMembership(s), func(line [2]string) bool { return line[1] == "" })
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestUnknownFindingsAreNormalAtFirst(t *testing.T) {
	a := &app{socket: start(t).socket}
	for age, want := range map[time.Duration]string{time.Second: "normal", time.Hour: "check TCP"} {
		lines := a.explainUnknownFindings(t.Context(), &publish.StatusDocument{FindingsUnknown: true, Valid: true, Started: time.Now().Add(-age)})
		if len(lines) != 1 || !strings.Contains(lines[0][1], want) {
			t.Errorf("%v after the start: got %q, want %q", age, lines, want)
		}
	}
}

// The installation guide runs doctor right after the first start.
func TestDoctorDoesNotBlameTCPAfterStart(t *testing.T) {
	for age, want := range map[time.Duration]string{time.Second: "normal", time.Hour: "check TCP"} {
		found := checkDegraded(&publish.StatusDocument{FindingsUnknown: true, Valid: true, Started: time.Now().Add(-age)})
		if len(found) != 1 || !strings.Contains(found[0].What, want) {
			t.Errorf("%v after the start: got %+v, want %q", age, found, want)
		}
	}
}
