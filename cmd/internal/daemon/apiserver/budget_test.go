package apiserver

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/view/publish"
)

// fakeCPU returns a budget, and a function that uses CPU time.
func fakeCPU() (*budget, func(time.Duration)) {
	var used atomic.Int64
	b := newBudget()
	b.cpuTime = func() time.Duration { return time.Duration(used.Load()) }
	return b, func(d time.Duration) { used.Add(int64(d)) }
}

// Forty expensive requests that arrive together get the burst, and then a tenth of a CPU.
func TestUserGetsOnlyAShareOfTheCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, work := fakeCPU()
		var served atomic.Int32
		for range 40 {
			go func() {
				if m := (&meter{budget: b}); m.start(t.Context()) {
					work(20 * time.Millisecond)
					served.Add(1)
					m.stop()
				}
			}()
		}
		for _, want := range []int32{6, 11, 16} {
			synctest.Wait()
			if got := served.Load(); got != want {
				t.Errorf("%d requests were served, want %d", got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

// A request that waits for another node delays the next one only briefly, and idle connections cost nothing.
func TestWaitingIsNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, work := fakeCPU()
		first, second, began := &meter{budget: b}, &meter{budget: b}, time.Now()
		first.start(context.Background())
		second.start(context.Background())
		first.stop()
		second.stop()
		work(time.Hour)
		if took := time.Since(began); took != turnLength || !b.isFull() {
			t.Errorf("the second request waited for %v, and the budget is full: %v", took, b.isFull())
		}
	})
}

// A user cannot get a new budget by connecting again. Root and the daemon's own user have none.
func TestBudgetOutlivesConnections(t *testing.T) {
	l, user := limitAPIConns(nil), uint32(os.Geteuid()+1)
	spent := l.meterFor(user).budget
	spent.paidAt = time.Now().Add(time.Hour)
	if l.meterFor(user+1).budget == spent || l.meterFor(user).budget != spent || len(l.budgets) != 1 {
		t.Errorf("the budgets are %v", l.budgets)
	}
	if l.meterFor(0) != nil || l.meterFor(user-1) != nil || l.meterFor(unixsock.Anonymous.UID) != nil {
		t.Error("root, the daemon's user or a network client has a budget")
	}
}

// surveyRoutes returns two routes of a part, each of which contacts the given number of daemons.
func surveyRoutes(daemons int) (routes []Route) {
	for _, path := range []string{"/v1/virtual", "/v1/virtual-disks"} {
		routes = append(routes, Route{
			Method: http.MethodGet, Path: path, DaemonsAsked: func(Source) int { return daemons }, Handler: func(http.ResponseWriter, *Request) {},
		})
	}
	return routes
}

// A user's requests that contact every daemon cost the cluster a tenth of one CPU, whatever its size.
func TestSurveysAreChargedForEachNode(t *testing.T) {
	for _, path := range []string{"/v1/verify", "/v1/virtual"} {
		for nodes, want := range map[int]int{8: 1460, 200: 68, 6000: 12} {
			synctest.Test(t, func(t *testing.T) {
				b, _ := fakeCPU()
				source := &fakeSource{doc: publish.Document{Members: make([]publish.Member, nodes)}}
				s := &Server{Source: source, Routes: surveyRoutes(nodes), Group: "7"}
				isServed := func(path string, gid uint32) bool {
					ctx := context.WithValue(WithPeer(t.Context(), unixsock.Peer{UID: 1000, GID: gid}), meterKey{}, &meter{budget: b})
					w := httptest.NewRecorder()
					s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
					return w.Code != http.StatusServiceUnavailable
				}
				served := 0
				for began := time.Now(); time.Since(began) < 58*time.Second && served < 2*want+2; {
					if isServed(path, 1000) {
						served++
					} else {
						time.Sleep(time.Second)
					}
				}
				if served < want-1 || served > want+1 {
					t.Errorf("%s with %d nodes: %d requests were served in a minute, want about %d", path, nodes, served, want)
				}
				if began := time.Now(); b.isFull() || !isServed("/v1/view", 1000) || !isServed(path, 7) || time.Since(began) > 0 {
					t.Errorf("%s with %d nodes: the debt can be forgotten, or delays a local request or an operator", path, nodes)
				}
			})
		}
	}
}

// slowRefresher needs a second to refresh its state.
type slowRefresher struct{ Source }

func (slowRefresher) Refresh(context.Context) { time.Sleep(time.Second) }

// Requests that have waited for the source together do not all start to work together.
func TestBudgetAppliesAfterRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, work := fakeCPU()
		var served atomic.Int32
		for range 40 {
			go func() {
				if m := (&meter{budget: b}); m.start(t.Context()) && refreshSource(context.WithValue(t.Context(), meterKey{}, m), slowRefresher{}) {
					work(20 * time.Millisecond)
					served.Add(1)
					m.stop()
				}
			}()
		}
		time.Sleep(1100 * time.Millisecond)
		if got := served.Load(); got != 6 {
			t.Errorf("%d requests were served, want 6", got)
		}
	})
}

// The server parses malformed requests too, although they reach no handler.
func TestUserPaysForEveryByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := fakeCPU()
		client, server := net.Pipe()
		go func() {
			defer client.Close()
			for range 1000 {
				_, _ = client.Write(make([]byte, headerMax))
			}
		}()
		began := time.Now()
		_, _ = io.Copy(io.Discard, &peerConn{Conn: server, meter: &meter{budget: b}})
		if took := time.Since(began); took < 8*time.Second {
			t.Errorf("the user sent 1,000 headers of the largest size in %v, want at least 8 s", took)
		}
	})
}

// A user can poll the VMs every second, even with no budget left for verify.
func TestSurveysAreChargedOnlyForAskedDaemons(t *testing.T) {
	for _, nodes := range []int{2000, 10_000} {
		synctest.Test(t, func(t *testing.T) {
			b, _ := fakeCPU()
			s := &Server{Source: &fakeSource{doc: publish.Document{Members: make([]publish.Member, nodes)}}, Routes: surveyRoutes(60), Group: "7"}
			isServed := func(path string) bool {
				ctx := context.WithValue(WithPeer(t.Context(), unixsock.Peer{UID: 1000, GID: 1000}), meterKey{}, &meter{budget: b})
				w := httptest.NewRecorder()
				s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
				return w.Code != http.StatusServiceUnavailable
			}
			for i := range surveyBurst + 1 {
				if got := isServed("/v1/verify"); got != (i < surveyBurst) {
					t.Fatalf("%d nodes: verify number %d is served: %v", nodes, i, got)
				}
			}
			for second := range 120 {
				if began := time.Now(); !isServed("/v1/virtual") || !isServed("/v1/virtual-disks") || time.Since(began) > 0 {
					t.Fatalf("%d nodes: a request was refused or delayed after %d s", nodes, second)
				}
				time.Sleep(time.Second)
			}
		})
	}
}
