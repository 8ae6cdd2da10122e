package virtual

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"rollcall/view/hostlist"
)

// CommandKind is the type of a Command.
type CommandKind string

// These are the kinds of command. Command.Names is a hostlist of VMs and clusters, such as mpi[3-5],test. The name of a
// cluster stands for all of its VMs.
const (
	// CommandCreate creates the cluster that Spec describes. It fails if the cluster exists with a different spec.
	CommandCreate CommandKind = "create"
	// CommandApply creates the cluster that Spec describes, or updates it to match. If Count is not 0, the command fails
	// unless the cluster has that many VMs, so that it never undoes a command that its sender has not seen.
	CommandApply CommandKind = "apply"
	// CommandScale resizes the one cluster in Names to Count VMs. It removes the VMs with the highest numbers, and adds
	// VMs with the lowest free numbers.
	CommandScale CommandKind = "scale"
	CommandStart CommandKind = "start" // CommandStart starts the VMs in Names.
	// CommandStop stops the VMs in Names. Their guests get Count seconds to shut down.
	CommandStop CommandKind = "stop"
	// CommandDelete deletes the VMs in Names. A cluster is deleted only if it is named itself. Unknown names are ignored.
	CommandDelete CommandKind = "delete"
	// CommandMove live-migrates the VMs in Names to the host To. If To is empty, the only effect is that each VM with a
	// shared disk or none stops waiting for its last host. A host may also submit the command for its own VMs by setting
	// Host. An empty To then means any other host, for draining, and a non-empty To requests a balancing move.
	CommandMove CommandKind = "move"
	// CommandAbandon lets the VMs in Names start from their images if they wait for their disks, or for the hosts of
	// those.
	CommandAbandon CommandKind = "abandon"
	// CommandAccept lets the VMs in Names start with the disks in their places, although those may be outdated.
	CommandAccept CommandKind = "accept"
	// CommandDrain marks the hosts in Names as drained. They get no new VMs and migrate their VMs away.
	CommandDrain   CommandKind = "drain"
	CommandUndrain CommandKind = "undrain" // CommandUndrain lets the hosts in Names get VMs again.
	// CommandRelease reports that the stopped VMs in Names have exited on Host. It requires Version.
	CommandRelease CommandKind = "release"
	// CommandFail reports that Host cannot keep the VMs in Names running. It requires Version and Why.
	CommandFail CommandKind = "fail"
	// CommandAway reports that Host cannot start any VMs at present, and gives up the VMs in Names. It requires Version
	// and Why.
	CommandAway CommandKind = "away"
	CommandBack CommandKind = "back" // CommandBack reports that Host can start VMs again.
	// CommandMoved reports that Host has paused the VMs in Names and transferred them to Next. It requires Version. If
	// To names Next, Host keeps its paused copies until Next reports again (see handover.go).
	CommandMoved CommandKind = "moved"
	// CommandStay reports that the VMs in Names stay on Host, which ends their migration. It requires Version.
	CommandStay CommandKind = "stay"
	// CommandRun reports that Host runs the VMs in Names, so their previous hosts need not keep their disks in place. It
	// requires Version.
	CommandRun CommandKind = "run"

	// CommandRestore stops the VMs in Names, and records that the disk to use from now on is on the host To.
	CommandRestore CommandKind = "restore"

	// CommandDisk reports the state of the disks of the VMs in Names on Host. It requires Disk.
	CommandDisk CommandKind = "disk"
	// CommandFound reports that Host has the newest disks of the VMs in Names, which the table expects on the host To,
	// for example because To is its former name. It requires Disk.
	CommandFound CommandKind = "found"
	// CommandDismiss clears Record.Lost of the VMs in Names.
	CommandDismiss CommandKind = "dismiss"
	// CommandStable reports that the VMs in Names have run stably on Host, so earlier failures no longer count. It
	// requires Version.
	CommandStable CommandKind = "stable"
	// CommandYield is like CommandFail, but the fault is that of Host, so it does not count towards FailuresMax.
	CommandYield CommandKind = "yield"
	// CommandAdopt adds VMs that the table has forgotten, or knows only with an older disk. Use NewAdoption to create it.
	CommandAdopt CommandKind = "adopt"
)

