package hosting

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/vm/vmapi"
	"rollcall/view"
	"rollcall/view/publish"
)

// apiRoutes returns the routes that VMs add to the daemon's API. A new route also needs a method of publish.Client, and
// a row in docs/reference/api.md.
func (s *Hosting) apiRoutes() []apiserver.Route {
	return []apiserver.Route{
		{Method: http.MethodGet, Path: "/v1/virtual", DaemonsAsked: s.daemonsAskedForVMs, Handler: s.serveVirtual},
		{Method: http.MethodPost, Path: "/v1/virtual-order", HasBody: true, Handler: s.serveCommand},
		{Method: http.MethodGet, Path: "/v1/virtual-console", Params: []string{"machine"}, Handler: s.serveConsole},
		{Method: http.MethodGet, Path: vmapi.DisksPath, DaemonsAsked: s.daemonsAskedForDisks, Handler: s.serveDisks},
		{Method: http.MethodPost, Path: vmapi.DiskPath, HasBody: true, Handler: s.serveDiskCommand},
		{Method: http.MethodGet, Path: "/v1/virtual-hosted", Handler: forVMD(s.serveHosted)},
		{Method: http.MethodPost, Path: "/v1/virtual-report", HasBody: true, Handler: forVMD(s.serveReport)},
		{Method: http.MethodPost, Path: "/v1/virtual-storage", HasBody: true, Handler: forVMD(s.serveStorageReport)},
	}
}

// These are the size limits of the reports of rollcall-vmd, in bytes.
const (
	machineReportMax = 16 << 20
	storageReportMax = 64 << 10
)

// consoleTimeout limits the time for connecting to a console on the VM's host.
const consoleTimeout = 15 * time.Second

func (s *Hosting) daemonsAskedForVMs(apiserver.Source) int { return s.DaemonsAskedForVMs() }

func (s *Hosting) daemonsAskedForDisks(membership apiserver.Source) int {
	return min(len(s.Config.Virtual.Hosts), membership.ViewSize())
}

func (s *Hosting) serveVirtual(w http.ResponseWriter, r *apiserver.Request) {
	d, err := s.Virtual(r.Context())
	if err != nil {
		apiserver.WriteError(w, http.StatusConflict, "%v", err)
		return
	}
	apiserver.WriteJSON(w, http.StatusOK, d)
}

func (s *Hosting) serveCommand(w http.ResponseWriter, r *apiserver.Request) {
	if err := r.AuthorizeCommand(); err != nil {
		apiserver.WriteError(w, http.StatusForbidden, "virtual clusters: %v", err)
		return
	}
	o, err := apiserver.ReadBody[publish.VirtualOrder](w, r.Request, vmapi.CommandMax)
	if err != nil {
		apiserver.WriteError(w, http.StatusBadRequest, "virtual clusters: %v", err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), apiserver.CommandTimeout)
	defer cancel()
	if err := s.Provide(ctx, *o); err != nil {
		apiserver.WriteError(w, http.StatusConflict, "%v", err)
		return
	}
	apiserver.WriteAccepted(w, o.Kind)
}

func (s *Hosting) serveConsole(w http.ResponseWriter, r *apiserver.Request) {
	r.StopCharging() // A console stays open for long, and only trusted users may use it.
	if err := authorizeConsole(apiserver.PeerOf(r.Context()), s.Config.Virtual.Consoles); err != nil {
		apiserver.WriteError(w, http.StatusForbidden, "console: %v", err)
		return
	}
	name := r.Query.Get("machine")
	switch {
	case name == "" || len(name) > view.NameMax:
		apiserver.WriteError(w, http.StatusBadRequest, "console: invalid machine=%.80q: give the name of a VM", name)
		return
	case r.Header.Get("Upgrade") != vmapi.ConsoleProtocol:
		w.Header().Set("Upgrade", vmapi.ConsoleProtocol)
		apiserver.WriteError(w, http.StatusUpgradeRequired, "console: the request must upgrade to %s; use `rollcall vc console %s`",
			vmapi.ConsoleProtocol, name)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), consoleTimeout)
	defer cancel()
	machine, err := s.Console(ctx, name)
	if err != nil {
		apiserver.WriteError(w, http.StatusConflict, "console of %s: %v", name, err)
		return
	}
	vmapi.Relay(w, r.Request, machine)
}

// authorizeConsole returns an error with a remedy unless p is root or a member of the console group, which is empty if
// there is none. This permission is separate from the permission to send commands, because managing a VM does not imply
// access to its contents.
func authorizeConsole(p unixsock.Peer, group string) error {
	if group == "" && p.UID != 0 {
		return fmt.Errorf("not permitted for user %d: run it as root, or set consoles in [virtual] to one of the user's groups", p.UID)
	}
	return unixsock.Authorize(p, group)
}

func (s *Hosting) serveDisks(w http.ResponseWriter, r *apiserver.Request) {
	vmapi.ListDisks(s, w, r.Request)
}

func (s *Hosting) serveDiskCommand(w http.ResponseWriter, r *apiserver.Request) {
	if err := r.AuthorizeCommand(); err != nil {
		apiserver.WriteError(w, http.StatusForbidden, "retained disks: %v", err)
		return
	}
	vmapi.ChangeDisk(s, w, r.Request)
}

// forVMD returns a handler that requires root. Other users must neither read the keys of virtual clusters nor
// impersonate rollcall-vmd.
func forVMD(serve func(http.ResponseWriter, *apiserver.Request)) func(http.ResponseWriter, *apiserver.Request) {
	return func(w http.ResponseWriter, r *apiserver.Request) {
		if apiserver.PeerOf(r.Context()).UID != 0 {
			apiserver.WriteError(w, http.StatusForbidden, "%s is reserved for rollcall-vmd and requires root", r.URL.Path)
			return
		}
		serve(w, r)
	}
}

// serveHosted streams the desired state of this host, and sends it again after each change.
func (s *Hosting) serveHosted(w http.ResponseWriter, r *apiserver.Request) {
	if _, err := s.Hosted(); err != nil {
		apiserver.WriteError(w, http.StatusConflict, "%v", err)
		return
	}
	out := apiserver.NewStream(w, r)
	var last []byte
	for out.WaitUntilDrained(r.Context()) {
		changed := s.Changed()
		d, err := s.Hosted()
		if err != nil {
			return
		}
		b, err := json.Marshal(d)
		if err != nil {
			return
		}
		if !bytes.Equal(b, last) && !out.WriteLine(b) {
			return
		}
		last = b
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

func (s *Hosting) serveReport(w http.ResponseWriter, r *apiserver.Request) {
	machines, err := apiserver.ReadBody[[]publish.MachineReport](w, r.Request, machineReportMax)
	if err != nil {
		apiserver.WriteError(w, http.StatusBadRequest, "VM report: %v", err)
		return
	}
	if err := s.Report(*machines); err != nil {
		apiserver.WriteError(w, http.StatusConflict, "%v", err)
		return
	}
	apiserver.WriteAccepted(w, "report")
}

func (s *Hosting) serveStorageReport(w http.ResponseWriter, r *apiserver.Request) {
	report, err := apiserver.ReadBody[publish.StorageReport](w, r.Request, storageReportMax)
	if err != nil {
		apiserver.WriteError(w, http.StatusBadRequest, "storage report: %v", err)
		return
	}
	s.ReportStorage(*report)
	apiserver.WriteAccepted(w, "report")
}
