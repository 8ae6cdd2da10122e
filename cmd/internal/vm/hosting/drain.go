package hosting

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// A drained host requests the migration of its own VMs. It offers each VM to one host after another, which is called a
// round. If the round ends and the VM is still here, the host reports why, and begins another round after a delay.

const (
	// drainConcurrency is the number of VMs that a drained host migrates at a time.
	drainConcurrency = 2
	drainRetryDelay  = time.Minute
	// busyGuestRetryDelay replaces drainRetryDelay if a migration did not converge, because each attempt slows the guest.
	busyGuestRetryDelay = 10 * time.Minute
	// capacityCheckInterval limits how often the host searches for a destination for a VM that has none.
	capacityCheckInterval = 5 * time.Second
	// outcomeTimeout is how long a migration that the table has ended may lack its outcome before the round ends.
	outcomeTimeout = time.Minute
	// reasonsMax is the number of failed attempts that the reason for a VM lists.
	reasonsMax = 4
)

// drainer is a host's state while it is drained. The zero value is ready for use.
type drainer struct {
	mu     sync.Mutex
	rounds map[uint64]*drainRound // rounds is keyed by the VM's ID.
}

// drainRound holds the attempts to migrate one VM.
type drainRound struct {
	seen     uint64 // seen identifies the latest failed migration that has been counted or predates the round.
	failures []drainFailure
	ordering bool      // ordering is set while a command for the VM awaits its confirmation.
	searchAt time.Time // searchAt is the earliest time of the next search for a destination.
	// outcomeDue is when the round stops waiting for the outcome of an ended migration. It is zero if none is missing.
	outcomeDue time.Time

	retryAt time.Time // retryAt is when the next round begins. It is zero until this round has ended.
	since   uint64    // since is the VM's Since when the round ended.
}

// drainFailure is a failed attempt to migrate a VM.
type drainFailure struct {
	host  string // host is the destination. It is empty if no other destination could succeed.
	cause publish.MigrationCause
	why   string
}

// drainInput is what a drainer needs to know about its host and the cluster.
type drainInput struct {
	config  *config.Config
	table   *virtual.Table
	hosts   []virtual.Host
	reports map[uint64]publish.MachineReport
	now     time.Time
}

func isDrained(t *virtual.Table, host string) bool {
	_, drained := slices.BinarySearch(t.Drained, host)
	return drained
}

// canDrain reports whether the table and the configuration allow a drain to migrate a VM now.
func canDrain(v *config.Virtual, c *virtual.Cluster, m *virtual.Machine) bool {
	return v.Driver == config.DriverQEMU && !m.Stopped && !m.Moving && m.Disk == "" && !hasLocalDisks(v, c)
}

// advanceDrain requests the next migrations if this host is drained.
func (s *Hosting) advanceDrain(ctx context.Context, t *virtual.Table, vmdRunning bool) {
	view := s.Installed()
	if view == nil || !vmdRunning || !isDrained(t, s.Config.Node) {
		s.drainer.reset()
		return
	}
	in := &drainInput{s.Config, t, hostsIn(&s.Config.Virtual, view.Cluster.Top, t), s.copyReports(), time.Now()}
	for id, o := range s.drainer.next(in) {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, submitTimeout)
			defer cancel()
			s.drainer.confirm(id, o.To, s.client.submit(ctx, &o))
		}()
	}
}

func (d *drainer) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rounds = nil
}

// next returns the commands that are due, by the VM's ID. The caller must pass the outcome of each command to confirm.
func (d *drainer) next(in *drainInput) map[uint64]virtual.Command {
	d.mu.Lock()
	defer d.mu.Unlock()
	orders, active := map[uint64]virtual.Command{}, d.update(in)
	for c, m := range allVMs(in.table) {
		r, report := d.rounds[m.ID], in.reports[m.ID]
		running := report.State == publish.MachineRuns || report.State == publish.MachinePaused
		// The next destination depends on the outcome of the previous migration. Besides, a source that missed the end of
		// one migration and sees the next may have to discard its paused copy.
		if r == nil || r.ordering || !running || isUndecided(&report) || !canDrain(&in.config.Virtual, c, m) || active >= drainConcurrency {
			continue
		}
		if o := r.nextCommand(in, c.MachineName(m), m); o != nil {
			orders[m.ID], r.ordering = *o, true
			active++
		}
	}
	return orders
}