// Command is a request to change the table. It is a command from an operator or, if Host is set, a host's report on its
// own VMs. The CommandKind constants describe the fields that each kind uses.
type Command struct {
	Kind  CommandKind `json:"kind"`
	Spec  *Spec       `json:"spec,omitempty"`
	Names string      `json:"names,omitempty"`
	Count int         `json:"count,omitempty"`
	// Key is the secret key for the VMs of a new cluster. An existing cluster keeps its key. The identities of
	// new VMs are derived from Key too, so every order that may create VMs should have a random one.
	Key  string `json:"key,omitempty"`
	Host string `json:"host,omitempty"`
	// To is the name of a destination host. In an order that may create VMs, it is a hostlist of the names that unknown
	// disks have. New VMs with these names get MarkUnusable.
	To string `json:"to,omitempty"`

	// Version lets Give ignore a delayed report from a host, such as one about an earlier run of a VM. Its meaning
	// depends on Kind:
	//
	//   - For CommandRelease, CommandAway and CommandStable, it is the version of the table on which the report is based.
	//   - For CommandFail, CommandYield, CommandMoved and CommandStay, it is the VM's Since in that table.
	//   - For CommandRun, it is the incarnation of Host. If Host has rejoined since, other hosts may have run the VM.
	Version uint64 `json:"version,omitempty"`
	Why     string `json:"why,omitempty"`

	// New VMs get addresses from Network, which the node that applies the command fills in. They get none of the
	// addresses in Taken, which hosts use on their bridges.
	Network Network      `json:"-"`
	Taken   []netip.Addr `json:"taken,omitempty"`

	Disk *DiskReport `json:"disk,omitempty"`
}

