package sim

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
)

// This file plays an administrator who changes the founders without giving every node the new file, reuses hosts of
// other clusters, clones hosts and restores backups.

// administration is what the world remembers of that work.
type administration struct {
	// files lists the founders of each configuration file that has been replaced.
	files [][]*host
	// identity is the cluster's identity, from the first record that has one.
	identity record.Identity
}

// drawFounders returns the options of a run in which the list of founders changes during other faults.
func drawFounders(seed uint64) Options {
	return drawAdministration(seed, 0x666f756e64657273, faultFounders, faultFounders, faultFounders, faultUpdate, faultUpdate)
}

// drawRecords returns the options of a run in which hosts return with records that are not their own, or not their
// latest.
func drawRecords(seed uint64) Options {
	o := drawAdministration(seed, 0x7265636f726473, faultLeftover, faultLeftover, faultClone, faultRestore, faultRestore, faultFounders)
	if seed%4 != 0 {
		return o
	}
	r := rand.New(rand.NewPCG(seed, 0x6261636b757073))
	o.Plan = []Injection{}
	o.planPowerFailures(r)
	for i := range o.Plan { // Founders return from a backup instead of with an empty disk.
		if m := &o.Plan[i]; m.Fault == faultReinstall {
			m.Fault, m.B, m.Number = faultRestore, r.IntN(o.Founders), r.Uint32()
		}
	}
	return o
}

// drawAdministration mixes the given faults with power failures, partitions and shutdowns.
func drawAdministration(seed, stream uint64, faults ...Fault) Options {
	r := rand.New(rand.NewPCG(seed, stream))
	o := drawSite(r, seed)
	o.LacksFounder, o.Administered = false, true
	o.Held, o.HeldMax, o.MessageLoss = pick(r, 0, 0, 0.2), 2*time.Second, pick(r, 0, 0, 0.1)
	faults = append(faults, faultBlackout, faultBlackout, faultCrash, faultCrash, faultSplit, faultSplit, faultRepair, faultShutdown)
	at := 3 * time.Second // The root assigns the seats.
	for range 4 + r.IntN(12) {
		m := o.drawSiteFault(r, pick(r, faults...), at)
		m.B, m.Number = r.IntN(o.Hosts), r.Uint32()
		if m.Fault == faultFounders {
			m.Which = pick(r, m.Which, m.Which|o.drawSide(r), 1<<o.Hosts-1, 1<<o.Hosts-1)
		}
		if o.Plan = append(o.Plan, m); m.Fault == faultSplit && r.IntN(2) == 0 { // The side that was off returns alone.
			o.Plan = append(o.Plan, Injection{At: at, Fault: faultBlackout, Which: m.Which, For: r.Float64() / 4})
		}
		at += pick(r, logUniform(r, time.Millisecond, 3*time.Second), logUniform(r, 3*time.Second, 30*time.Second))
	}
	o.Safety = int(at/o.Interval) + 1
	return o
}

// founders returns the founders in the host's configuration file.
func (h *host) founders() []*host {
	if h.oldFile != nil {
		return h.oldFile
	}
	return h.w.ranked[:h.w.Founders]
}

// contacts returns the contacts in the host's configuration file.
func (h *host) contacts() []*host {
	if h.oldFile != nil {
		return h.oldFile
	}
	return h.w.ranked[:h.w.Contacts]
}

// nameFounders writes a new configuration file, which no host has yet. Its contacts are its founders.
func (w *World) nameFounders(founders ...*host) {
	old := slices.Clone(w.ranked[:w.Founders])
	for _, h := range w.hosts {
		if h.oldFile == nil {
			h.oldFile = old
		}
	}
	w.administration.files = append(w.administration.files, old)
	others := slices.DeleteFunc(slices.Clone(w.ranked), func(h *host) bool { return slices.Contains(founders, h) })
	w.ranked, w.Founders, w.Contacts = slices.Concat(founders, others), len(founders), len(founders)
	for rank, h := range w.ranked {
		h.rank = rank
	}
}

// updateFile gives a host the newest configuration file, and restarts its daemon if that has another one.
func (h *host) updateFile() {
	if h.oldFile != nil {
		h.oldFile = nil
		h.killDaemon()
		h.startDaemon()
	}
}

// changeFounders replaces one founder, or draws a whole new list, and gives the file to some hosts. Each founder needs
// a disk. It must also have been a member, or a majority of them could be a new cluster for all they know.
func (w *World) changeFounders(r *rand.Rand, updated []*host) {
	fit := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.isInMemory || !h.knowsCluster() })
	r.Shuffle(len(fit), func(i, j int) { fit[i], fit[j] = fit[j], fit[i] })
	next := slices.Clone(w.ranked[:w.Founders])
	switch {
	case len(fit) == 0 || slices.ContainsFunc(next, func(h *host) bool { return !slices.Contains(fit, h) }):
		return
	case r.IntN(2) == 0:
		next = fit[:min(pick(r, 1, 2, 3, 3, 3, 5), len(fit))]
	case !slices.Contains(next, fit[0]):
		next[r.IntN(len(next))] = fit[0]
	}
	w.nameFounders(next...)
	for _, h := range updated {
		h.updateFile()
	}
}

// knowsCluster reports whether the host's own files name the cluster's identity.
func (h *host) knowsCluster() bool {
	r := h.record()
	if h.lastFounders.Identity() != 0 {
		r = record.InstanceRecord{Founders: h.lastFounders}
	} else if h.isCopy || r.Owner.Copied || r.Owner.Node != h.name {
		return false
	}
	return r.Founders.Identity() == h.w.administration.identity
}

