package rpc

import (
	"context"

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
	return disksQuery.send(ctx, s, to, none{})
}

// ChangeDisk asks a host to restore or delete a disk that it retains.
func (s *Sender) ChangeDisk(ctx context.Context, to string, request publish.DiskRequest) error {
	_, err := changeDiskQuery.send(ctx, s, to, &request)
	return err
}

var disksQuery = query[none, publish.DisksDocument]{
	path: DisksPath, responseMax: disksMax,
	answer: func(ctx context.Context, s *Server, _ none) (*publish.DisksDocument, error) {
		d, err := s.Disks.RetainedDisks(ctx)
		return &d, err
	},
}

var changeDiskQuery = query[*publish.DiskRequest, none]{
	path: DisksPath, responseMax: diskRequestMax, bodyMax: diskRequestMax,
	body:  func(r *publish.DiskRequest) any { return r },
	parse: bodyOf[publish.DiskRequest],
	answer: func(ctx context.Context, s *Server, r *publish.DiskRequest) (*none, error) {
		return &none{}, s.Disks.ChangeDisk(ctx, *r)
	},
}
