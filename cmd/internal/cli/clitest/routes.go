package clitest

import (
	"fmt"
	"net/http"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/vm/vmapi"
	"rollcall/view/publish"
)

// Routes returns the routes for findings and VMs that the commands use.
func (f *Daemon) Routes() []apiserver.Route {
	answer := func(w http.ResponseWriter, document any, err error) {
		if err != nil {
			apiserver.WriteError(w, http.StatusConflict, "%v", err)
			return
		}
		apiserver.WriteJSON(w, http.StatusOK, document)
	}
	findings := func(w http.ResponseWriter, _ *apiserver.Request) { answer(w, f.Findings(), nil) }
	virtual := func(w http.ResponseWriter, r *apiserver.Request) {
		d, err := f.Virtual(r.Context())
		answer(w, d, err)
	}
	command := func(w http.ResponseWriter, r *apiserver.Request) {
		o, err := apiserver.ReadBody[publish.VirtualOrder](w, r.Request, vmapi.CommandMax)
		if err == nil {
			err = f.Provide(r.Context(), *o)
		}
		answer(w, nil, err)
	}
	console := func(w http.ResponseWriter, r *apiserver.Request) {
		name := r.Query.Get("machine")
		machine, err := f.Console(r.Context(), name)
		if err != nil {
			answer(w, nil, fmt.Errorf("console of %s: %w", name, err))
			return
		}
		vmapi.Relay(w, r.Request, machine)
	}
	return []apiserver.Route{
		{Method: http.MethodGet, Path: "/v1/findings", Handler: findings},
		{Method: http.MethodGet, Path: "/v1/virtual", Handler: virtual},
		{Method: http.MethodPost, Path: "/v1/virtual-order", HasBody: true, Handler: command},
		{Method: http.MethodGet, Path: "/v1/virtual-console", Params: []string{"machine"}, Handler: console},
	}
}