// mayLoseFiles reports whether the guarantees allow the host to lose its files now. No other founder of any file may
// lack its own, the list of founders must not be changing, and no file may rest on this host and at most one more.
func (h *host) mayLoseFiles() bool {
	w := h.w
	current := w.ranked[:w.Founders]
	for _, founders := range append(slices.Clone(w.administration.files), current) {
		lacksFiles := func(o *host) bool { return o != h && !o.knowsCluster() }
		if slices.Contains(founders, h) && (len(founders) < 3 || slices.ContainsFunc(founders, lacksFiles)) {
			return false
		}
	}
	return !slices.ContainsFunc(current, func(o *host) bool {
		r := o.record()
		return r.Instance == 0 || len(r.Votes) > 0 || !r.Founders.Is(namesOfHosts(current))
	})
}

func namesOfHosts(hosts []*host) (names []string) {
	for _, h := range hosts {
		names = append(names, h.name)
	}
	return names
}

// replaceFiles boots the host with other files in its state_dir, if the guarantees allow that.
func (h *host) replaceFiles(record []byte, isCopy bool) {
	if !h.mayLoseFiles() {
		return
	}
	h.powerOff()
	h.emptyStateDir()
	h.disk, h.isCopy = record, isCopy
	h.powerOn()
}

// dropForeignRecord empties the state_dir of a host that has the record of another cluster, as the manual says. That
// host need not be a founder.
func (h *host) dropForeignRecord() {
	if r := h.record(); h.w.Administered && r.Founders.Identity().Contradicts(h.w.administration.identity) {
		h.killDaemon()
		h.emptyStateDir()
	}
}

// pilotRecord returns what the host has stored as a founder of another cluster. That cluster may have had the same
// name, or an older release, whose record has no identity. A founder cannot tell the latter from its own record.
func (h *host) pilotRecord(r *rand.Rand) []byte {
	instance := 1 + r.Uint32N(4)
	pilot := record.InstanceRecord{
		Instance: instance, Generation: 1, Epoch: 1 + r.Uint64N(500), Settled: true, Closed: r.IntN(2) == 0, Tried: instance, TriedGeneration: 1,
	}
	names := pick(r, []string{h.name}, []string{h.name, "pilot1", "pilot2"})
	for _, name := range names {
		pilot.Voters = append(pilot.Voters, record.Voter{Name: name, RPC: name + ":7746"})
		h.w.formerAddresses = append(h.w.formerAddresses, name+":7746")
	}
	if h.wasEverFounder() || r.IntN(3) != 0 {
		pilot.Founders = record.FounderList{Drawn: record.Identity(r.Uint64() | 1), Names: names}
		pilot.Founders.Version.Instance = 1
		pilot.Owner = record.Owner{Cluster: pick(r, "pilot", clusterName), Node: h.name}
	}
	text, _ := json.Marshal(&pilot) // A struct of plain fields always encodes.
	return text
}

func (h *host) wasEverFounder() bool {
	return h.rank < h.w.Founders || slices.Contains(slices.Concat(h.w.administration.files...), h)
}

// administer applies the injections of this file.
func (w *World) administer(h *host, m Injection) {
	switch r := rand.New(rand.NewPCG(uint64(m.Number), 0)); m.Fault {
	case faultFounders:
		w.changeFounders(r, w.hostsOf(m.Which))
	case faultUpdate:
		for _, h := range w.hostsOf(m.Which) {
			h.updateFile()
		}
	case faultLeftover:
		h.replaceFiles(h.pilotRecord(r), false)
	case faultClone: // An image of a whole disk is not marked as a copy.
		if original := w.ranked[m.B%w.Founders]; original != h {
			h.replaceFiles(original.disk, h.wasEverFounder() || m.For < 0.5)
		}
	case faultRestore:
		if h = w.ranked[m.B%w.Founders]; len(h.backups) > 0 {
			h.replaceFiles(pick(r, h.backups...), true)
		}
	}
}

// recall reads state_dir into a configuration as a starting daemon does. A founder then rewrites its record.
func (h *host) recall(c *protocol.Config) {
	c.Record, c.LastFounders = h.record(), h.lastFounders
	c.Record.Owner.Copied = c.Record.Owner.Copied || h.isCopy
	if r, isFounder := control.Recall(c); isFounder && (h.isCopy || h.lastFounders.Drawn != 0) {
		h.store(&r)
	}
}

// checkIdentity checks that the cluster keeps its identity, unless no running host has a record of it.
func (h *host) checkIdentity(r *record.InstanceRecord) {
	a, id := &h.w.administration, r.Founders.Identity()
	hasRecord := func(o *host) bool {
		r := o.record()
		return o.up && !o.hasObsoleteRecord() && r.Instance != 0 && r.Founders.Identity() == a.identity && !r.Owner.Copied
	}
	before := h.record()
	switch {
	case id == 0 || id == a.identity || id == before.Founders.Identity() || r.Instance == 0:
	case a.identity != 0 && slices.ContainsFunc(h.w.hosts, hasRecord):
		h.w.fail("G3", "%s records the identity %v, but the cluster has %v", h.name, id, a.identity)
	default:
		a.identity = id
	}
}

// hasNewestFounders reports whether all founders of the newest file have stored that list.
func (w *World) hasNewestFounders() bool {
	founders := w.ranked[:w.Founders]
	return !slices.ContainsFunc(founders, func(h *host) bool { r := h.record(); return !r.Founders.Is(namesOfHosts(founders)) })
}
