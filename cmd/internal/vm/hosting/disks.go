package hosting

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// Retained disks are not part of the table. Each rollcall-vmd knows its own and those on shared storage, and any daemon
// asks the hosts for them.

// RemoteDisks reaches the retained disks of another host, given the RPC address of its daemon.
type RemoteDisks interface {
	AskDisks(ctx context.Context, daemon string) (*publish.DisksDocument, error)
	ChangeDisk(ctx context.Context, daemon string, r publish.DiskRequest) error
}

// localDisks implements vmapi.DiskManager for one host. Its value is the socket of rollcall-vmd.
type localDisks string

func (socket localDisks) RetainedDisks(ctx context.Context) (publish.DisksDocument, error) {
	d, err := publish.NewClient(string(socket)).RetainedDisks(ctx)
	if err != nil {
		return publish.DisksDocument{}, fmt.Errorf("ask rollcall-vmd for its retained disks: %w", err)
	}
	return *d, nil
}

func (socket localDisks) ChangeDisk(ctx context.Context, r publish.DiskRequest) error {
	return publish.NewClient(string(socket)).ChangeDisk(ctx, r)
}

// disksOf lists the retained disks of one host.
func (s *Hosting) disksOf(ctx context.Context, host string) ([]publish.RetainedDisk, error) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeNode].All)
	defer cancel()
	if host == s.Config.Node {
		d, err := s.LocalDisks.RetainedDisks(ctx)
		return d.Disks, err
	}
	d, err := s.RemoteDisks.AskDisks(ctx, s.DaemonOf(host).RPC)
	if err != nil {
		return nil, err
	}
	return d.Disks, nil
}

// changeDiskOnHost passes a request to the rollcall-vmd that retains the disk.
func (s *Hosting) changeDiskOnHost(ctx context.Context, r publish.DiskRequest) error {
	if r.Host == s.Config.Node {
		return s.LocalDisks.ChangeDisk(ctx, r)
	}
	return s.RemoteDisks.ChangeDisk(ctx, s.DaemonOf(r.Host).RPC, r)
}

// RetainedDisks implements vmapi.DiskManager. It asks every host that is in the view.
func (s *Hosting) RetainedDisks(ctx context.Context) (publish.DisksDocument, error) {
	d := publish.DisksDocument{Schema: publish.Schema, Disks: []publish.RetainedDisk{}}
	in := s.Installed()
	switch {
	case len(s.Config.Virtual.Hosts) == 0:
		return d, errNoVMs
	case in == nil:
		return d, snapshot.ErrNoView
	}
	d.LostData = lostData(s.Table(), func(*virtual.Machine) bool { return true })
	claims, _ := s.gatherClaims(ctx, in.Cluster.Top, s.Table())
	d.Forgotten = namesOf(claims)
	d.Disks, d.Silent = s.gatherDisks(ctx, in.Cluster.Top)
	return d, nil
}