// update brings the rounds up to date with the table and the reports, and returns the number of active migrations.
func (d *drainer) update(in *drainInput) (active int) {
	rounds, retryAll := map[uint64]*drainRound{}, false
	for _, m := range allVMs(in.table) {
		if m.Host != in.config.Node && (m.Next != in.config.Node || !m.Moving) {
			continue
		}
		report := in.reports[m.ID]
		r := d.rounds[m.ID]
		if r == nil {
			r = &drainRound{}
			r.seen, _ = latestFailure(&report)
		}
		rounds[m.ID] = r
		// If an operator has migrated a VM on which the drain had given up, the operator has probably fixed the cause.
		retryAll = retryAll || r.hasEnded() && r.since != m.Since
		if m.Moving || r.ordering {
			active++
		}
	}
	for id, r := range rounds {
		if r.hasEnded() && (retryAll || in.now.After(r.retryAt)) {
			*r = drainRound{seen: r.seen, outcomeDue: r.outcomeDue}
		}
		report := in.reports[id]
		r.count(&report, in.hosts)
	}
	for _, m := range allVMs(in.table) {
		if r, report := rounds[m.ID], in.reports[m.ID]; r != nil {
			r.awaitOutcome(m, &report, in.now)
		}
	}
	d.rounds = rounds
	return active
}

// confirm records the outcome of a command that next returned.
func (d *drainer) confirm(id uint64, to string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.rounds[id]; r != nil {
		r.ordering = false
		if err != nil {
			r.failures = append(r.failures, drainFailure{host: to, why: "the cluster did not accept the migration: " + err.Error()})
		}
	}
}

// reason explains why a VM is still on this host. It returns "" unless the VM's round has ended.
func (d *drainer) reason(m *virtual.Machine) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := d.rounds[m.ID]
	if r == nil || !r.hasEnded() || r.since != m.Since {
		return ""
	}
	var reasons []string
	for _, f := range r.failures[max(0, len(r.failures)-reasonsMax):] {
		reasons = append(reasons, f.why)
	}
	if more := len(r.failures) - reasonsMax; more > 0 {
		reasons = append(reasons, fmt.Sprintf("%d earlier attempts failed too (see the log of rollcall-vmd)", more))
	}
	return strings.Join(slices.Compact(reasons), "; ")
}

// isUndecided reports whether the VM's latest migration has no outcome yet. The report on a failed transfer gives the
// reason immediately, but gives the outcome and the cause only after the table has ended the migration.
func isUndecided(r *publish.MachineReport) bool {
	return r.Migration != nil && r.Migration.Outcome == ""
}

// latestFailure returns the VM's latest migration and its identifier if that migration failed, and 0 otherwise.
func latestFailure(r *publish.MachineReport) (ordered uint64, f drainFailure) {
	if r.Move != nil && r.Move.Why != "" && !isUndecided(r) {
		ordered, f.why = r.Move.Ordered, r.Move.Why
	}
	if m := r.Migration; m != nil && m.Outcome == publish.MigrationStayed {
		if m.Ordered != ordered {
			f.why = ""
		}
		return m.Ordered, drainFailure{m.To, m.Cause, cmp.Or(f.why, m.Why)}
	}
	return ordered, f
}

