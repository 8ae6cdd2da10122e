package hosting

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// rollcall-vmd probes the shared storage and reports each result. If a problem persists, this host tells the cluster to
// give it no VMs with disks, and gives up those that wait for the storage. VMs that are running stay, because they hold
// the locks on their disks and continue when the storage recovers.

const (
	// storageGrace is how long a problem must last before the cluster learns of it. Hosts that start simultaneously need
	// a moment to confirm that they see the same storage.
	storageGrace = 5 * time.Second
	// storageReportLife is how long a report is valid. It exceeds the longest time between two reports.
	storageReportLife = 45 * time.Second
)

// storageStatus is the latest report on the shared storage.
type storageStatus struct {
	publish.StorageReport
	received time.Time // received is zero until the first report.
}

// ReportStorage replaces the known state of this host's shared storage.
func (s *Hosting) ReportStorage(r publish.StorageReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storage = storageStatus{r, time.Now()}
	s.submitAsync(s.storageCommands(s.Table()))
}

// StorageProblem returns why this host cannot use the shared storage or the image directory, or "" if it can. known is
// false if rollcall-vmd has not reported on the storage recently.
func (s *Hosting) StorageProblem() (problem string, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.storage.received) > storageReportLife {
		return "", false
	}
	return cmp.Or(s.storage.Problem, s.storage.ImageProblem), true
}

// storageCommands returns the commands that report a change in this host's access to the shared storage, and that give
// up the VMs which wait for it. The caller must hold s.mu, and must know that rollcall-vmd is running.
func (s *Hosting) storageCommands(t *virtual.Table) []virtual.Command {
	node, status := s.Config.Node, s.storage
	if time.Since(status.received) > storageReportLife {
		if time.Since(s.started) < storageReportLife {
			return nil // The first report may still arrive.
		}
		status.Problem = "" // This rollcall-vmd does not probe the storage.
	}
	if status.Problem == "" {
		if t.LacksStorage(node) {
			return []virtual.Command{{Kind: virtual.CommandBack, Host: virtual.StorageOf(node)}}
		}
		return nil
	}
	var giveUp []string
	for c, m := range allVMs(t) {
		// If a received guest cannot open its disk, rollcall-vmd gives it back to its source, which keeps it alive.
		if r := s.reports[m.ID]; m.Host == node && !m.Stopped && r.NeedsStorage && s.handoverStage(c, m) != stageReceived {
			giveUp = append(giveUp, c.MachineName(m))
		}
	}
	if time.Since(status.Since) < storageGrace || t.LacksStorage(node) && len(giveUp) == 0 {
		return nil
	}
	return []virtual.Command{{
		Kind: virtual.CommandAway, Host: virtual.StorageOf(node), Names: strings.Join(giveUp, ","), Version: t.Version,
		Why: "it could not use the shared storage; rollcall status on that host shows the cause",
	}}
}

// isUnavailable reports whether a host has reported that it cannot start VMs with disks.
func isUnavailable(t *virtual.Table, host string) bool {
	_, away := slices.BinarySearch(t.Away, host)
	return away || t.LacksStorage(host)
}
