package publish

import (
	"context"
	"net/http"
	"net/url"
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

// StorageReceiver is implemented by a Source that accepts reports on shared storage.
type StorageReceiver interface {
	// ReportStorage replaces the known state of this host's shared storage.
	ReportStorage(r StorageReport)
}

// storageReportMax is the size limit of an encoded StorageReport, in bytes.
const storageReportMax = 64 << 10

func (s *Server) reportStorage(w http.ResponseWriter, r *http.Request, _ url.Values) {
	p, ok := s.providerForRoot(w, r)
	if !ok {
		return
	}
	receiver, ok := p.(StorageReceiver)
	if !ok {
		writeError(w, http.StatusNotFound, "this daemon does not monitor shared storage")
		return
	}
	report, err := decodeStrict[StorageReport](http.MaxBytesReader(w, r.Body, storageReportMax))
	if err != nil {
		writeError(w, http.StatusBadRequest, "storage report: %v", err)
		return
	}
	receiver.ReportStorage(*report)
	writeJSON(w, http.StatusAccepted, map[string]string{"order": "report"})
}

// ReportStorage sends the state of this host's shared storage to the daemon. It requires root, and a daemon that sets
// HostedDocument.Storage.
func (c *Client) ReportStorage(ctx context.Context, r StorageReport) error {
	return c.post(ctx, "virtual-storage", r)
}