// count adds the failure in a report to the round if it is new.
func (r *drainRound) count(report *publish.MachineReport, hosts []virtual.Host) {
	ordered, f := latestFailure(report)
	if ordered <= r.seen {
		return
	}
	accepts := slices.ContainsFunc(hosts, func(h virtual.Host) bool { return h.Name == f.host && h.CPUs > 0 && !h.NoStorage })
	byOperator := f.cause == publish.MigrationCanceled && accepts
	if byOperator || f.cause == publish.MigrationNotConverging || f.cause == publish.MigrationSourceFailed {
		f.host = ""
	}
	r.seen, r.failures = ordered, append(r.failures, f)
}

// awaitOutcome ends the round with a reason if rollcall-vmd fails to end a migration, for example because QEMU hangs.
func (r *drainRound) awaitOutcome(m *virtual.Machine, report *publish.MachineReport, now time.Time) {
	switch {
	case m.Moving || !isUndecided(report):
		r.outcomeDue = time.Time{}
	case r.outcomeDue.IsZero():
		r.outcomeDue = now.Add(outcomeTimeout)
	case now.After(r.outcomeDue) && !r.hasEnded():
		r.failures = append(r.failures, drainFailure{why: "its last migration could not be ended (see the log of rollcall-vmd)"})
		r.end(m, now)
	}
}

func (r *drainRound) hasEnded() bool { return !r.retryAt.IsZero() }

// nextCommand returns the command for the next attempt. If no destination is left, it ends the round and returns nil.
func (r *drainRound) nextCommand(in *drainInput, name string, m *virtual.Machine) *virtual.Command {
	if in.now.Before(r.searchAt) {
		return nil
	}
	to := ""
	if excluded := r.excludedHosts(len(in.config.Interfaces)); !slices.Contains(excluded, "") {
		to = in.table.Destination(name, in.hosts, excluded)
	}
	switch {
	case to == "":
		r.searchAt = in.now.Add(capacityCheckInterval)
		r.end(m, in.now)
		return nil
	case len(r.failures) == 0:
		to = "" // The leader chooses, because it also knows the requests of other drained hosts.
	}
	r.retryAt = time.Time{}
	return &virtual.Command{Kind: virtual.CommandMove, Names: name, Host: in.config.Node, To: to}
}

// end ends the round, unless it has ended already or has made no attempt.
func (r *drainRound) end(m *virtual.Machine, now time.Time) {
	if r.hasEnded() || len(r.failures) == 0 {
		return
	}
	r.since, r.retryAt = m.Since, now.Add(drainRetryDelay)
	if r.failures[len(r.failures)-1].cause == publish.MigrationNotConverging {
		r.retryAt = now.Add(busyGuestRetryDelay)
	}
}

// excludedHosts returns the hosts that this round does not try again. A host gets one attempt for each rail if its
// connections fail, because a rail may have failed during the migration.
func (r *drainRound) excludedHosts(rails int) []string {
	excluded, attempts := map[string]bool{}, map[string]int{}
	for _, f := range r.failures {
		if attempts[f.host]++; f.cause != publish.MigrationConnectionFailed || attempts[f.host] >= rails {
			excluded[f.host] = true
		}
	}
	return slices.Collect(maps.Keys(excluded))
}

// retryDrains makes the named hosts begin new rounds if they were drained in the table before, so that a repeated
// command does not report old reasons. It requests one migration on each idle host, and that host retries the others.
func (s *Hosting) retryDrains(ctx context.Context, before *virtual.Table, list string) {
	hosts, _ := hostlist.Expand(list) // The list has been validated.
	idle := map[string]bool{}
	for _, host := range hosts {
		idle[host] = isDrained(before, host)
	}
	for _, m := range allVMs(before) {
		if m.Moving {
			delete(idle, m.Host)
		}
	}
	for c, m := range allVMs(before) {
		if idle[m.Host] && m.Next != "" && canDrain(&s.Config.Virtual, c, m) {
			// If the command fails, the host still retries after its delay.
			idle[m.Host] = s.client.submit(ctx, &virtual.Command{Kind: virtual.CommandMove, Names: c.MachineName(m), Host: m.Host}) != nil
		}
	}
}
