package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"rollcall/view/publish"
)

// DisksPath is where a host lists its retained disks (GET), and restores or deletes one of them (POST).
const DisksPath = "/rpc/v1/disks"

// Size limits in bytes. A list has room for more than 10,000 disks of one host.
const (
	disksMax       = 4 << 20
	diskRequestMax = 4 << 10
)

// AskDisks asks a host for the disks that it retains.
func (s *Sender) AskDisks(ctx context.Context, to string) (*publish.DisksDocument, error) {
	return get[publish.DisksDocument](ctx, s, to, DisksPath, disksMax)
}

// ChangeDisk asks a host to restore or delete a disk that it retains.
func (s *Sender) ChangeDisk(ctx context.Context, to string, request publish.DiskRequest) error {
	body, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode the request for a retained disk: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to+DisksPath, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("query %s: %w", to, err)
	}
	_, err = query[struct{}](s, r, diskRequestMax)
	return err
}

func (s *Server) serveDisks(w http.ResponseWriter, r *http.Request) {
	d, err := s.Disks.RetainedDisks(r.Context())
	replyOrError(err, w, d)
}

func (s *Server) serveChangeDisk(w http.ResponseWriter, r *http.Request) {
	var request publish.DiskRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, diskRequestMax)).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	replyOrError(s.Disks.ChangeDisk(r.Context(), request), w, struct{}{})
}
