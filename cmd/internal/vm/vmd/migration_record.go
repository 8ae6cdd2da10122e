package vmd

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"rollcall/cmd/internal/host/disk"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// migrationFile, in a VM's directory, holds a migrationRecord. While rollcall-vmd is not running, rollcalld reads the
// stage and the migration's number from it (see stranded.go in package vms).
const migrationFile = "migration"

// migrationRecord is what a host must remember about a migration if rollcall-vmd restarts.
type migrationRecord struct {
	Migration publish.Migration `json:"migration"`
	Stage     migrationStage    `json:"stage"`
	Paused    bool              `json:"paused,omitempty"` // Paused is set if the guest must stay paused.
	// Committed is set on the destination if the source has sent a migrationCommit.
	Committed bool `json:"committed,omitempty"`
	// Token is the fencing token that the destination had when it received the guest.
	Token *publish.Right `json:"token,omitempty"`
}

// migrationStage says how far a migration has come on this host.
type migrationStage string

// These are the stages. The first two are those of the source.
const (
	stageSending migrationStage = "sending" // The destination may have a copy of the guest.
	stageStayed  migrationStage = "stayed"  // The migration has failed.
	// This host has received the complete guest, and has never let it run. Only this stage allows the host to give the
	// VM back to the source.
	stageReceived migrationStage = "received"
	stageStarting migrationStage = "starting" // The guest may have run here.
	stageArrived  migrationStage = "arrived"  // The guest has continued here.
)

// save advances the record to the given stage, and stores it in a VM's directory.
func (r *migrationRecord) save(vmDir string, stage migrationStage) error {
	next := *r
	next.Stage = stage
	text, err := json.Marshal(&next)
	if err == nil {
		err = disk.Replace(filepath.Join(vmDir, migrationFile), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("record the state of the migration: %w", err)
	}
	r.Stage = stage
	return nil
}

// loadMigrationRecord returns the record in a VM's directory. Its Stage is empty if there is none.
func loadMigrationRecord(vmDir string) (r migrationRecord) {
	text, err := os.ReadFile(filepath.Join(vmDir, migrationFile))
	if err != nil || json.Unmarshal(text, &r) != nil {
		return migrationRecord{}
	}
	return r
}

// tableEntry converts the description of a VM to the form to which the rules of package virtual apply.
func tableEntry(spec *publish.VirtualMachine) *virtual.Machine {
	return &virtual.Machine{Stopped: spec.Stopped, Since: spec.Ordered, Host: spec.Host, Next: spec.Next, Disk: spec.Disk, Moving: spec.Moving}
}

// findVM returns the assignment of the VM with the given ID among those that the clusters list for this host, or nil.
func findVM(d *publish.HostedDocument, clusters []publish.HostedCluster, id uint64) *assignment {
	for i := range clusters {
		c := &clusters[i]
		for j := range c.Machines {
			if m := &c.Machines[j]; m.ID == id && slices.Contains(c.Here, m.Name) {
				return &assignment{cluster: c, spec: m, token: d.Stay}
			}
		}
	}
	return nil
}

// endedAs returns the description of a migration that has ended. err is nil if the guest has moved.
func endedAs(m publish.Migration, outcome publish.MigrationOutcome, err error) *publish.Migration {
	m.Phase, m.Outcome, m.ThrottlePercent = "", outcome, 0
	if err != nil {
		m.Cause, m.Why = causeOf(err), fmt.Sprintf("live migration to %s failed: %v", m.To, err)
	}
	return &m
}

// inPhase returns the description of a migration that is in the given phase.
func inPhase(m publish.Migration, phase publish.MigrationPhase) *publish.Migration {
	m.Phase = phase
	return &m
}

// forgetMigration is called when the VM has booted. The record of a migration is obsolete then, and so is the report,
// unless the migration is the reason for the boot.
func (m *vm) forgetMigration() {
	_ = os.Remove(filepath.Join(m.dir, migrationFile))
	if m.arrival != nil {
		m.arrival.Stage = ""
	}
	switch last := m.report.Migration; {
	case last == nil || last.Outcome == publish.MigrationRestarted && m.report.Starts == 1:
	case last.Phase != "":
		m.report.Migration = endedAs(*last, publish.MigrationRestarted, errGuestExited)
	default:
		m.report.Migration = nil
	}
}
