package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/view/publish"
)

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
	a := &app{App: &command.App{Socket: clitest.Start(t).Socket}}
	for age, want := range map[time.Duration]string{time.Second: "normal", time.Hour: "check TCP"} {
		lines := a.explainUnknownFindings(t.Context(), &publish.StatusDocument{FindingsUnknown: true, Valid: true, Started: time.Now().Add(-age)})
		if len(lines) != 1 || !strings.Contains(lines[0][1], want) {
			t.Errorf("%v after the start: got %q, want %q", age, lines, want)
		}
	}
}
