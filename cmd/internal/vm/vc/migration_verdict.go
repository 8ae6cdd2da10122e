package vc

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rollcall/view/publish"
)

// vmVerdict says what has become of a VM that a command migrates.
type vmVerdict int

const (
	vmPending vmVerdict = iota // The VM may still move.
	vmArrived                  // The guest continues where the command wants it.
	vmStays                    // The guest continues on another host than the command wants.
	vmLost                     // The guest was restarted, stopped or deleted.
)

// watchedVM is a VM that a command migrates.
type watchedVM struct {
	before *publish.VirtualMachine // before is the state when the command began.
	now    *publish.VirtualMachine // now is the latest state, or nil if the VM has been deleted.
	origin string                  // origin is the host that ran the guest when the command began.

	verdict vmVerdict
	why     string // why explains every verdict except vmArrived.
	stayed  bool   // stayed is set if the previous poll found that the VM stays.

	printed   string // printed is the step in the last progress line.
	printedAt time.Time
}

func newWatchedVM(m *publish.VirtualMachine) *watchedVM {
	v := &watchedVM{before: m, now: m, origin: m.Host, why: "its migration has not started"}
	if m.Moving && m.Migration != nil && m.Migration.Phase == publish.MigrationResuming {
		v.origin = m.Next
	}
	return v
}

// setVerdict records the result of a poll. A VM counts as staying only if two consecutive polls find that, because the
// table of VMs and the report of the VM's host do not change at the same moment.
func (v *watchedVM) setVerdict(verdict vmVerdict, why string) {
	confirmed := v.stayed
	v.verdict, v.why, v.stayed = verdict, why, verdict == vmStays
	if v.stayed && !confirmed {
		v.verdict = vmPending
	}
}

// migration returns the report on the VM's latest migration. It returns nil if that migration ended before the command
// began, or if the host does not report migrations.
func (v *watchedVM) migration() *publish.Migration {
	m, earlier := v.now.Migration, v.before.Migration
	if m == nil || earlier != nil && earlier.Outcome != "" && m.Ordered <= earlier.Ordered {
		return nil
	}
	return m
}

// judge returns the verdict on a VM and its explanation.
func (w *migrationWatch) judge(v *watchedVM, d *publish.VirtualDocument) (vmVerdict, string) {
	if why := v.whyLost(); why != "" {
		return vmLost, why
	}
	m, migration := v.now, v.migration()
	switch {
	case m.State == publish.MachineUnknown:
		return vmPending, m.Why
	case m.Moving || migration != nil && migration.Outcome == "" && (!w.retried || m.Stays == ""):
		return vmPending, "it is migrating"
	case m.Host != v.origin && m.State == publish.MachineWaits:
		return vmPending, cmp.Or(lastLine(m.Why), "its new host has not reported it yet")
	case w.isGoal(v.origin, m.Host):
		return vmArrived, ""
	case w.retried && m.Stays == "":
		return vmPending, "its migration has not started"
	case m.Host != v.origin:
		return vmStays, cmp.Or(m.Stays, "its migration from "+v.origin+" to that host is complete")
	case w.destination != "" && !slices.ContainsFunc(d.Hosts, func(h publish.VirtualHost) bool { return h.Name == w.destination && !h.Drained }):
		return vmStays, w.destination + " has left the view or no longer accepts VMs"
	case m.State == publish.MachineFailed || m.State == publish.MachineWaits:
		return vmStays, cmp.Or(m.Stays, "it is not running: "+lastLine(m.Why))
	case migration != nil && m.Stays == "":
		return vmStays, migration.Why
	}
	return vmStays, cmp.Or(m.Stays, "its migration was canceled before it began")
}

// whyLost explains why the guest that ran when the command began no longer runs. It returns "" if there is no sign of
// that.
func (v *watchedVM) whyLost() string {
	m, before := v.now, v.before
	if m == nil {
		return "it was deleted"
	}
	migration := v.migration()
	switch {
	case m.Stopped && m.Why == "":
		return "it was stopped"
	case m.Stopped, m.State == publish.MachineFailed && before.State != publish.MachineFailed:
		return lastLine(m.Why)
	case v.origin == "":
		return "it had no host, so it boots again"
	case m.Host == "":
		return v.origin + " no longer runs it: " + lastLine(m.Why)
	case migration != nil && migration.Outcome == publish.MigrationRestarted:
		return "it is restarted on " + m.Host + ": " + migration.Why
	case migration != nil && migration.Outcome == publish.MigrationMoved:
		return ""
	case m.Host != v.origin && migration != nil && migration.Outcome == "":
		return "" // The report may still be that of the source, with the reason for an earlier restart.
	case m.Host != v.origin && m.Anew != "", m.Host == v.origin && v.restartedInPlace():
		return "it was restarted on " + m.Host + ": " + lastLine(m.Anew)
	}
	return ""
}

// restartedInPlace reports whether the VM has booted again on its original host.
func (v *watchedVM) restartedInPlace() bool {
	wasRunning := v.before.Starts > 0 && v.before.State != publish.MachineFailed
	return wasRunning && v.now.Anew != "" && (v.now.Starts > v.before.Starts || v.now.Anew != v.before.Anew)
}

// progress describes a running migration. step changes only with the phase or the destination.
func (v *watchedVM) progress() (step, details string) {
	m := v.migration()
	if m == nil || m.Phase == "" {
		return "migrating from " + v.now.Host + " to " + v.now.Next, ""
	}
	if m.Phase == publish.MigrationCopying && m.TotalBytes > 0 {
		details = fmt.Sprintf(", %d of %d MiB left, %d MiB sent, pass %d", m.RemainingBytes>>20, m.TotalBytes>>20, m.SentBytes>>20, max(m.Rounds, 1))
	}
	if m.ThrottlePercent > 0 {
		details += fmt.Sprintf(", guest slowed by %d%%", m.ThrottlePercent)
	}
	return fmt.Sprintf("migrating from %s to %s: %s", m.From, m.To, m.Phase), details
}
