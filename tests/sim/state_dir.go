package sim

import (
	"encoding/json"
	"math/rand/v2"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// stateDir holds the files from which a daemon takes protocol state at its start (see docs/reference/files.md).
type stateDir struct {
	disk         []byte                        // disk holds a founder's encoded record.
	isCopy       bool                          // isCopy is set if the record's file was copied or restored.
	lastFounders record.FounderList            // lastFounders is founders.json.
	held         [rules.Places][]*rules.Roster // held is rosters.json.
	departures   []protocol.Departure          // departures is departures.json, which only the same boot reads.
	staysOut     bool                          // staysOut is set if left.json exists.
	isInMemory   bool                          // isInMemory is set if the host has no disk.
}

// drawDisks chooses the hosts that have no disk. These are none, about half or all of the hosts that are not founders.
func (w *World) drawDisks() {
	r := rand.New(rand.NewPCG(w.Seed, 0x6469736b73))
	share := pick(r, 0, 0.5, 1)
	for _, h := range w.ranked[w.Founders:] {
		h.isInMemory = r.Float64() < share
	}
}

// record returns the founder's record from the disk.
func (d *stateDir) record() (r record.InstanceRecord) {
	if d.disk != nil {
		_ = json.Unmarshal(d.disk, &r) // write stored valid JSON.
	}
	return r
}

// emptyStateDir deletes all files, as a reinstallation does.
func (d *stateDir) emptyStateDir() { *d = stateDir{isInMemory: d.isInMemory} }

// loseVolatileFiles discards the files that a power failure destroys.
func (d *stateDir) loseVolatileFiles() {
	if d.departures = nil; d.isInMemory {
		d.emptyStateDir()
	}
}
