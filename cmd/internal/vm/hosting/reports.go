package hosting

import (
	"context"
	"maps"
	"strings"
	"time"
	"unicode"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

func (s *Hosting) copyReports() map[uint64]publish.MachineReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.reports)
}

// Report records the reports of rollcall-vmd and submits the commands that follow from them, such as releasing a
// stopped VM that has exited, or stopping a VM on which this host has given up.
func (s *Hosting) Report(machines []publish.MachineReport) error {
	reports := make(map[uint64]publish.MachineReport, len(machines))
	var disks []publish.MachineReport
	var descriptions []publish.VirtualDescription
	for _, m := range machines {
		if m.Description != nil {
			descriptions = append(descriptions, *m.Description)
			continue
		}
		if m.Disk != nil {
			disks = append(disks, m)
		}
		if m.Disk == nil || m.State != "" {
			reports[m.ID] = m
		}
	}
	t := s.Table()
	withTaps := s.withUnreportedTaps(t, reports, descriptions)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countFrames(reports)
	for _, e := range vmEvents(t, s.reports, reports, s.started) {
		if s.OnEvent != nil {
			s.OnEvent(&e)
		}
	}
	s.reports, s.descriptions = reports, descriptions
	maps.DeleteFunc(s.guests, func(id uint64, _ *guestQuery) bool { _, reported := reports[id]; return !reported })
	s.submitAsync(commandsFromReports(s.Config.Node, t, withTaps))
	s.recorder.reports = disks
	s.recordDisks()
	s.Raise()
	return nil
}

// withUnreportedTaps returns a copy of reports that also lists the stopped VMs of this host whose tap device still
// exists. Their process may run outside the directories that rollcall-vmd knows, so they must not be released (V1).
// A forgotten guest is exempt, because it is known to be fenced, and its recovery needs the release.
func (s *Hosting) withUnreportedTaps(
	t *virtual.Table, reports map[uint64]publish.MachineReport, descriptions []publish.VirtualDescription,
) map[uint64]publish.MachineReport {
	all, isFenced := maps.Clone(reports), map[uint64]bool{}
	for _, d := range descriptions {
		isFenced[d.ID] = d.Ahead
	}
	for _, m := range allVMs(t) {
		_, reported := reports[m.ID]
		if m.Stopped && m.Host == s.Config.Node && !reported && !isFenced[m.ID] && s.Local.VMRunning(m.ID) {
			all[m.ID] = publish.MachineReport{ID: m.ID, State: publish.MachineRuns}
		}
	}
	return all
}

// submitAsync submits this host's commands in the background. If earlier commands are still in flight it drops the new
// ones, which the next report or host check will produce again. The caller must hold s.mu.
func (s *Hosting) submitAsync(commands []virtual.Command) {
	if len(commands) > 0 && !s.submitting {
		s.submitting = true
		go s.submitAll(commands)
	}
}

// countFrames adds the frames that the VMs have sent since the previous report to s.frames. The counters of a restarted
// VM begin at 0.
func (s *Hosting) countFrames(reports map[uint64]publish.MachineReport) {
	if s.frames == nil {
		s.frames = map[string]uint64{"passed": 0, "strange": 0, "closed": 0, "frozen": 0}
	}
	for id, now := range reports {
		for outcome, n := range now.Frames {
			if before := s.reports[id].Frames[outcome]; before <= n {
				n -= before
			}
			s.frames[outcome] += n
		}
	}
}

// FrameCounts returns the fence counters of all VMs on this host by outcome, or nil if rollcall-vmd has never reported.
func (s *Hosting) FrameCounts() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.frames)
}

// releasableVMs returns the names of the stopped VMs that are assigned to node and that it no longer reports.
func releasableVMs(t *virtual.Table, node string, reports map[uint64]publish.MachineReport) (names []string) {
	for c, m := range allVMs(t) {
		if _, reported := reports[m.ID]; m.Stopped && m.Host == node && !reported {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// takenOverVMs returns the names of the VMs that run on node while their previous host still keeps their disk in place.
// If a host has given up on a VM, the VM must first have run for provenUptime.
func takenOverVMs(t *virtual.Table, node string, reports map[uint64]publish.MachineReport) (names []string) {
	home := t.Home(node)
	for c, m := range allVMs(t) {
		r := reports[m.ID]
		running := m.Host == node && !m.Stopped && r.State == publish.MachineRuns && r.Right != nil && *r.Right == *fencingToken(home)
		if m.Disk != "" && running && (m.Failed.Hosts == 0 || time.Since(r.Since) > provenUptime) {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// provenUptime is how long a VM on which another host gave up must run here before that host may set its disk aside.
const provenUptime = time.Minute

// commandsFromReports returns the commands with which a host informs the cluster of what its reports show.
func commandsFromReports(node string, t *virtual.Table, reports map[uint64]publish.MachineReport) (commands []virtual.Command) {
	if ended := releasableVMs(t, node, reports); len(ended) > 0 {
		commands = append(commands, virtual.Command{Kind: virtual.CommandRelease, Names: strings.Join(ended, ","), Host: node, Version: t.Version})
	}
	commands = append(commands, failureCommands(node, t, reports)...)
	commands = append(commands, migrationCommands(node, t, reports)...)
	if moved := takenOverVMs(t, node, reports); len(moved) > 0 {
		commands = append(commands, virtual.Command{
			Kind: virtual.CommandRun, Names: strings.Join(moved, ","), Host: node, Version: t.Home(node).Incarnation,
		})
	}
	return commands
}

// failureCommands returns the commands with which a host gives up on VMs, and with which it ends the count of failures
// of VMs that run stably.
func failureCommands(node string, t *virtual.Table, reports map[uint64]publish.MachineReport) (commands []virtual.Command) {
	for c, m := range allVMs(t) {
		if m.Stopped || m.Host != node {
			continue
		}
		r, o := reports[m.ID], virtual.Command{Names: c.MachineName(m), Host: node, Version: m.Since}
		add := func(kind virtual.CommandKind) { o.Kind = kind; commands = append(commands, o) }
		switch {
		case r.GivenUp && r.Ordered == m.Since:
			o.Why = shortReason(r.Why)
			if r.HostFault {
				add(virtual.CommandYield)
			} else {
				add(virtual.CommandFail)
			}
		case m.Failed.Hosts > 0 && r.State == publish.MachineRuns && time.Since(r.Since) > vmhost.StableUptime:
			add(virtual.CommandStable)
		}
	}
	return commands
}

// shortReason reduces a reason to its last line, as printable UTF-8 of at most virtual.WhyMax bytes, which the table
// accepts.
func shortReason(reason string) string {
	reason = strings.ToValidUTF8(strings.TrimSpace(reason), "?")
	reason = reason[strings.LastIndexByte(reason, '\n')+1:]
	reason = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, reason)
	return strings.ToValidUTF8(reason[max(0, len(reason)-virtual.WhyMax):], "")
}

// submitAll submits commands one by one. It ignores failures, because the next report produces the same orders again.
func (s *Hosting) submitAll(commands []virtual.Command) {
	ctx, cancel := context.WithTimeout(context.Background(), submitTimeout)
	defer cancel()
	for i := range commands {
		_ = s.client.submit(ctx, &commands[i])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.submitting = false
}

const submitTimeout = 30 * time.Second