// About returns keys for the objects that the command affects, so that the leader can keep a delayed duplicate from
// undoing a later command. A key is the name of a cluster, which need not exist, "@" for the set of drained hosts, or
// "@" and a host's name for that host's availability. Other reports from hosts have no key, because Version already
// protects them.
func (o *Command) About() []string {
	switch {
	case o.Spec != nil:
		return []string{o.Spec.Name}
	case o.Kind == CommandAway || o.Kind == CommandBack:
		return []string{"@" + o.Host} // A cluster's name cannot contain "@".
	case o.Kind == CommandDrain || o.Kind == CommandUndrain:
		return []string{"@"}
	case o.Host != "":
		return nil
	}
	names, err := hostlist.Expand(o.Names)
	if err != nil { // Give reports the error.
		return nil
	}
	for i, name := range names {
		names[i] = strings.TrimRight(name, "0123456789")
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Give applies a command and returns the resulting table. It returns t itself if the command changes nothing.
func (t *Table) Give(o *Command) (*Table, error) {
	if o.Kind == CommandStop && (o.Count < 0 || o.Count > ShutdownMax) {
		return nil, fmt.Errorf("stop VMs: %d seconds for the shutdown: must be 0 to %d", o.Count, ShutdownMax)
	}
	next, err := t.give(o)
	if err != nil {
		return nil, err
	}
	return next.updateRecords(t, o), nil
}

// give is Give without the effect that commands about the placement have on the records.
func (t *Table) give(o *Command) (*Table, error) {
	switch o.Kind {
	case CommandDisk, CommandFound, CommandDismiss:
		return t.giveToRecords(o)
	case CommandAdopt:
		return t.adopt(o)
	case CommandCreate, CommandApply:
		return t.applySpec(o)
	case CommandScale:
		c := t.Cluster(o.Names)
		if c == nil {
			return nil, fmt.Errorf("scale %.80q: no such virtual cluster", o.Names)
		}
		s := c.Spec
		s.Count = o.Count
		return t.applySpec(&Command{Kind: CommandApply, Spec: &s, Network: o.Network, Taken: o.Taken})
	case CommandStart, CommandStop, CommandDelete, CommandAbandon, CommandAccept,
		CommandMove, CommandMoved, CommandStay, CommandRelease, CommandFail, CommandYield, CommandRun, CommandStable:
		return t.applyToNamed(o)
	case CommandRestore:
		if o.To == "" || len(o.To) > HostsMax || !printable(o.To) {
			return nil, fmt.Errorf("%s: invalid host name %.80q", o.Kind, o.To)
		}
		return t.applyToNamed(o)
	case CommandDrain, CommandUndrain:
		return t.drain(o)
	case CommandAway, CommandBack:
		return t.setAvailability(o)
	default:
		return nil, fmt.Errorf("unknown virtual cluster command %.80q", o.Kind)
	}
}

// applySpec creates or updates a cluster to match o.Spec.
func (t *Table) applySpec(o *Command) (*Table, error) {
	if o.Spec == nil {
		return nil, fmt.Errorf("%s a virtual cluster: the spec is missing", o.Kind)
	}
	s, err := o.Spec.normalize()
	if err != nil {
		return nil, err
	}
	if len(o.Key) > KeyMax {
		return nil, fmt.Errorf("virtual cluster %s: the key has %d bytes, but at most %d are allowed", s.Name, len(o.Key), KeyMax)
	}
	at, found := t.search(s.Name)
	had := 0
	switch {
	case found && t.Clusters[at].Spec == s:
		return t, nil
	case found && o.Kind == CommandCreate:
		return nil, fmt.Errorf("virtual cluster %s already exists with different settings: use apply to change it", s.Name)
	case found:
		had = len(t.Clusters[at].Machines)
	case len(t.Clusters) >= ClustersMax:
		return nil, fmt.Errorf("virtual cluster %s: the limit of %d virtual clusters has been reached", s.Name, ClustersMax)
	}
	if o.Kind == CommandApply && o.Count != 0 && o.Count != had {
		return nil, fmt.Errorf("virtual cluster %s: another command has changed the number of VMs from %d to %d: repeat this command",
			s.Name, o.Count, had)
	}
	if n := t.countVMs() - had + s.Count; n > MachinesMax {
		return nil, fmt.Errorf("virtual cluster %s: there would be %d VMs in total, but at most %d are allowed", s.Name, n, MachinesMax)
	}
	n := t.nextVersion()
	if !found {
		n.Clusters = slices.Insert(n.Clusters, at, Cluster{Key: o.Key})
	}
	c := &n.Clusters[at]
	c.Spec = s
	if err := n.scale(c, o); err != nil {
		return nil, fmt.Errorf("virtual cluster %s: %w", s.Name, err)
	}
	n.pruneHosts()
	return n, nil
}

// scale adds or removes VMs until the cluster has c.Count of them.
func (t *Table) scale(c *Cluster, o *Command) error {
	if len(c.Machines) >= c.Count {
		c.Machines = slices.Clone(c.Machines[:c.Count])
		return nil
	}
	old, ids := c.Machines, t.newIDAllocator(&o.Network, o.Taken)
	c.Machines = make([]Machine, 0, c.Count)
	free := c.Count - len(old)
	for number := 1; len(c.Machines) < c.Count; number++ {
		switch {
		case len(old) > 0 && old[0].Number == number:
			c.Machines, old = append(c.Machines, old[0]), old[1:]
		case free > 0:
			id, err := ids.next()
			if err != nil {
				return err
			}
			t.Made = id
			free--
			c.Machines = append(c.Machines, Machine{ID: id, Number: number})
		}
	}
	return nil
}

// selection is the part of one cluster that a command names.
type selection struct {
	whole    bool // whole is set if the command names the cluster itself.
	machines map[int]bool
}

func (c *selection) isEmpty() bool { return !c.whole && c.machines == nil }

func (c *selection) contains(m *Machine) bool { return c.whole || c.machines[m.Number] }

// resolve expands a hostlist into one selection for each cluster, and also returns the names that match nothing.
func (t *Table) resolve(list string) (chosen []selection, unknown []string, err error) {
	names, err := hostlist.Expand(list)
	if err != nil {
		return nil, nil, err
	}
	if len(names) == 0 {
		return nil, nil, errors.New("the list of names is empty")
	}
	chosen = make([]selection, len(t.Clusters))
	for _, name := range names {
		if i, found := t.search(name); found {
			chosen[i].whole = true
			continue
		}
		c, m := t.Machine(name)
		if m == nil {
			unknown = append(unknown, name)
			continue
		}
		i, _ := t.search(c.Name)
		if chosen[i].machines == nil {
			chosen[i].machines = make(map[int]bool)
		}
		chosen[i].machines[m.Number] = true
	}
	return chosen, unknown, nil
}

// Known splits a hostlist into the names of existing clusters and VMs, and the remaining names.
func (t *Table) Known(list string) (known, unknown string, err error) {
	_, others, err := t.resolve(list)
	if err != nil {
		return "", "", err
	}
	names, err := hostlist.Expand(list)
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(others, name) })
	return hostlist.Fold(names), hostlist.Fold(others), err
}

