// Package vmapi holds the handlers that rollcalld and rollcall-vmd both serve, because the daemon passes requests about
// retained disks and consoles on to rollcall-vmd. The routes for VMs are in api.go of package hosting.
package vmapi

import (
	"context"
	"net/http"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/view/publish"
)

// DiskManager manages retained disks.
type DiskManager interface {
	// RetainedDisks lists the retained disks.
	RetainedDisks(ctx context.Context) (publish.DisksDocument, error)
	// ChangeDisk restores or deletes a retained disk.
	ChangeDisk(ctx context.Context, r publish.DiskRequest) error
}

// The paths for retained disks.
const (
	DisksPath = "/v1/virtual-disks"
	DiskPath  = "/v1/virtual-disk"
)

// CommandMax is the size limit of an encoded command for VMs or disks, in bytes.
const CommandMax = 64 << 10

// ListDisks answers a request to DisksPath.
func ListDisks(m DiskManager, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), apiserver.CommandTimeout)
	defer cancel()
	d, err := m.RetainedDisks(ctx)
	if err != nil {
		apiserver.WriteError(w, http.StatusConflict, "%v", err)
		return
	}
	apiserver.WriteJSON(w, http.StatusOK, d)
}

// ChangeDisk answers a request to DiskPath. It checks no permission.
func ChangeDisk(m DiskManager, w http.ResponseWriter, r *http.Request) {
	request, err := apiserver.ReadBody[publish.DiskRequest](w, r, CommandMax)
	if err != nil {
		apiserver.WriteError(w, http.StatusBadRequest, "retained disks: %v", err)
		return
	}
	if request.Kind != publish.DiskRestore && request.Kind != publish.DiskDelete {
		apiserver.WriteError(w, http.StatusBadRequest, "retained disks: unknown kind %.80q: use %s or %s",
			request.Kind, publish.DiskRestore, publish.DiskDelete)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), apiserver.CommandTimeout)
	defer cancel()
	if err := m.ChangeDisk(ctx, *request); err != nil {
		apiserver.WriteError(w, http.StatusConflict, "%v", err)
		return
	}
	apiserver.WriteAccepted(w, request.Kind)
}