// gatherDisks asks all hosts for their retained disks. silent lists the hosts that have not answered.
func (s *Hosting) gatherDisks(ctx context.Context, top *view.Group) (disks []publish.RetainedDisk, silent []string) {
	disks, ids := []publish.RetainedDisk{}, idsIn(s.Table())
	hosts, silent := s.hostsToAsk(top)
	type answer struct {
		disks []publish.RetainedDisk
		err   error
	}
	survey.QueryAll(hosts, func(host rules.Entry) (a answer) {
		a.disks, a.err = s.disksOf(ctx, host.Name)
		return a
	}, func(host rules.Entry, a answer) {
		if a.err != nil {
			silent = append(silent, host.Name)
		}
		for _, disk := range a.disks {
			disk.Host, disk.Maintenance = host.Name, s.inMaintenance(host.Name)
			disk.MachineDeleted = disk.MachineDeleted || disk.Reason == "" && ids.Deleted(disk.MachineID)
			disks = append(disks, disk)
		}
	})
	slices.Sort(silent)
	slices.SortFunc(disks, func(a, b publish.RetainedDisk) int {
		return cmp.Or(cmp.Compare(a.MachineID, b.MachineID), a.Since.Compare(b.Since), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	disks = slices.CompactFunc(disks, func(a, b publish.RetainedDisk) bool { return a.Shared && b.Shared && a.Name == b.Name })
	return disks, silent
}

// hostsToAsk splits the configured VM hosts into those that are in a view and those that are not.
func (s *Hosting) hostsToAsk(top *view.Group) (present []rules.Entry, absent []string) {
	members := memberNames(top)
	for _, name := range s.Config.Virtual.Hosts {
		if members[name] {
			present = append(present, rules.Entry{Peer: rules.Peer{Name: name}})
		} else {
			absent = append(absent, name)
		}
	}
	return present, absent
}

func memberNames(top *view.Group) map[string]bool {
	names := map[string]bool{}
	for _, g := range snapshot.Leaves(top) {
		for i := range g.Members {
			names[g.Members[i].Name] = true
		}
	}
	return names
}

// ChangeDisk implements vmapi.DiskManager.
func (s *Hosting) ChangeDisk(ctx context.Context, r publish.DiskRequest) (err error) {
	switch {
	case s.refusal != nil:
		return s.refusal
	case !slices.Contains(s.Config.Virtual.Hosts, r.Host):
		err = fmt.Errorf("%.80q is not listed in hosts in the [virtual] section", r.Host)
	case r.Kind == publish.DiskRestore:
		err = s.restoreDisk(ctx, r)
	default:
		err = s.deleteDisk(ctx, r)
	}
	if err != nil {
		return fmt.Errorf("%s the retained disk %.80s: %w", r.Kind, r.Disk, err)
	}
	return nil
}

// findDisk returns the retained disk that a request names.
func (s *Hosting) findDisk(ctx context.Context, r *publish.DiskRequest) (*publish.RetainedDisk, error) {
	disks, err := s.disksOf(ctx, r.Host)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(disks, func(d publish.RetainedDisk) bool { return d.Name == r.Disk })
	if i < 0 {
		return nil, fmt.Errorf("%s does not have it: rollcall vc disks lists the retained disks", r.Host)
	}
	return &disks[i], nil
}

// deleteDisk deletes a retained disk. If a VM has lost the data on that disk, the operator has thereby accepted the
// loss.
func (s *Hosting) deleteDisk(ctx context.Context, r publish.DiskRequest) error {
	d, err := s.findDisk(ctx, &r)
	if err == nil {
		err = s.changeDiskOnHost(ctx, r)
	}
	if err != nil {
		return err
	}
	t := s.Table()
	c, m := t.Machine(d.Machine)
	if m == nil || m.ID != d.MachineID || d.MachineDeleted || d.Serial == 0 || t.RecordOf(c, m).Lost != d.Serial {
		return nil
	}
	left, _ := s.RetainedDisks(ctx)
	isCopy := func(o publish.RetainedDisk) bool {
		return o.MachineID == m.ID && o.Serial == d.Serial && !o.MachineDeleted
	}
	if slices.ContainsFunc(left.Disks, isCopy) {
		return nil // The deleted disk was one of several copies.
	}
	if err := s.client.submit(ctx, &virtual.Command{Kind: virtual.CommandDismiss, Names: d.Machine}); err != nil {
		return fmt.Errorf("it is deleted, but %s still shows the loss: run rollcall vc disks dismiss %[1]s: %w", d.Machine, err)
	}
	return nil
}

// restoreDisk restarts a VM with a retained disk. No step deletes a disk, so the operator can repeat the request after
// a failure.
func (s *Hosting) restoreDisk(ctx context.Context, r publish.DiskRequest) error {
	name, err := s.checkRestore(ctx, &r)
	if err != nil {
		return err
	}
	if err := s.shutDown(ctx, name); err != nil {
		return fmt.Errorf("%w; %s is shutting down and no disk is lost: repeat the command", err, name)
	}
	if _, err := s.checkRestore(ctx, &r); err != nil { // The VM's host may have left the view instead of releasing it.
		return fmt.Errorf("%w; %s is stopped and no disk is lost", err, name)
	}
	if err := s.client.submit(ctx, &virtual.Command{Kind: virtual.CommandRestore, Names: name, To: r.Host}); err != nil {
		return err
	}
	if err = s.waitUntilReleased(ctx, name); err == nil {
		err = s.changeDiskOnHost(ctx, r)
	}
	if err != nil {
		return fmt.Errorf("%w; %s is stopped and no disk is lost: repeat the command", err, name)
	}
	if err := s.client.submit(ctx, &virtual.Command{Kind: virtual.CommandStart, Names: name}); err != nil {
		return fmt.Errorf("the disk is restored, but %s is still stopped: run rollcall vc start %[1]s: %w", name, err)
	}
	return nil
}

// shutDown stops a VM and waits until its guest has shut down, so that the disk which a restore displaces is clean.
func (s *Hosting) shutDown(ctx context.Context, name string) error {
	if _, m := s.Table().Machine(name); m != nil && !m.Stopped {
		stop := virtual.Command{Kind: virtual.CommandStop, Names: name, Count: int(shutdownSeconds(&s.Config.Virtual))}
		if err := s.client.submit(ctx, &stop); err != nil {
			return err
		}
	}
	return s.waitUntilReleased(ctx, name)
}

// checkRestore returns the name of the VM that should get a retained disk, or an error if a restore would fail or lose
// the VM's current disk. It completes the request for the host that will carry it out.
func (s *Hosting) checkRestore(ctx context.Context, r *publish.DiskRequest) (name string, err error) {
	in := s.Installed()
	if in == nil {
		return "", snapshot.ErrNoView
	}
	d, err := s.findDisk(ctx, r)
	if err != nil {
		return "", err
	}
	t, name := s.Table(), cmp.Or(r.To, d.Machine)
	c, m := t.Machine(name)
	switch {
	case r.To == "" && (m == nil || m.ID != d.MachineID || d.MachineDeleted):
		return "", fmt.Errorf("its VM %s was deleted, or the cluster does not know it: name another VM with --to", name)
	case m == nil:
		return "", fmt.Errorf("no such VM: %.80s", name)
	case c.Image == "":
		return "", fmt.Errorf("virtual cluster %s has no image, so its VMs use no disk", c.Name)
	case d.MissingImage != "":
		return "", fmt.Errorf("its image %s is missing on %s: put the image back first", d.MissingImage, r.Host)
	case d.Shared && new(t.RecordOf(c, m).Disk).IsLocal():
		return "", fmt.Errorf("it is on shared storage, but %s has a local disk: restore it to a new VM with --to", name)
	case r.To != "":
		r.ToID = m.ID
	}
	// The restore would start a second copy, because a tied guest stays on the network while its host is out of the view.
	record := t.RecordOf(c, m)
	mayStillRun := record.IsTied(c) && m.Host == "" && m.Disk != "" && !m.Anew
	if mayStillRun && !isMember(in.Cluster.Top, m.Disk) {
		remedy := "rollcall vc disks abandon"
		if record.IsPortable(c) {
			remedy = "rollcall vc move"
		}
		return "", fmt.Errorf("%s may still run on %s, which is out of the view: bring that host back, "+
			"or first start the VM if it is stopped, and run %s %[1]s", name, m.Disk, remedy)
	}
	hosts := hostsIn(&s.Config.Virtual, in.Cluster.Top, t)
	for i := 0; d.Shared && i < len(hosts) && !t.Accepts(name, r.Host, hosts); i++ {
		r.Host = hosts[i].Name
	}
	if !t.Accepts(name, r.Host, hosts) {
		return "", fmt.Errorf("%s cannot run %s because it is drained, full or not allowed to: see rollcall vc room", r.Host, name)
	}
	for _, holder := range []string{m.Host, m.Disk} {
		if holder == "" || holder == r.Host || !isMember(in.Cluster.Top, holder) {
			continue
		}
		if _, err := s.disksOf(ctx, holder); err != nil {
			return "", fmt.Errorf("%s might not retain the current disk of %s: start or upgrade rollcall-vmd there: %w", holder, name, err)
		}
	}
	return name, nil
}

// waitUntilReleased waits until the host of a stopped VM has powered it off.
func (s *Hosting) waitUntilReleased(ctx context.Context, name string) error {
	for {
		changed := s.client.changed.Changed()
		_, m := s.Table().Machine(name)
		if m == nil || m.Host == "" {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait until %s has powered off the VM: %w", m.Host, ctx.Err())
		}
	}
}
