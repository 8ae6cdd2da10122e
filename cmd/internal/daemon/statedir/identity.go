package statedir

import (
	"cmp"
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

// identity is the content of IdentityFile, which holds the fields of the record that rarely change.
type identity struct {
	Founders record.FounderList `json:"founders"`
	Owner    record.Owner       `json:"owner"`
	// ClosedAt applies only to the instance ClosedIn, because RecordFile is written separately and may show another one.
	ClosedAt uint64 `json:"closed_at,omitempty"`
	ClosedIn uint32 `json:"closed_in,omitempty"`
	Hardware string `json:"hardware,omitempty"` // Hardware is the last hardwareID that a daemon could read.
}

// loadIdentity returns the content of IdentityFile, or nil if the file does not exist.
func loadIdentity(dir string) (*identity, error) {
	id := new(identity)
	text, err := loadRecordFile(dir, IdentityFile, id, id.Founders.Validate)
	if text == nil {
		return nil, err
	}
	return id, nil
}

// withIdentity completes the content of RecordFile with that of IdentityFile, which may be nil.
func withIdentity(r record.InstanceRecord, id *identity, isOriginal bool) record.InstanceRecord {
	id = cmp.Or(id, new(identity))
	r.Founders, r.Owner = id.Founders, id.Owner
	r.Owner.Copied = r.Owner.Copied || !isOriginal
	if id.ClosedIn == r.Instance {
		r.ClosedAt = id.ClosedAt
	}
	return r
}

// withoutIdentity returns the record without the fields that IdentityFile holds.
func withoutIdentity(r *record.InstanceRecord) record.InstanceRecord {
	rest := *r
	rest.Founders, rest.Owner, rest.ClosedAt = record.FounderList{}, record.Owner{}, 0
	return rest
}

// identityOf returns what IdentityFile must hold for a record.
func identityOf(dir string, r *record.InstanceRecord) *identity {
	id := &identity{Founders: r.Founders, Owner: r.Owner, Hardware: cmp.Or(hardwareID(), storedHardware(dir))}
	if r.Closed {
		id.ClosedAt, id.ClosedIn = r.ClosedAt, r.Instance
	}
	return id
}

// holdsIdentity reports whether IdentityFile is an original with this content.
func holdsIdentity(dir string, id *identity) bool {
	return contains(dir, IdentityFile, encodeLine(id)) && isMarked(dir, IdentityFile)
}

// writeIdentity writes IdentityFile.
func writeIdentity(dir string, id *identity) error {
	return disk.ReplaceOriginal(filepath.Join(dir, IdentityFile), encodeLine(id), Mode)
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
