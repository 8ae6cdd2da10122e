package apiserver

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/view"
	"rollcall/view/publish"
)

// commandRoute returns the route of an operator command that accepts the given parameters.
func commandRoute(v publish.Verb, params ...string) Route {
	handler := func(w http.ResponseWriter, r *Request) { serveCommand(v, w, r) }
	return Route{Method: http.MethodPost, Path: "/v1/" + string(v), Params: params, Handler: handler}
}

func serveCommand(v publish.Verb, w http.ResponseWriter, r *Request) {
	if err := r.AuthorizeCommand(); err != nil {
		WriteError(w, http.StatusForbidden, "%s: %v", v, err)
		return
	}
	o := publish.Order{Verb: v, UntilStart: r.Query.Get("until_start") == "1", Force: r.Query.Get("force") == "1"}
	switch v {
	case publish.Found:
		n, err := strconv.ParseUint(r.Query.Get("abandon"), 10, 32)
		if err != nil || n == 0 {
			WriteError(w, http.StatusBadRequest,
				"found: invalid abandon=%.80q: give the number of the instance to abandon, which is at least 1", r.Query.Get("abandon"))
			return
		}
		o.Abandon = uint32(n)
	case publish.Readmit:
		o.Node = r.Query.Get("node")
		if o.Node == "" || len(o.Node) > view.NameMax {
			WriteError(w, http.StatusBadRequest, "readmit: invalid node=%.80q: give the name of the node to readmit", o.Node)
			return
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), CommandTimeout)
	defer cancel()
	if err := r.source.Do(ctx, o); err != nil {
		WriteError(w, commandStatus(err), "%s: %v", v, err)
		return
	}
	WriteAccepted(w, string(v))
}

// expectationMax is the size limit of an encoded announcement, in bytes. The names of 63,488 nodes fit.
const expectationMax = 4 << 20

// expectResponse is the response to an accepted announcement.
type expectResponse struct {
	Order    string   `json:"order"`
	Warnings []string `json:"warnings"`
}

func serveExpect(w http.ResponseWriter, r *Request) {
	if err := r.AuthorizeCommand(); err != nil {
		WriteError(w, http.StatusForbidden, "expect: %v", err)
		return
	}
	o, err := ReadBody[publish.Expectation](w, r.Request, expectationMax)
	if err == nil {
		err = o.Validate()
	}
	if err != nil {
		WriteError(w, http.StatusBadRequest, "expect: %v", err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), CommandTimeout)
	defer cancel()
	warnings, err := r.source.Expect(ctx, *o)
	if err != nil {
		WriteError(w, commandStatus(err), "expect: %v", err)
		return
	}
	WriteJSON(w, http.StatusAccepted, expectResponse{"expect", append([]string{}, warnings...)})
}

// commandStatus returns the status of the response to a command that has failed.
func commandStatus(err error) int {
	if errors.Is(err, statedir.ErrUnsaved) {
		return http.StatusInsufficientStorage
	}
	return http.StatusConflict
}
