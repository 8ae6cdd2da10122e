package hosting

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/disk"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// A handover is stranded if rollcall-vmd is not running on the destination. Both hosts would then keep their copies
// paused without a limit, so the destination's daemon ends the handover from the record that rollcall-vmd has left.
//
// The daemon may give a VM back only if this host's copy has never run and never will (V1, V7). The record proves the
// first part. For the second, the daemon stores a return marker and withholds the VM from any later rollcall-vmd, which
// then discards the copy. The marker is a file because the command may take effect after the daemon has restarted.

// These are the stages in rollcall-vmd's record of a migration on which the daemon can act.
const (
	stageReceived = "received" // This host has the complete guest, and has never let it run.
	stageArrived  = "arrived"  // The guest has continued on this host.
)

// handoverStage returns the stage that rollcall-vmd has recorded for a VM that is being handed over to this host. It
// returns "" if there is no such handover or no record of it.
func (s *Hosting) handoverStage(c *virtual.Cluster, m *virtual.Machine) string {
	var record struct {
		Migration publish.Migration `json:"migration"`
		Stage     string            `json:"stage"`
	}
	dir := filepath.Join(cmp.Or(s.Config.Virtual.Dir, config.VirtualDir), fmt.Sprintf("%s.%d", c.MachineName(m), m.ID))
	text, err := os.ReadFile(filepath.Join(dir, "migration"))
	if err != nil || json.Unmarshal(text, &record) != nil || !m.IsHandedOver(record.Migration.Ordered) {
		return ""
	}
	return record.Stage
}

// returnMarker returns the path and the content of the return marker for a VM's current handover.
func (s *Hosting) returnMarker(t *virtual.Table, m *virtual.Machine) (path, content string) {
	return filepath.Join(s.Config.StateDir, fmt.Sprintf("returned-vm-%d", m.ID)), fmt.Sprintln(t.Home(m.Host).Incarnation, m.Since)
}

// isReturning reports whether the daemon has decided to give one of this host's VMs back to its source.
func (s *Hosting) isReturning(t *virtual.Table, m *virtual.Machine) bool {
	if !m.InHandover() {
		return false
	}
	s.returnMu.Lock()
	defer s.returnMu.Unlock()
	path, content := s.returnMarker(t, m)
	stored, _ := os.ReadFile(path)
	return string(stored) == content
}

// beginReturn stores the return marker of a VM if its guest has never run here, and reports whether it did.
func (s *Hosting) beginReturn(t *virtual.Table, c *virtual.Cluster, m *virtual.Machine) bool {
	s.returnMu.Lock()
	defer s.returnMu.Unlock()
	// A rollcall-vmd that starts after this check must wait for returnMu before it gets the VM.
	if s.Local.VMDRunning() || s.handoverStage(c, m) != stageReceived {
		return false
	}
	path, content := s.returnMarker(t, m)
	return disk.Replace(path, []byte(content), 0o600) == nil
}

// strandedCommands returns the commands that end the stranded handovers to this host. vmdGone is set if rollcall-vmd
// has been absent for longer than a restart takes.
func (s *Hosting) strandedCommands(t *virtual.Table, vmdGone bool) (commands []virtual.Command) {
	for c, m := range allVMs(t) {
		if m.Host != s.Config.Node || !m.InHandover() {
			continue
		}
		o := virtual.Command{Names: c.MachineName(m), Host: m.Host, Version: m.Since}
		switch {
		case s.isReturning(t, m), vmdGone && s.beginReturn(t, c, m):
			o.Kind = virtual.CommandMoved
		case vmdGone && s.handoverStage(c, m) == stageArrived:
			o.Kind = virtual.CommandStay
		default:
			continue
		}
		commands = append(commands, o)
	}
	return commands
}
