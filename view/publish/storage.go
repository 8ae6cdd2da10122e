package publish

import (
	"context"
	"time"
)

// StorageReport is the result of rollcall-vmd's latest probe of the storage that the VM hosts share.
type StorageReport struct {
	// Problem says why this host cannot use the storage, and what to do. It is empty if the storage works.
	Problem string `json:"problem,omitempty"`
	// ImageProblem replaces Problem on a host without shared storage, where only the image directory can hang. The
	// cluster keeps placing VMs on such a host, because otherwise they would start elsewhere without their local disks.
	ImageProblem string `json:"image_problem,omitempty"`
	// Since is when the problem began.
	Since time.Time `json:"since"`
}

// ReportStorage sends the state of this host's shared storage to the daemon. It requires root, and a daemon that sets
// HostedDocument.Storage.
func (c *Client) ReportStorage(ctx context.Context, r StorageReport) error {
	return c.post(ctx, "virtual-storage", r)
}
