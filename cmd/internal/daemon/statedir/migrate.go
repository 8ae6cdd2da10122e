package statedir

import (
	"bytes"
	"crypto/sha256"
	"path/filepath"
	"slices"

	"rollcall/cmd/internal/host/disk"
	"rollcall/control/record"
)

// This is the only file that knows how releases up to 0.8 stored the founder's record:
//
//   - Releases 0.1 and 0.2 write only firstFile.
//   - Releases 0.3 to 0.6 write RecordFile without a format number, and then repeat in firstFile what 0.2 can read.
//   - Releases 0.7 and 0.8 also write IdentityFile, and mark the files as originals.
//
// A host that went back to an older release holds a mixture, in which only that release's files are up to date.

const (
	firstFile    = "instance"      // the record in the form of releases 0.1 and 0.2
	reservedFile = "reserved.json" // the field Reserved, which releases 0.5 to 0.8 store apart if it is set
	// markedEnding ends a RecordFile of release 0.7 or 0.8. Older releases omit the space when they replace the file.
	markedEnding = " \n"
)

// oldFiles lists the files of a record that the current format does not have.
var oldFiles = []string{firstFile, reservedFile}

// unnumberedRecord is the content of a RecordFile without a format number.
type unnumberedRecord struct {
	record.InstanceRecord
	// Before is the SHA-256 of firstFile at the time this file was written. If firstFile still has that hash, the host
	// lost power between the two writes.
	Before []byte `json:"before,omitempty"`
}

// loadUnnumbered is LoadRecord for a directory whose RecordFile is missing or has no format number. The argument
// wholeText is the content of that file, or nil.
func loadUnnumbered(dir string, wholeText []byte) (record.InstanceRecord, error) {
	var whole unnumberedRecord
	var first, reserved record.InstanceRecord
	if wholeText != nil {
		if err := parseRecord(wholeText, &whole, whole.Validate); err != nil {
			return record.InstanceRecord{}, damageError(dir, RecordFile, err)
		}
	}
	firstText, err := loadRecordFile(dir, firstFile, &first, first.Validate)
	if err != nil {
		return record.InstanceRecord{}, err
	}
	if _, err := loadRecordFile(dir, reservedFile, &reserved, reserved.Validate); err != nil {
		return record.InstanceRecord{}, err
	}
	id, err := loadIdentity(dir)
	if err != nil {
		return record.InstanceRecord{}, err
	}
	if firstText != nil && whole.isOutdatedBy(firstText) {
		whole.Learn(&first)
	}
	if reserved.Reserved.Instance != 0 {
		whole.Learn(&reserved)
	}
	return withIdentity(whole.InstanceRecord, id, isUnnumberedOriginal(dir, wholeText, id != nil)), nil
}

// isOutdatedBy reports whether release 0.1 or 0.2 has written this content of firstFile after r was written.
func (r *unnumberedRecord) isOutdatedBy(firstText []byte) bool {
	repeated := withoutIdentity(&r.InstanceRecord)
	repeated.Generation, repeated.Anchor, repeated.Settled, repeated.TriedGeneration = 0, nil, false, 0
	repeated.Votes, repeated.Reserved = nil, record.Lifetime{}
	for _, v := range r.Votes {
		if v.Generation <= 1 {
			v.Generation = 0
			repeated.Votes = append(repeated.Votes, v)
		}
	}
	hash := sha256.Sum256(firstText)
	return !bytes.Equal(firstText, encodeLine(&repeated)) && !bytes.Equal(hash[:], r.Before)
}

// isUnnumberedOriginal is isOriginal for an unnumbered record. The argument whole is the content of RecordFile, or nil.
func isUnnumberedOriginal(dir string, whole []byte, hasIdentity bool) bool {
	switch {
	case hasIdentity && (whole == nil || !isMarked(dir, IdentityFile)):
		return false
	case bytes.HasSuffix(whole, []byte(markedEnding)):
		return hasIdentity && isMarked(dir, RecordFile)
	case whole != nil: // Releases before 0.7 set no mark.
		return disk.MayBeNew(filepath.Join(dir, RecordFile)) && bytes.Count(whole, []byte("\n")) == 1
	}
	return disk.MayBeNew(filepath.Join(dir, firstFile))
}

// migrate rewrites the record in dir in the current format, if any of the oldFiles exists. Without those, the next
// write of the record is all the migration that it needs.
func migrate(dir string) error {
	steps, err := migrationSteps(dir)
	if err != nil {
		return err
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// migrationSteps returns the writes that migrate the record in dir. Each is atomic and durable, and LoadRecord returns
// the same record after each of them. In particular, a copy never looks like an original, nor the reverse.
func migrationSteps(dir string) (steps []func() error, err error) {
	if !slices.ContainsFunc(oldFiles, func(file string) bool { return exists(dir, file) }) {
		return nil, nil
	}
	r, err := LoadRecord(dir)
	if err != nil {
		return nil, err
	}
	id, err := loadIdentity(dir)
	if err != nil {
		return nil, err
	}
	if id == nil {
		id = new(identity)
	}
	id.Owner.Copied = r.Owner.Copied // All else stays, because isClone needs the hardware that wrote the record.

	if !r.Owner.Copied && !exists(dir, RecordFile) { // IdentityFile without RecordFile would look like a damaged record.
		steps = append(steps, func() error { return disk.ReplaceDurably(filepath.Join(dir, RecordFile), encodeLine(&r), Mode) })
	}
	steps = append(steps, func() error { return writeIdentity(dir, id) })
	steps = append(steps, func() error { return writeViewAndVotes(dir, &r) }) // From here on, the oldFiles are ignored.
	for _, file := range oldFiles {
		steps = append(steps, func() error { return disk.Remove(filepath.Join(dir, file)) })
	}
	return steps, nil
}
