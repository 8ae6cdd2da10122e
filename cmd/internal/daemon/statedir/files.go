package statedir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/host/disk"
	"rollcall/control/protocol"
)

// These constants describe the files in state_dir.
const (
	RecordFile       = "record.json"           // the founder's record; see founder.go
	IdentityFile     = "identity.json"         // the record's identity, founders and owner; see identity.go
	FormerRecordFile = "former-record.json"    // the record that a founder had before it joined another cluster
	foundersFile     = "founders.json"         // the identity and the founders, on a node that is no founder
	rostersFile      = "rosters.json"          // the rosters, which map slots to nodes
	departuresFile   = "departures.json"       // the former members of the group, and why they left
	ExpectedFile     = "expected.json"         // the maintenance announcements
	LeftFile         = "left.json"             // exists if an operator asked this node to leave and stay out
	SinceFile        = "since.json"            // the times at which nodes joined and left
	EventsFile       = "events.jsonl"          // the event log
	SizeMax          = 8 * protocol.MessageMax // the size limit of a file in bytes; a view of 63,488 nodes fits
	Mode             = 0o600                   // the permissions of all files
)

// RemoveAbandoned deletes the temporary files of interrupted writes. A founder may need the space for its record.
func RemoveAbandoned(dir string) {
	files := []string{
		RecordFile, IdentityFile, FormerRecordFile, foundersFile, rostersFile, departuresFile, ExpectedFile, LeftFile, SinceFile, EventsFile,
	}
	for _, file := range append(files, oldFiles...) {
		disk.RemoveAbandoned(filepath.Join(dir, file))
	}
}

// decodeStrict decodes exactly one JSON value, and rejects unknown fields.
func decodeStrict(b []byte, v any) error {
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

// Save atomically replaces a file with v in JSON. It does not sync, so it is only for data that may be lost in a power
// failure. It leaves a file alone that already contains v, because reading costs far less than replacing.
func Save(dir, file string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	b = append(b, '\n')
	if contains(dir, file, b) {
		return nil
	}
	return disk.Replace(filepath.Join(dir, file), b, Mode)
}

// encodeLine returns a line of JSON for a part of the founder's record.
func encodeLine(v any) []byte {
	text, _ := json.Marshal(v) // Encoding a record cannot fail.
	return append(text, '\n')
}

// exists reports whether dir has an entry with that name.
func exists(dir, file string) bool {
	_, err := os.Lstat(filepath.Join(dir, file))
	return err == nil
}

// contains reports whether a file is readable and consists of exactly these bytes.
func contains(dir, file string, b []byte) bool {
	if info, err := os.Stat(filepath.Join(dir, file)); err != nil || info.Size() != int64(len(b)) {
		return false
	}
	stored, err := Read(dir, file)
	return err == nil && bytes.Equal(stored, b)
}

// Read returns the content of a file in dir. It fails if the file is larger than SizeMax.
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
