// Package statedir keeps on disk what the next daemon of a host is to know: the files in state_dir.
package statedir

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/disk"
	"rollcall/control"
)

// A founder's record is in two files. The first releases read recordFile alone, and only in their form; so it is
// written in that form, and the whole record beside it. A host can so go back to an earlier release, and come forward
// again with what that one wrote.

// wholeRecord is the content of wholeRecordFile.
type wholeRecord struct {
	control.InstanceRecord
	// Before is the sum of what recordFile had when this was written. Where it has that still, power failed between the
	// two.
	Before []byte `json:"before,omitempty"`
}

// LoadRecord reads the founder's record; where there is none it is empty. A record that
// cannot be read is an error: guessing might found a second cluster.
func LoadRecord(dir string) (control.InstanceRecord, error) {
	var whole wholeRecord
	var first control.InstanceRecord
	if _, err := loadRecordFile(dir, WholeRecordFile, &whole, &whole.InstanceRecord); err != nil {
		return control.InstanceRecord{}, err
	}
	text, err := loadRecordFile(dir, RecordFile, &first, &first)
	if err != nil {
		return control.InstanceRecord{}, err
	}
	own, err := inFirstForm(&whole.InstanceRecord)
	if text != nil && err == nil && !bytes.Equal(text, own) && !bytes.Equal(sum(text), whole.Before) {
		whole.Learn(&first) // an earlier release wrote it since
	}
	return whole.InstanceRecord, err
}

// loadRecordFile reads one of the files, and returns its text; nil: there is none.
func loadRecordFile(dir, file string, into any, record *control.InstanceRecord) ([]byte, error) {
	text, err := Read(dir, file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = parseRecord(text, into, record)
	}
	if err != nil {
		return nil, fmt.Errorf("load the founder's record: %w; restore %s, or remove it if the cluster's other founders have theirs", err, filepath.Join(dir, file))
	}
	return text, nil
}

func parseRecord(text []byte, into any, record *control.InstanceRecord) error {
	if err := strict(text, into); err != nil {
		return err
	}
	return record.Validate()
}

// saveRecord returns when the record is on disk, whole: a crash leaves this one or the one
// before.
func saveRecord(dir string, r *control.InstanceRecord) error {
	if err := writeRecord(dir, r); err != nil {
		return fmt.Errorf("save the founder's record: %w", err)
	}
	return nil
}

func writeRecord(dir string, r *control.InstanceRecord) error {
	first, err := inFirstForm(r)
	if err != nil {
		return err
	}
	before, err := Read(dir, RecordFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	whole, err := json.Marshal(&wholeRecord{InstanceRecord: *r, Before: sum(before)})
	if err != nil {
		return err
	}
	if err := disk.ReplaceDurably(filepath.Join(dir, WholeRecordFile), append(whole, '\n'), Mode); err != nil || bytes.Equal(before, first) {
		return err
	}
	return disk.ReplaceDurably(filepath.Join(dir, RecordFile), first, Mode)
}

// inFirstForm is the text of recordFile.
func inFirstForm(r *control.InstanceRecord) ([]byte, error) {
	first := r.InFirstForm()
	text, err := json.Marshal(&first)
	return append(text, '\n'), err
}

func sum(text []byte) []byte {
	s := sha256.Sum256(text)
	return s[:]
}

// OpenFounder makes the folder, and sees that a founder's record can be kept: now, not when the cluster waits for
// this node's vote.
func OpenFounder(cfg *config.Config, record *control.InstanceRecord) error {
	if err := os.MkdirAll(cfg.StateDir, 0o700); err != nil && cfg.Founder() {
		return fmt.Errorf("make the founder's state_dir: %w", err)
	}
	if !cfg.Founder() {
		return nil
	}
	return saveRecord(cfg.StateDir, record)
}

// The files in state_dir.
const (
	RecordFile      = "instance"             // what a founder must not forget, as the first releases read it
	WholeRecordFile = "record.json"          // all of it
	rostersFile     = "rosters.json"         // who had which slot, for a daemon that is restarted
	departuresFile  = "departures.json"      // who was out of the group, and why, likewise
	ExpectedFile    = "expected.json"        // which nodes operators said will be down
	LeftFile        = "left.json"            // that this node left by order, and is to stay out
	SinceFile       = "since.json"           // since when others were in the view, likewise
	EventsFile      = "events.jsonl"         // what happened, likewise
	SizeMax         = 8 * control.MessageMax // bytes of a file: the view of 63,488 nodes fits
	Mode            = 0o600                  // of all of them
)

// RemoveAbandoned takes away what earlier daemons left half written of these: the room may be what a founder lacks.
func RemoveAbandoned(dir string) {
	for _, file := range []string{RecordFile, WholeRecordFile, rostersFile, departuresFile, ExpectedFile, LeftFile, SinceFile, EventsFile} {
		disk.RemoveAbandoned(filepath.Join(dir, file))
	}
}

// strict decodes one JSON value without unknown fields.
func strict(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("more than one JSON value")
	}
	return nil
}

// Save keeps what the next daemon may do without: a power cut may take it away.
func Save(dir, file string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return disk.Replace(filepath.Join(dir, file), append(b, '\n'), Mode)
}

// Read reads one of the files.
func Read(dir, file string) ([]byte, error) {
	f, err := os.Open(filepath.Join(dir, file))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, SizeMax+1))
	if err == nil && len(b) > SizeMax {
		err = fmt.Errorf("read %s: longer than %d bytes", f.Name(), SizeMax)
	}
	return b, err
}
