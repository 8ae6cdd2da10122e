package api

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/control/protocol"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// serverOf returns the server for the routes of membership and of all parts.
func serverOf(s *Source) *apiserver.Server {
	return &apiserver.Server{Source: s, Routes: s.API, Group: "7"}
}

// routesOf returns the routes of serverOf by path.
func routesOf(s *Source) map[string]apiserver.Route {
	routes := map[string]apiserver.Route{}
	for r := range serverOf(s).AllRoutes() {
		routes[r.Path] = r
	}
	return routes
}

// The server would never reach the second of two routes with the same path.
func TestRoutesHaveDistinctPaths(t *testing.T) {
	s, _, _ := newSource()
	if all, distinct := len(slices.Collect(serverOf(s).AllRoutes())), len(routesOf(s)); all != distinct {
		t.Errorf("%d routes have only %d paths", all, distinct)
	}
}

// TestManualHasRoutes: the manual has every path of the API with its method's table and parameters, and no other.
func TestManualHasRoutes(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/api.md")
	must.Do(t, err)
	s, _, _ := newSource()
	routes := routesOf(s)
	reported, method := map[string]bool{}, ""
	for line := range strings.Lines(string(text)) {
		if head, ok := strings.CutPrefix(line, "| "); ok && (strings.HasPrefix(head, "GET ") || strings.HasPrefix(head, "POST ")) {
			method, _, _ = strings.Cut(head, " ")
		}
		if !strings.HasPrefix(line, "| `/v1/") {
			continue
		}
		for _, path := range regexp.MustCompile("`(/v1/[a-z-]+)`").FindAllStringSubmatch(line, -1) {
			reported[path[1]] = true
			r, ok := routes[path[1]]
			if !ok || r.Method != method {
				t.Errorf("the manual says %s %s, which the API does not know", method, path[1])
				continue
			}
			for _, p := range r.Params {
				if !regexp.MustCompile("`" + p + "[`=]").MatchString(line) {
					t.Errorf("the manual does not say that %s takes the parameter %s", path[1], p)
				}
			}
		}
	}
	for path := range routes {
		if !reported[path] {
			t.Errorf("the manual does not have %s", path)
		}
	}
}

// TestPublicPathsAreExactlyTheReviewedOnes keeps a route from being exposed to the network, or withdrawn, by accident.
func TestPublicPathsAreExactlyTheReviewedOnes(t *testing.T) {
	want := strings.Fields("/v1/diff /v1/events /v1/findings /v1/group /v1/node /v1/stats /v1/status /v1/tree /v1/version /v1/view /v1/watch")
	s, _, _ := newSource()
	if diff := cmp.Diff(want, serverOf(s).PublicPaths()); diff != "" {
		t.Errorf("public paths (-want +got):\n%s", diff)
	}
}

// A new route must either be listed here as one that only reads, or refuse an ordinary user.
func TestOrdinaryUserCanUseOnlyRoutesThatRead(t *testing.T) {
	s, _, _ := newSource()
	s.Config.Virtual.Consoles = "8"
	s.Daemon.(*fakeDaemon).onOrder = func(in protocol.HostInput) error {
		if in.Command != 0 {
			t.Errorf("the command %v has reached the event loop", in.Command)
		}
		return nil
	}
	server := serverOf(s)
	reading := append(server.PublicPaths(), "/v1/verify", "/v1/expected", "/v1/virtual", "/v1/virtual-disks")
	for path, route := range routesOf(s) {
		if slices.Contains(reading, path) {
			if route.Method != http.MethodGet {
				t.Errorf("%s has the method %s", path, route.Method)
			}
			continue
		}
		w, ctx := httptest.NewRecorder(), apiserver.WithPeer(t.Context(), unixsock.Peer{UID: 1000, GID: 1000, Groups: []uint32{6}})
		server.ServeHTTP(w, httptest.NewRequestWithContext(ctx, route.Method, path, strings.NewReader("")))
		if w.Code != http.StatusForbidden {
			t.Errorf("%s: status %d: %s", path, w.Code, w.Body)
		}
	}
}

// The permission to send commands grants no access to consoles. A user with access learns that the VM is unknown.
func TestConsolePermissionIsSeparate(t *testing.T) {
	peers := map[string]unixsock.Peer{
		"root":      {},
		"operator":  {UID: 1000, GID: 1000, Groups: []uint32{7}},
		"member":    {UID: 1000, GID: 1000, Groups: []uint32{8}},
		"anonymous": unixsock.Anonymous,
	}
	for group, want := range map[string][]string{"": {"root"}, "8": {"member", "root"}} {
		s, _, _ := newSource()
		s.Config.Virtual.Consoles = group
		var permitted []string
		for _, name := range slices.Sorted(maps.Keys(peers)) {
			w, ctx := httptest.NewRecorder(), apiserver.WithPeer(t.Context(), peers[name])
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/virtual-console?machine=mpi1", nil)
			publish.AskForConsole(r)
			serverOf(s).ServeHTTP(w, r)
			if w.Code == http.StatusConflict && strings.Contains(w.Body.String(), "console of mpi1: ") {
				permitted = append(permitted, name)
			} else if w.Code != http.StatusForbidden {
				t.Errorf("%s gets status %d: %s", name, w.Code, w.Body)
			}
		}
		if diff := cmp.Diff(want, permitted); diff != "" {
			t.Errorf("with the console group %q (-want +got):\n%s", group, diff)
		}
	}
}
