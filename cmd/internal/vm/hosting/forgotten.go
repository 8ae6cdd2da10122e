package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// A VM is forgotten if a host has its description, and the table has no record of it, or only one from before that host
// ran its guest. That happens if the founders lose their disks or return to a snapshot. Only an operator's command
// recovers such VMs, because no node can know whether the table is lost permanently, or whether the cluster that has it
// still runs them elsewhere.

// recoverKind is the kind of the command that recovers forgotten VMs.
const recoverKind = "recover"

// descriptionsFor returns the descriptions of the VMs whose newest state is on the given host. The result is not nil.
func descriptionsFor(t *virtual.Table, host string) []publish.VirtualDescription {
	descriptions := []publish.VirtualDescription{}
	for c, m := range allVMs(t) {
		if m.DiskHost() == host {
			r := t.RecordOf(c, m)
			descriptions = append(descriptions, publish.VirtualDescription{
				ID: m.ID, Identity: identityText(r.Identity), Table: t.Excerpt(c, m).Encode(), Serial: r.Disk.Serial, Revision: r.Disk.Revision,
			})
		}
	}
	return descriptions
}

// isForgotten reports whether the records lack the VM that a host has reported, or the guest's latest run.
func isForgotten(d *publish.VirtualDescription, records publish.VirtualRecords) bool {
	return !records.Knows(d) || (d.Ahead && records.Predates(d))
}

// claim is a host's claim to a forgotten VM.
type claim struct {
	virtual.Claim
	cluster *virtual.Cluster
	name    string
	id      uint64
	record  virtual.Record
	runs    bool
}

// isKnownTo reports whether the claimed VM exists in t, where it then has an outdated record.
func (c *claim) isKnownTo(t *virtual.Table) bool {
	cluster, m := t.Machine(c.name)
	return m != nil && m.ID == c.id && t.RecordOf(cluster, m).Identity == c.record.Identity
}

// claimsIn returns the claims in a host's descriptions. It omits the VMs that are not forgotten, and any description
// that is damaged.
func claimsIn(host string, descriptions []publish.VirtualDescription, records publish.VirtualRecords) (claims []claim) {
	for _, d := range descriptions {
		if !isForgotten(&d, records) {
			continue
		}
		t, err := virtual.Parse(d.Table)
		if err != nil || len(t.Clusters) != 1 || len(t.Clusters[0].Machines) != 1 || t.Records == nil {
			continue
		}
		c, m := &t.Clusters[0], &t.Clusters[0].Machines[0]
		claims = append(claims, claim{virtual.Claim{Host: host, Excerpt: t}, c, c.MachineName(m), m.ID, t.RecordOf(c, m), d.Runs})
	}
	return claims
}

