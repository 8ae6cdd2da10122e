package hosting

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// namedVMs returns the VMs in a hostlist of VMs and virtual clusters, by name.
func namedVMs(t *virtual.Table, list string) (vms []string) {
	names, _ := hostlist.Expand(list) // Table.Give reports a malformed list.
	isNamed := map[string]bool{}
	for _, name := range names {
		isNamed[name] = true
	}
	for c, m := range allVMs(t) {
		if name := c.MachineName(m); isNamed[name] || isNamed[c.Name] {
			vms = append(vms, name)
		}
	}
	return vms
}

// moveAnywhere carries out a move without a destination.
func (s *Hosting) moveAnywhere(ctx context.Context, top *view.Group, list string, dryRun bool) error {
	t := s.Table()
	commands, err := planMoves(&s.Config.Virtual, t, hostsIn(&s.Config.Virtual, top, t), list)
	for i := 0; i < len(commands) && err == nil && !dryRun; i++ {
		err = s.client.submit(ctx, &commands[i])
	}
	return err
}

// planMoves returns the commands that take the VMs in a hostlist off their hosts: a live migration to the best other
// host for each VM that runs, and the end of the wait for each VM that has no host. It fails if any VM could lose its
// disk.
func planMoves(v *config.Virtual, t *virtual.Table, hosts []virtual.Host, list string) (commands []virtual.Command, _ error) {
	byDestination := map[string][]string{}
	for _, name := range namedVMs(t, list) {
		c, m := t.Machine(name)
		o := virtual.Command{Kind: virtual.CommandMove, Names: name}
		switch isPortable := new(t.RecordOf(c, m)).IsPortable(c); {
		case m.Stopped:
			return nil, fmt.Errorf("%s is stopped, so there is nothing to move", name)
		case m.Moving, m.Host == "" && m.Disk == "":
			continue
		case !isPortable && m.Host == "":
			return nil, fmt.Errorf("%s cannot move without its disk on %s: bring that host back, "+
				"or run rollcall vc disks abandon %[1]s to give up the data", name, m.Disk)
		case !isPortable:
			return nil, fmt.Errorf("%s cannot move because it has no disk on shared storage: see rollcall vc show %[1]s", name)
		case m.Host != "":
			if o.To = t.Destination(name, hosts, nil); o.To == "" {
				return nil, fmt.Errorf("%s stays on %s: no other eligible host has capacity", name, m.Host)
			}
		}
		if err := checkMigration(v, t, &o); err != nil {
			return nil, err
		}
		next, err := t.Give(&o)
		if err == nil {
			err = next.Stays(&o, hosts)
		}
		if err != nil {
			return nil, err
		}
		t, byDestination[o.To] = next, append(byDestination[o.To], name)
	}
	for _, to := range slices.Sorted(maps.Keys(byDestination)) {
		commands = append(commands, virtual.Command{Kind: virtual.CommandMove, Names: hostlist.Fold(byDestination[to]), To: to})
	}
	return commands, nil
}

// checkDiskDecision returns an error if a CommandAbandon or a CommandAccept names no VM that waits for that decision.
func checkDiskDecision(t *virtual.Table, o *virtual.Command) error {
	if o.Kind != virtual.CommandAbandon && o.Kind != virtual.CommandAccept {
		return nil
	}
	applies := false
	for _, name := range namedVMs(t, o.Names) {
		c, m := t.Machine(name)
		r := t.RecordOf(c, m)
		waitsForDisk := !m.Stopped && m.Host != "" && r.Marks.Has(virtual.MarkUnusable)
		waitsForHost := !m.Stopped && m.Host == "" && m.Disk != ""
		if o.Kind == virtual.CommandAbandon {
			applies = applies || waitsForDisk || waitsForHost
		} else {
			applies = applies || waitsForDisk && !r.Marks.Has(virtual.MarkMissing)
		}
	}
	switch {
	case applies:
		return nil
	case o.Kind == virtual.CommandAbandon:
		return fmt.Errorf("abandon the disks of %.200s: no such VM waits for its disk: start it if it is stopped, or see rollcall vc show", o.Names)
	}
	return fmt.Errorf("accept the disks of %.200s: no such VM waits with an older disk in its place: see rollcall vc show", o.Names)
}
