package kernel

import (
	"fmt"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// This file holds the code that exists only to adopt the pins and attachments of older releases.

// firstReleaseLayout is the layout hash of release 0.1, which does not pin mapLayout. firstReleaseFields is the layout
// of its registers.
const firstReleaseLayout = 0x9b50e641ccbaa19d

var firstReleaseFields = plane.Layout{
	"version": {0, 4}, "state": {4, 4}, "cluster": {8, 8}, "incarnation": {16, 8}, "instance": {24, 4},
	"group": {28, 2}, "slot": {30, 2}, "level": {32, 1}, "key": {33, 1}, "newest": {34, 1},
	"keys": {40, 8}, "rosters": {48, 32}, "promised": {80, 8}, "accepted.ballot": {88, 8},
	"accepted.seq": {96, 8}, "accepted.digest": {104, 8}, "accepted.roster": {112, 8},
	"accepted.new_members.word": {120, 32}, "accepted.old_members.word": {152, 32}, "committed.ballot": {184, 8},
	"committed.seq": {192, 8}, "committed.digest": {200, 8}, "committed.roster": {208, 8},
	"committed.members.word": {216, 32}, "epoch": {248, 8}, "epoch_digest": {256, 8}, "beat_ballot": {264, 8},
	"beat_round": {272, 8}, "beat_at": {280, 8}, "beat_rails": {288, 32}, "echoed": {320, 32},
	"lease_until": {352, 8}, "upper_until": {360, 8}, "below.seq": {368, 8}, "below.digest": {376, 8},
	"below.members.word": {384, 32}, "below.generation": {416, 2}, "below.group": {418, 2},
	"interval_us": {424, 4}, "lease_us": {428, 4}, "rounds": {432, 4},
	"silence_us": {436, 4}, "heard.word": {440, 32}, "stale.word": {472, 32}, "accused.word": {504, 32},
	"away": {536, 4}, "agent_at": {544, 8}, "health": {552, 4}, "orphaned": {556, 4},
}

// removeDuplicateEntry leaves exactly one entry program on a rail, and upgrades a filter to tcx if it can. Release
// 0.1 does not know tcx, so after a rollback it adds a filter or an XDP link next to the tcx link. A crash during
// a change of the attach mode also leaves two. Errors are ignored, because the duplicate is harmless.
func (k *Plane) removeDuplicateEntry(dir string, r *railState, d *attachRecord) {
	unused := pinTCXLink
	if d.Attach == modeTC {
		unused = pinXDPLink
	}
	removeLink(filepath.Join(dir, pinOf(unused, r.number)))
	if d.Attach == modeTC && r.handle.link == nil && k.attachTCX(dir, r) != nil {
		return
	}
	if removeFilter(dir, r.number, d) == nil {
		writeRecord(k.record, r.number, *d) // If this fails, Detach only checks one more qdisc.
	}
}

// mayHaveEthernetEntry reports whether the rail's device has no Ethernet headers but may have the entry program for
// Ethernet, which finds no frames there. Release 0.1 attaches that program to any device, and a bond can change its
// type.
func (r *railState) mayHaveEthernetEntry(dir string) bool {
	if r.Link.Layer().Ethernet {
		return false
	}
	filter, err := ebpf.LoadPinnedProgram(filepath.Join(dir, pinOf(pinTCFilter, r.number)), nil)
	if err != nil {
		return true // Looking up a link's program needs CAP_SYS_ADMIN, but replacing that program loses no frame.
	}
	defer filter.Close()
	info, err := filter.Info()
	return err != nil || info.Name != progTCIPEntry
}

// widenRecord returns an attach record with room for all rails. It replaces and repins a record with a single entry,
// which only builds from before release 0.1 create.
func widenRecord(m *ebpf.Map, dir string) (*ebpf.Map, error) {
	if m.MaxEntries() == rules.RailsMax {
		return m, nil
	}
	d, err := readRecord(m, 0)
	if err != nil {
		return m, err
	}
	wide, err := newRecordMap()
	if err != nil {
		return m, err
	}
	if err = writeRecord(wide, 0, d); err == nil {
		err = replacePin(dir, mapRecord, wide)
	}
	if err != nil {
		wide.Close()
		return m, fmt.Errorf("enlarge %s for more rails: %w", mapRecord, err)
	}
	m.Close()
	return wide, nil
}

// releasedNodeStates is the number of values of enum rc_node_state that are part of the releases' layout hash.
const releasedNodeStates = 12

// layoutValues returns the values of an enum that are part of the layout. No program reads a node's state, so a new
// state must not cause a migration. The states of the releases still count, so that their pinned maps need none either.
func layoutValues(t *btf.Enum) []btf.EnumValue {
	if t.Name == "rc_node_state" {
		return t.Values[:releasedNodeStates+1] // The last one is the number of states in the releases.
	}
	return t.Values
}
