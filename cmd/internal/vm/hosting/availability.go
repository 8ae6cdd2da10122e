package hosting

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/control/virtual"
)

// A host is available for VMs if the configuration lists it in hosts and rollcall-vmd is running. An unavailable host
// reports that to the cluster, which assigns its VMs to other hosts. If only rollcall-vmd is missing, the VMs that are
// already running stay where they are.
//
// A host becomes unavailable after rollcall-vmd has been absent or hung for vmdAbsentLimit. liveness.go in package vmd
// explains why a rollcall-vmd that recovers from a hang starts none of the VMs that were given away.

const (
	hostCheckInterval = time.Second
	vmdAbsentLimit    = time.Minute // This is longer than a restart of rollcall-vmd takes.
)

// LocalState inspects the processes that run next to the daemon on this host.
type LocalState interface {
	VMDRunning() bool // VMDRunning reports whether rollcall-vmd is running.
	// VMRunning reports whether the VM with the given ID is running, with or without rollcall-vmd.
	VMRunning(id uint64) bool
}

// vmdFiles implements LocalState. It holds the paths of rollcall-vmd's directory for VMs and of its heartbeat file.
type vmdFiles struct{ dir, heartbeat string }

// VMDRunning implements LocalState. It checks whether rollcall-vmd holds its lock on the directory.
func (f vmdFiles) VMDRunning() bool { return vmhost.IsDirManaged(f.dir, f.heartbeat) }

// VMRunning implements LocalState. It checks for the VM's tap device, which exists as long as the VM's process does.
func (vmdFiles) VMRunning(id uint64) bool {
	_, err := net.InterfaceByName(config.VMDevice(id))
	return err == nil
}

// vmdSilence returns the time since rollcall-vmd last showed that it works. It returns 0 if that is unknown.
func (s *Hosting) vmdSilence() time.Duration {
	if s.readSilence == nil {
		return 0
	}
	return s.readSilence()
}

// VMDProblem returns why this host's rollcall-vmd cannot work although it may be running, or "" if there is no reason.
func (s *Hosting) VMDProblem() string {
	// A daemon without a view may still be waiting to open its data plane.
	if err := vmhost.CheckFence(s.Config, s.Installed() == nil || s.fenced()); err != nil {
		return err.Error()
	}
	if len(s.Config.Virtual.Hosts) == 0 || s.vmdSilence() < vmhost.HungAfter {
		return ""
	}
	return "rollcall-vmd on " + s.Config.Node + " does not respond: check the file system of its directory, and restart it"
}

// RunHostChecks periodically reports this host's availability to the cluster, and requests the live migrations that
// draining and balancing need. It returns when ctx is canceled.
func (s *Hosting) RunHostChecks(ctx context.Context) {
	lastSeen, balancing, blocked := time.Now(), balancer{}, blockedMigrations{}
	for {
		changed := s.client.changed.Changed()
		if len(s.Table().Clusters) == 0 { // Without virtual clusters, sleep until the table changes.
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-time.After(hostCheckInterval):
		case <-ctx.Done():
			return
		}
		t := s.Table()
		if len(t.Clusters) == 0 {
			continue
		}
		vmdRunning := false
		if s.Local.VMDRunning() {
			silence := s.vmdSilence()
			vmdRunning, lastSeen = silence < vmhost.HungAfter, time.Now()
			if !vmdRunning {
				lastSeen = lastSeen.Add(-silence)
			}
		}
		s.advanceDrain(ctx, t, vmdRunning)
		reports := s.copyReports()
		commands := blocked.cancelCommands(t, s.Config.Node, vmdRunning, reports, time.Now())
		commands = append(commands, s.strandedCommands(t, time.Since(lastSeen) > blockedLimit)...)
		if vmdRunning || time.Since(lastSeen) > vmdAbsentLimit {
			commands = append(commands, availabilityCommands(t, s.Config.Node, s.Config.VirtualHost(), vmdRunning, s.Local)...)
			commands = append(commands, s.balanceCommands(&balancing, t, reports)...)
		}
		s.mu.Lock()
		if vmdRunning {
			commands = append(commands, s.storageCommands(t)...)
			s.recordDisks()
		}
		s.submitAsync(commands)
		s.mu.Unlock()
	}
}

// availabilityCommands returns the commands that report a change in this host's availability and give up the VMs that
// it cannot run. listed is whether the configuration lists the host in hosts, and vmdRunning is whether rollcall-vmd is
// running and responsive.
func availabilityCommands(t *virtual.Table, node string, listed, vmdRunning bool, local LocalState) (commands []virtual.Command) {
	var giveUp, release []string
	for c, m := range allVMs(t) {
		switch {
		case m.Host != node || !vmdRunning && local.VMRunning(m.ID):
		// A rollcall-vmd that starts now will see that the VM is stopped, so it is safe to release.
		case m.Stopped && !vmdRunning:
			release = append(release, c.MachineName(m))
		case !m.Stopped && !(listed && vmdRunning):
			giveUp = append(giveUp, c.MachineName(m))
		}
	}
	if len(release) > 0 {
		commands = append(commands, virtual.Command{Kind: virtual.CommandRelease, Names: strings.Join(release, ","), Host: node, Version: t.Version})
	}
	_, away := slices.BinarySearch(t.Away, node)
	why := "rollcall-vmd is not running there, or hangs"
	if !listed {
		why = virtual.NotNamed
	}
	switch available := listed && vmdRunning; {
	case available && away:
		commands = append(commands, virtual.Command{Kind: virtual.CommandBack, Host: node})
	case !available && (len(giveUp) > 0 || listed && !away):
		commands = append(commands, virtual.Command{
			Kind: virtual.CommandAway, Names: strings.Join(giveUp, ","), Host: node, Version: t.Version, Why: why,
		})
	}
	return commands
}