// applyToNamed applies a command to the VMs in o.Names.
func (t *Table) applyToNamed(o *Command) (*Table, error) {
	chosen, unknown, err := t.resolve(o.Names)
	if err != nil {
		return nil, fmt.Errorf("%s VMs: %w", o.Kind, err)
	}
	needsVMs := slices.Contains([]CommandKind{CommandStart, CommandStop, CommandMove, CommandAbandon, CommandAccept, CommandRestore}, o.Kind)
	if len(unknown) > 0 && needsVMs {
		return nil, fmt.Errorf("%s VMs: no such VM or virtual cluster: %.200s", o.Kind, hostlist.Fold(unknown))
	}
	if len(o.Why) > WhyMax || !printable(o.Why) {
		return nil, fmt.Errorf("%s VMs: the reason must be one line of UTF-8 with at most %d bytes", o.Kind, WhyMax)
	}
	if home := t.Home(o.Host); o.Kind == CommandRun && (home == nil || home.Incarnation != o.Version) {
		return t, nil
	}
	n := t.nextVersion()
	if o.startsMigrations() {
		n.Version += n.Version % 2 // The version becomes the number of the migrations, which must be even.
	}
	n.Clusters = n.Clusters[:0]
	changed := false
	for i := range t.Clusters {
		c := t.Clusters[i]
		if o.Kind == CommandDelete && chosen[i].whole {
			changed = true
			continue
		}
		if machines := o.applyToCluster(&c, &chosen[i], t.Records, n.Version); machines != nil {
			changed = true
			c.Machines, c.Count = machines, len(machines)
		}
		n.Clusters = append(n.Clusters, c)
	}
	if !changed {
		return t, nil
	}
	n.pruneHosts()
	return n, nil
}

// setAvailability applies a CommandAway or CommandBack. The VMs that the host gives up are stopped, and are placed
// elsewhere once the host has released them.
func (t *Table) setAvailability(o *Command) (*Table, error) {
	if o.Host == "" || len(o.Host) > HostsMax || !printable(o.Host) {
		return nil, fmt.Errorf("%s: invalid host name %.80q", o.Kind, o.Host)
	}
	n, err := t, error(nil)
	if o.Kind == CommandAway && o.Names != "" {
		if n, err = t.applyToNamed(o.asFromHost()); err != nil {
			return nil, err
		}
	}
	at, isAway := slices.BinarySearch(n.Away, o.Host)
	if isAway == (o.Kind == CommandAway) {
		return n, nil
	}
	if n == t {
		n = t.nextVersion()
	}
	n.Away = slices.Clone(n.Away)
	if isAway {
		n.Away = slices.Delete(n.Away, at, at+1)
	} else {
		n.Away = slices.Insert(n.Away, at, o.Host)
	}
	return n, nil
}