func namesOf(claims []claim) (names []string) {
	for i := range claims {
		names = append(names, claims[i].name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// forgottenHere returns the descriptions of this host's forgotten VMs, or an error if this node cannot know them.
func (s *Hosting) forgottenHere() ([]publish.VirtualDescription, error) {
	s.mu.Lock()
	descriptions, hasReport := slices.Clone(s.descriptions), s.reports != nil
	s.mu.Unlock()
	in := s.Installed()
	if in == nil || !hasReport {
		return nil, errors.New("the host has no view, or its rollcall-vmd has not reported")
	}
	if valid, _ := s.Lease(in.Cluster); !valid {
		return nil, errors.New("the host has no valid view")
	}
	if len(descriptions) == 0 {
		return nil, nil
	}
	records := recordsIn(s.Table(), &s.Config.Virtual)
	return slices.DeleteFunc(descriptions, func(d publish.VirtualDescription) bool { return !isForgotten(&d, records) }), nil
}

// Forgotten returns the names of this host's forgotten VMs.
func (s *Hosting) Forgotten() []string {
	descriptions, _ := s.forgottenHere() // The causes of an error have warnings of their own.
	return namesOf(claimsIn(s.Config.Node, descriptions, nil))
}

// gatherClaims asks all hosts for the VMs that the table t lacks. silent lists the hosts that have not answered.
func (s *Hosting) gatherClaims(ctx context.Context, top *view.Group, t *virtual.Table) (claims []claim, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeNode].All)
	defer cancel()
	hosts, silent := s.hostsToAsk(top)
	type answer struct {
		descriptions []publish.VirtualDescription
		err          error
	}
	records := recordsIn(t, &s.Config.Virtual)
	survey.QueryAll(hosts, func(host rules.Entry) (a answer) {
		if host.Name == s.Config.Node {
			a.descriptions, a.err = s.forgottenHere()
		} else {
			a.descriptions, a.err = s.AskForgotten(ctx, s.DaemonOf(host.Name).RPC)
		}
		return a
	}, func(host rules.Entry, a answer) {
		if a.err != nil {
			silent = append(silent, host.Name)
		}
		claims = append(claims, claimsIn(host.Name, a.descriptions, records)...)
	})
	return claims, silent
}

// clusterOf returns the virtual cluster that a command creates, changes or scales, and whether it gets new VMs.
func clusterOf(o *virtual.Command, t *virtual.Table) (name string, grows bool) {
	name, count := o.Names, o.Count
	if o.Spec != nil {
		name, count = o.Spec.Name, o.Spec.Count
	}
	existing := t.Cluster(name)
	return name, existing == nil || count > existing.Count
}

// unknownNamesakes returns a hostlist of the VMs of a virtual cluster whose names the unknown disks of any host have.
func (s *Hosting) unknownNamesakes(ctx context.Context, top *view.Group, cluster string) string {
	disks, _ := s.gatherDisks(ctx, top) // A silent host must not prevent all new VMs.
	var names []string
	for _, d := range disks {
		if d.Reason == publish.RetainedUnknown && strings.TrimRight(d.Machine, "0123456789") == cluster {
			names = append(names, d.Machine)
		}
	}
	slices.Sort(names)
	return hostlist.Fold(slices.Compact(names))
}

// protectForgotten keeps the new VMs of a command away from the names, IDs and addresses of forgotten VMs.
func protectForgotten(claims []claim, t *virtual.Table, network netip.Prefix, o *virtual.Command) error {
	name, grows := clusterOf(o, t)
	for _, c := range claims {
		if grows && c.cluster.Name == name {
			return fmt.Errorf("virtual cluster %s: %s still has %s, which the cluster has forgotten: run rollcall vc recover first",
				name, c.Host, c.name)
		}
		o.Taken = append(o.Taken, c.record.Address(c.id, network).Addr(), virtual.AddressOf(c.id, network))
	}
	slices.SortFunc(o.Taken, netip.Addr.Compare)
	o.Taken = slices.Compact(o.Taken)
	return nil
}

// parallelAdoptions limits the commands that submitAdoptions submits at the same time.
const parallelAdoptions = 8

// recoverVMs adds the forgotten VMs to the table. A VM that cannot be recovered does not hold up the others.
func (s *Hosting) recoverVMs(ctx context.Context, top *view.Group, o publish.VirtualOrder) error {
	t := s.Table()
	claims, silent := s.gatherClaims(ctx, top, t)
	if len(silent) > 0 && !o.Partial {
		return fmt.Errorf("recover VMs: %.200s did not answer, and may have further VMs or newer disks: start both services there, or add --partial",
			hostlist.Fold(silent))
	}
	claims, err := selectClaims(claims, o.Names, t)
	if err != nil {
		return fmt.Errorf("recover VMs: %w", err)
	}
	winners, undecided := decideClaims(claims, o.To)
	commands, blocked := adoptionsFor(s.Config.Node, winners, t, s.Config.Virtual.Addresses)
	if !o.DryRun {
		if err := s.releaseOutdated(ctx, winners, t); err != nil {
			return fmt.Errorf("recover VMs: %w; their forgotten guests are unharmed, so repeat the command", err)
		}
		if err := s.submitAdoptions(ctx, commands); err != nil {
			return err
		}
	}
	if problems := append(undecided, blocked...); len(problems) > 0 {
		return fmt.Errorf("%w (%d VMs in all are not recovered, and any others are)", problems[0], len(problems))
	}
	return nil
}

// releaseOutdated stops the claimed VMs that t knows, and waits until their hosts in t have released them. Those hosts
// may have started an older disk, and a VM must not run twice. The stop does not affect the claimants' fenced guests.
func (s *Hosting) releaseOutdated(ctx context.Context, winners []claim, t *virtual.Table) error {
	names := namesOf(slices.DeleteFunc(slices.Clone(winners), func(c claim) bool { return !c.isKnownTo(t) }))
	if len(names) == 0 {
		return nil
	}
	if err := s.client.submit(ctx, &virtual.Command{Kind: virtual.CommandStop, Names: hostlist.Fold(names)}); err != nil {
		return err
	}
	for _, name := range names {
		if err := s.waitUntilReleased(ctx, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (s *Hosting) submitAdoptions(ctx context.Context, commands []*virtual.Command) error {
	var submitted errgroup.Group
	submitted.SetLimit(parallelAdoptions)
	for _, o := range commands {
		submitted.Go(func() error { return s.client.submit(ctx, o) })
	}
	return submitted.Wait()
}

// selectClaims returns the claims to the VMs and virtual clusters in a hostlist, or all claims if the list is empty.
func selectClaims(claims []claim, list string, t *virtual.Table) ([]claim, error) {
	names, err := hostlist.Expand(list)
	if err != nil || len(names) == 0 {
		return claims, err
	}
	for _, name := range names {
		_, known := t.Machine(name)
		isClaimed := slices.ContainsFunc(claims, func(c claim) bool { return c.name == name || c.cluster.Name == name })
		if !isClaimed && known == nil && t.Cluster(name) == nil {
			return nil, fmt.Errorf("no host has %.80s: rollcall vc disks names the forgotten VMs", name)
		}
	}
	return slices.DeleteFunc(claims, func(c claim) bool { return !slices.Contains(names, c.name) && !slices.Contains(names, c.cluster.Name) }), nil
}

// compareClaims returns a negative number if a is the better of two claims to one VM. The newer disk wins, and then the
// running guest, and then the host that the operator prefers.
func compareClaims(a, b *claim, preferred string) int {
	first := func(forA, forB bool) int {
		switch {
		case forA == forB:
			return 0
		case forA:
			return -1
		}
		return 1
	}
	return cmp.Or(
		first(b.record.Disk.IsOlderThan(&a.record.Disk), a.record.Disk.IsOlderThan(&b.record.Disk)),
		first(a.runs, b.runs),
		first(a.Host == preferred, b.Host == preferred),
	)
}

// decideClaims returns the best claim to each VM, and an error for each VM whose best claims are equal.
func decideClaims(claims []claim, preferred string) (winners []claim, undecided []error) {
	byVM := func(a, b claim) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(identityText(a.record.Identity), identityText(b.record.Identity)))
	}
	slices.SortFunc(claims, func(a, b claim) int {
		return cmp.Or(byVM(a, b), compareClaims(&a, &b, preferred), cmp.Compare(a.Host, b.Host))
	})
	for i, c := range claims {
		switch {
		case i > 0 && byVM(claims[i-1], c) == 0: // A better claim precedes this one.
		case i+1 < len(claims) && byVM(c, claims[i+1]) == 0 && compareClaims(&c, &claims[i+1], preferred) == 0:
			undecided = append(undecided, fmt.Errorf("recover %s: %s and %s have equal claims to it: choose one with --host",
				c.name, c.Host, claims[i+1].Host))
		default:
			winners = append(winners, c)
		}
	}
	return winners, undecided
}

// adoptionsFor returns one command for each virtual cluster of the winners. It returns an error for each VM whose name,
// ID or address belongs to another VM by now.
func adoptionsFor(node string, winners []claim, t *virtual.Table, network netip.Prefix) (commands []*virtual.Command, blocked []error) {
	owners, keys := map[any]string{}, map[string]string{}
	for c, m := range allVMs(t) {
		name := c.MachineName(m)
		owners[name], owners[m.ID], owners[new(t.RecordOf(c, m)).Address(m.ID, network).Addr()] = name, name, name
	}
	for _, c := range t.Clusters {
		keys[c.Name] = c.Key
	}
	// Running guests come first, so that they win any conflict and supply their cluster's spec.
	running := slices.DeleteFunc(slices.Clone(winners), func(c claim) bool { return !c.runs })
	others := slices.DeleteFunc(slices.Clone(winners), func(c claim) bool { return c.runs })
	byCluster := map[string][]virtual.Claim{}
	for _, c := range append(running, others...) {
		address := c.record.Address(c.id, network).Addr()
		rival := cmp.Or(owners[c.name], owners[c.id], owners[address])
		if key, exists := keys[c.cluster.Name]; exists && key != c.cluster.Key {
			rival = c.cluster.Name
		}
		if rival != "" && !c.isKnownTo(t) {
			blocked = append(blocked, fmt.Errorf("recover %s from %s: the present %s has its name, ID or address: delete that first",
				c.name, c.Host, rival))
			continue
		}
		owners[c.name], owners[c.id], owners[address], keys[c.cluster.Name] = c.name, c.name, c.name, c.cluster.Key
		byCluster[c.cluster.Name] = append(byCluster[c.cluster.Name], c.Claim)
	}
	for _, claims := range byCluster {
		commands = append(commands, virtual.NewAdoption(node, claims))
	}
	return commands, blocked
}
