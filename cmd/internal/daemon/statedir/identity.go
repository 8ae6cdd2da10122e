package statedir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/disk"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
)

// identity is the content of IdentityFile. These fields of the record have a file of their own, because releases before
// 0.7 would reject them in WholeRecordFile.
type identity struct {
	Founders record.FounderList `json:"founders"`
	Owner    record.Owner       `json:"owner"`
	// ClosedAt applies only to the instance ClosedIn, because an older release may have begun and closed another one.
	ClosedAt uint64 `json:"closed_at,omitempty"`
	ClosedIn uint32 `json:"closed_in,omitempty"`
	Hardware string `json:"hardware,omitempty"` // Hardware is the last hardwareID that a daemon could read.
}

// loadIdentity adds the fields in IdentityFile to a record. It also notices if the record is no original. The argument
// whole is the content of WholeRecordFile.
func loadIdentity(dir string, whole []byte, r *record.InstanceRecord) error {
	id := new(identity)
	text, err := loadRecordFile(dir, IdentityFile, id, id.Founders.Validate)
	if r.Founders, r.Owner = id.Founders, id.Owner; id.ClosedIn == r.Instance {
		r.ClosedAt = id.ClosedAt
	}
	if text == nil {
		id = nil
	}
	r.Owner.Copied = r.Owner.Copied || !isOriginal(dir, whole, id)
	return err
}

// saveIdentity writes IdentityFile if it has changed.
func saveIdentity(dir string, r *record.InstanceRecord) error {
	id := identity{Founders: r.Founders, Owner: r.Owner, Hardware: cmp.Or(hardwareID(), storedHardware(dir))}
	if r.Closed {
		id.ClosedAt, id.ClosedIn = r.ClosedAt, r.Instance
	}
	text, err := json.Marshal(id)
	if text = append(text, '\n'); err != nil || contains(dir, IdentityFile, text) && !disk.IsCopy(filepath.Join(dir, IdentityFile)) {
		return err
	}
	return disk.ReplaceOriginal(filepath.Join(dir, IdentityFile), text, Mode)
}

// setAside keeps a copy of the stored record before a blank one replaces it, which happens if the founder joins another
// cluster. The record may contain the only copy of a VM table.
func setAside(dir string) error {
	var stored wholeRecord
	text, err := loadRecordFile(dir, WholeRecordFile, &stored, stored.Validate)
	if err != nil {
		return err // A record that cannot be read must not be replaced.
	}
	if stored.Instance == 0 {
		return nil // The record is missing or blank, so there is nothing to keep.
	}
	if err := disk.ReplaceDurably(filepath.Join(dir, FormerRecordFile), text, Mode); err != nil {
		return err
	}
	return disk.Remove(filepath.Join(dir, ReservedFile))
}

// lastFounders is the content of foundersFile, which only nodes other than founders write.
type lastFounders struct {
	Cluster  string             `json:"cluster"`
	Founders record.FounderList `json:"founders"`
}

// loadFounders returns the list of founders that the node has last known under the cluster's present name, or zero.
func loadFounders(dir, cluster string) record.FounderList {
	var last lastFounders
	text, err := Read(dir, foundersFile)
	if err != nil || decodeStrict(text, &last) != nil || last.Cluster != cluster || last.Founders.Validate() != nil {
		return record.FounderList{}
	}
	return last.Founders
}

// saveFounders writes the list of founders, or deletes the file if there is no list.
func saveFounders(dir, cluster string, l *record.FounderList) (err error) {
	if l.Drawn != 0 {
		err = Save(dir, foundersFile, lastFounders{cluster, *l})
	} else {
		err = os.Remove(filepath.Join(dir, foundersFile))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("save the list of founders: %w", err)
	}
	return nil
}

// Recall reads what earlier daemons have stored into the protocol's configuration, and reports whether the node is a
// founder (see control.Recall). A damaged record is an error only if the file names this node as a founder.
func Recall(cfg *config.Config, c *protocol.HostConfig) (isFounder bool, err error) {
	if c.Record, err = LoadRecord(cfg.StateDir); err != nil && cfg.Founder() {
		return false, err
	}
	c.Record.Owner.Copied = c.Record.Owner.Copied || isClone(cfg.StateDir, c.Record.Owner, cfg.Node)
	isDamaged, cache := err != nil, LoadCache(cfg)
	if isDamaged { // A founder could not replace the record, so the node must stay an ordinary member.
		cache.Founders = record.FounderList{}
	}
	c.Held, c.Departures, c.LastFounders = cache.Held, cache.Departures, cache.Founders
	r, isFounder := control.Recall(&c.Config)
	if isFounder {
		c.Record, c.LastFounders = r, record.FounderList{}
	}
	return isFounder, nil
}