// start starts the VM at an operator's request. If the VM is still assigned to a host that lacks its local disk, that
// host would start it from the image. The VM then stays stopped as if that host had given up, so that it is placed
// again once the host has released it.
func (m *Machine) start(r *Record, version uint64) {
	switch isAwayFromDisk := m.Host != "" && m.Disk != "" && r.Disk.IsLocal(); {
	case !m.Stopped:
	case isAwayFromDisk:
		m.Since, m.Failed = max(m.Since, 1), Failure{1, m.Host, diskIsElsewhere}
	default:
		m.Stopped, m.Since, m.Failed, m.Anew = false, version, Failure{}, false
	}
}

// diskIsElsewhere is the Failure.Why of a VM that must leave its host in order to follow its disk.
const diskIsElsewhere = "its disk is on another host"

// endWait lets a VM that waits for its last host start on any host.
func (m *Machine) endWait() {
	if m.Host == "" && !m.Stopped {
		m.Anew = m.Disk != ""
	}
}

// stop stops the VM at an operator's request, in the table of the given version.
func (m *Machine) stop(version uint64) {
	if !m.Stopped || m.Failed.Hosts > 0 {
		m.halt(version, Failure{})
	}
}

// halt marks the VM as stopped in the table of the given version. The VM keeps its host until that host releases it.
func (m *Machine) halt(version uint64, why Failure) {
	m.Stopped, m.Since = true, version
	m.Next, m.Moving = "", false
	m.Failed = why
}

// applyReport applies a host's report on a VM that it should run. It ignores a report from any other host, and one
// about an earlier run.
func (m *Machine) applyReport(o *Command, version uint64) {
	switch {
	case m.Stopped, m.Host != o.Host:
	case o.Kind == CommandRun:
		m.Disk = ""
	case o.Version < m.Since:
	case o.Kind == CommandStable:
		m.Failed = Failure{}
	case o.Kind == CommandAway: // The failure count is set to 1, so that unavailable hosts never use up FailuresMax.
		m.halt(version, Failure{1, o.Host, o.Why})
	case o.Version != m.Since:
	case o.Kind == CommandYield:
		m.halt(version, Failure{1, o.Host, o.Why})
	default:
		m.halt(version, Failure{m.Failed.Hosts + 1, o.Host, o.Why})
	}
}

// applyToCluster applies the command to the selected VMs of one cluster, for a new table with the given version. It
// returns the cluster's new list of VMs, or nil if nothing changes.
func (o *Command) applyToCluster(c *Cluster, chosen *selection, records *Records, version uint64) []Machine {
	machines := c.Machines
	var updated []Machine // updated is nil until the first change, and a copy from then on.
	for i := range machines {
		m := machines[i]
		if !chosen.contains(&m) {
			if updated != nil {
				updated = append(updated, m)
			}
			continue
		}
		previous, deleted := m, false
		r, _ := records.find(m.ID)
		switch o.Kind {
		case CommandStart:
			m.start(&r, version)
		case CommandStop:
			m.stop(version)
		case CommandRestore:
			m.stop(version)
			m.Disk = o.To
			m.normalizeDisk()
		case CommandFail, CommandAway, CommandYield, CommandStable, CommandRun:
			m.applyReport(o, version)
		case CommandFound:
			if o.Finds(&r, &m) {
				m.followDisk(o, version)
			}
		case CommandRelease:
			if m.Stopped && m.Host == o.Host && o.Version >= m.Since {
				m.recordLastHost(c)
				m.Host = ""
			}
		case CommandMove:
			m.move(c, &r, o, version)
		case CommandAbandon:
			m.endWait()
		case CommandMoved, CommandStay:
			m.endMove(o)
		case CommandDelete:
			deleted = true
		}
		if updated == nil && (deleted || m != previous) {
			updated = append(make([]Machine, 0, len(machines)), machines[:i]...)
		}
		if updated != nil && !deleted {
			updated = append(updated, m)
		}
	}
	return updated
}
