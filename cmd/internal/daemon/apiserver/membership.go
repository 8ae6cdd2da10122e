package apiserver

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// askParam names the parameter with which a request makes the daemon ask the groups. See publish.Client.Inquiring.
const askParam = "ask"

// membershipRoutes lists the routes that every daemon has. The parts add theirs through Server.Routes.
var membershipRoutes = []Route{
	{Method: http.MethodGet, Path: "/v1/view", Public: true, Params: []string{askParam}, Handler: serveView},
	{Method: http.MethodGet, Path: "/v1/group", Public: true, Params: []string{"group", askParam}, Handler: serveGroup},
	{Method: http.MethodGet, Path: "/v1/tree", Public: true, Params: []string{askParam}, Handler: serveTree},
	{Method: http.MethodGet, Path: "/v1/diff", Public: true, Params: []string{"from", "to"}, Handler: serveDiff},
	{Method: http.MethodGet, Path: "/v1/verify", DaemonsAsked: Source.ViewSize, Handler: serveVerify},
	{Method: http.MethodGet, Path: "/v1/status", Public: true, Handler: serveStatus},
	{Method: http.MethodGet, Path: "/v1/node", Public: true, Params: []string{"name", askParam}, Handler: serveNode},
	{Method: http.MethodGet, Path: "/v1/stats", Public: true, Handler: serveStats},
	{Method: http.MethodGet, Path: "/v1/version", Public: true, Handler: serveVersion},
	{Method: http.MethodGet, Path: "/v1/watch", Public: true, Params: []string{"changes", askParam}, Handler: serveWatch},
	{Method: http.MethodGet, Path: "/v1/events", Public: true, Params: []string{"since", "follow"}, Handler: serveEvents},
	{Method: http.MethodGet, Path: "/v1/expected", Handler: serveExpected},
	{Method: http.MethodPost, Path: "/v1/expect", HasBody: true, Handler: serveExpect},
	commandRoute(publish.Leave, "until_start"),
	commandRoute(publish.Join),
	commandRoute(publish.Shutdown, "force"),
	commandRoute(publish.ReloadKeys),
	commandRoute(publish.Recover),
	commandRoute(publish.Readmit, "node"),
	commandRoute(publish.Found, "abandon", "force"),
}

func serveGroup(w http.ResponseWriter, r *Request) {
	which := r.Query.Get("group")
	if len(which) > view.NameMax {
		WriteError(w, http.StatusBadRequest, "group: invalid group=%.80q: give a group name or number", which)
		return
	}
	d, err := r.source.Group(r.Context(), which)
	if err != nil {
		WriteError(w, http.StatusNotFound, "group: %v", err)
		return
	}
	WriteJSON(w, http.StatusOK, d)
}

func serveTree(w http.ResponseWriter, r *Request) {
	WriteJSON(w, http.StatusOK, r.source.Tree(r.Context()))
}

func serveStatus(w http.ResponseWriter, r *Request) {
	WriteJSON(w, http.StatusOK, r.source.Status(r.Context()))
}

func serveDiff(w http.ResponseWriter, r *Request) {
	var epochs [2]uint64
	for i, name := range []string{"from", "to"} {
		n, err := strconv.ParseUint(r.Query.Get(name), 10, 64)
		if err != nil || n == 0 {
			WriteError(w, http.StatusBadRequest, "diff: invalid %s=%.80q: give an epoch, which is at least 1", name, r.Query.Get(name))
			return
		}
		epochs[i] = n
	}
	d, err := r.source.Diff(epochs[0], epochs[1])
	if err != nil {
		WriteError(w, http.StatusNotFound, "diff: %v", err)
		return
	}
	WriteJSON(w, http.StatusOK, d)
}

func serveVerify(w http.ResponseWriter, r *Request) {
	ctx, cancel := context.WithTimeout(r.Context(), CommandTimeout)
	defer cancel()
	d, err := r.source.Verify(ctx)
	if err != nil {
		WriteError(w, http.StatusConflict, "verify: %v", err)
		return
	}
	WriteJSON(w, http.StatusOK, d)
}

func serveNode(w http.ResponseWriter, r *Request) {
	name := r.Query.Get("name")
	d, ok := r.source.Node(r.Context(), name)
	if !ok {
		WriteError(w, http.StatusNotFound, "node: unknown node %.80q; `rollcall view` lists the known nodes", name)
		return
	}
	WriteJSON(w, http.StatusOK, d)
}

func serveEvents(w http.ResponseWriter, r *Request) {
	since := uint64(0)
	if v := r.Query.Get("since"); v != "" {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			WriteError(w, http.StatusBadRequest, "events: invalid since=%.80q: give the number of the last event received", v)
			return
		}
		since = n
	}
	switch v := r.Query.Get("follow"); v {
	case "1":
		followEvents(w, r, since)
	case "", "0":
		r.source.Explain(r.Context(), since)
		list := r.source.Events(since)
		if list == nil {
			list = []publish.EventDocument{}
		}
		WriteJSON(w, http.StatusOK, list)
	default:
		WriteError(w, http.StatusBadRequest, "events: invalid follow=%.80q: give 0 or 1", v)
	}
}

// serveView serves /v1/view. It sends a large document without a Content-Length, while it is still encoding it.
func serveView(w http.ResponseWriter, r *Request) {
	d := r.source.View()
	if len(d.Members) <= smallDocument {
		WriteJSON(w, http.StatusOK, d)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout)) // a test's recorder has none

	_ = encodeDocument(w, d) // after an error, the client notices that the document is incomplete
}

func serveStats(w http.ResponseWriter, r *Request) { WriteJSON(w, http.StatusOK, r.source.Stats()) }

func serveVersion(w http.ResponseWriter, r *Request) { WriteJSON(w, http.StatusOK, r.source.Version()) }

func serveExpected(w http.ResponseWriter, r *Request) {
	WriteJSON(w, http.StatusOK, append([]publish.ExpectedNodes{}, r.source.Expected()...))
}
