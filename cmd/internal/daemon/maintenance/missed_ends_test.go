package maintenance

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/tests/must"
)

// member is the running store of a node whose leader has the address cn002:1.
type member struct {
	*Store
	mu    sync.Mutex
	asked []string // asked lists the address of each fetch.
}

// startMember starts a store whose fetches call answer. It must run in a synctest bubble.
func startMember(t *testing.T, answer func(context.Context) (*rpc.Announcements, error)) *member {
	m := &member{}
	m.Store, _ = newTestStore(t, t.TempDir())
	m.changed = func(_, _ []string) {}
	m.survey = &survey.Survey{State: snapshottest.TwoGroups()}
	m.survey.Config.Founders = nil
	m.Fetch = func(ctx context.Context, daemon string) (*rpc.Announcements, error) {
		m.mu.Lock()
		m.asked = append(m.asked, daemon)
		m.mu.Unlock()
		return answer(ctx)
	}
	go m.Run(t.Context())
	return m
}

// expect lets an hour pass, and then compares the fetches so far and the announced nodes.
func (m *member) expect(t *testing.T, asked []string, announced ...string) {
	t.Helper()
	time.Sleep(time.Hour)
	m.mu.Lock()
	defer m.mu.Unlock()
	if diff := cmp.Diff(asked, m.asked); diff != "" {
		t.Errorf("the fetches differ (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(append([]string{}, announced...), m.Snapshot().Down.active(time.Now())); diff != "" {
		t.Errorf("the announced nodes differ (-want +got):\n%s", diff)
	}
}

// witnessOfReturn returns a store that has seen the end of an announcement about cn1.
func witnessOfReturn(t *testing.T, at time.Time) *Store {
	witness, _ := newTestStore(t, t.TempDir())
	must.Do(t, witness.Merge(untilBack("cn1", at)))
	witness.endReturned(viewWithBoots(8), at)
	return witness
}

// The leader is overloaded for a minute. Its members must neither give up nor turn to the contacts.
func TestRejoinedNodeFetchesEndsUntilItsLeaderAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		m := startMember(t, func(ctx context.Context) (*rpc.Announcements, error) {
			if time.Since(start) < time.Minute {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return witness.Answer(), nil
		})
		must.Do(t, m.Merge(untilBack("cn1", start)))
		m.CheckReturns()
		m.expect(t, []string{"cn002:1", "cn002:1", "cn002:1", "cn002:1"})
	})
}

// A whole group returns, and its leader needs two seconds to reach a daemon that has seen the end.
func TestMemberFetchesAgainIfItsLeaderWasAwayToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		leader := startMember(t, func(context.Context) (*rpc.Announcements, error) {
			time.Sleep(2 * time.Second)
			return witness.Answer(), nil
		})
		m := startMember(t, func(context.Context) (*rpc.Announcements, error) { return leader.Answer(), nil })
		for _, node := range []*member{leader, m} {
			must.Do(t, node.Merge(untilBack("cn1", start)))
			node.CheckReturns()
		}
		m.expect(t, []string{"cn002:1", "cn002:1"})
	})
}

// An announcement reaches all nodes at once, so it must not make them fetch.
func TestAnnouncementAfterTheJoinCausesNoFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startMember(t, func(context.Context) (*rpc.Announcements, error) { return nil, errors.New("unreachable") })
		m.CheckReturns()
		must.Do(t, m.Merge(untilBack("cn1", time.Now())))
		m.CheckReturns()
		m.expect(t, nil, "cn1")
	})
}

// The only head node was restored from a backup that lacks an end. No daemon is upstream of it, and the other group
// rejoins ten seconds after its start.
func TestOnlyHeadFetchesEndsFromTheGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		head := startMember(t, func(context.Context) (*rpc.Announcements, error) {
			if time.Since(start) < 10*time.Second {
				return &rpc.Announcements{}, nil
			}
			return witness.Answer(), nil
		})
		snapshottest.MakeVoter(head.survey.State)
		head.survey.Config.Contacts = nil
		head.survey.Host().Status.Group.Leader = head.survey.Config.Node
		must.Do(t, head.Merge(untilBack("cn1", start)))
		head.CheckReturns()
		head.expect(t, []string{"dn001:1", "dn001:1", "dn001:1"})
	})
}

// A group that is cut off keeps its own quorum, so its members return with the same incarnations.
func TestNodeFetchesEndsWhenItsViewIsValidAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		m := startMember(t, func(context.Context) (*rpc.Announcements, error) { return witness.Answer(), nil })
		m.noteRejoin()
		must.Do(t, m.Merge(untilBack("cn1", start)))
		connected := m.survey.Host()
		cutOff := *connected
		cutOff.Register.LeaseUntil = 0
		for _, host := range []*snapshot.Host{&cutOff, connected} {
			m.survey.SetHost(host)
			m.noteRejoin()
		}
		m.expect(t, []string{"cn002:1"})
	})
}

// The view of a member can become valid a moment before that of its leader, which has not started its own fetch then.
func TestMemberFetchesAgainIfItsLeaderReturnsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		leader := startMember(t, func(context.Context) (*rpc.Announcements, error) { return witness.Answer(), nil })
		m := startMember(t, func(context.Context) (*rpc.Announcements, error) { return leader.Answer(), nil })
		must.Do(t, leader.Merge(untilBack("cn1", start)))
		must.Do(t, m.Merge(untilBack("cn1", start)))
		m.CheckReturns()
		time.Sleep(time.Second)
		leader.CheckReturns()
		m.expect(t, []string{"cn002:1", "cn002:1"})
	})
}

// The kernel keeps the view valid while a daemon is stopped. A node may return and crash meanwhile, so that the daemon
// never sees it in a view.
func TestDaemonFetchesEndsAfterItWasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		m := startMember(t, func(context.Context) (*rpc.Announcements, error) { return witness.Answer(), nil })
		m.survey.Config.AgentGrace = 10 * time.Second
		m.noteRejoin()
		must.Do(t, m.Merge(untilBack("cn1", start)))
		for range 60 {
			time.Sleep(5 * time.Second) // An idle loop sleeps for half of that grace.
			m.noteRejoin()
		}
		m.expect(t, nil, "cn1") // The daemon is stopped for this hour.
		m.noteRejoin()
		m.expect(t, []string{"cn002:1"})
	})
}

// The leaders of 40 among 160 groups do not answer, and only the last group has seen the end.
func TestSilentGroupsDoNotDelayTheFetchFromOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		witness := witnessOfReturn(t, start)
		head, _ := newTestStore(t, t.TempDir())
		head.changed = func(_, _ []string) {}
		must.Do(t, head.Merge(untilBack("cn1", start)))
		leaders := slices.Repeat([]string{"silent", "unaware", "unaware", "unaware"}, 40)
		leaders[len(leaders)-1] = "witness"
		var pending atomic.Int32
		head.Fetch = func(ctx context.Context, daemon string) (*rpc.Announcements, error) {
			defer pending.Add(-1)
			if n := pending.Add(1); n > fetchesMax {
				t.Errorf("%d fetches are pending, want at most %d", n, fetchesMax)
			}
			switch daemon {
			case "silent":
				<-ctx.Done()
				return nil, ctx.Err()
			case "witness":
				return witness.Answer(), nil
			}
			return &rpc.Announcements{}, nil
		}
		head.fetchFromEach(t.Context(), leaders)
		if took, announced := time.Since(start), head.Snapshot().Down.active(time.Now()); took > 3*time.Second || len(announced) > 0 {
			t.Errorf("after %v, the announced nodes are %v; want none after at most 3s", took, announced)
		}
	})
}
