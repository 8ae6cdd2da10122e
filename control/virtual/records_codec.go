package virtual

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// Releases 0.3 to 0.6 accept any sorted texts in Table.Away, and keep them in every table that they derive. The records
// travel in that list, so that these releases can share a cluster with this one, and can read what it has stored. Each
// entry is recordsPrefix, its own index as one byte, and the next part of the encoded records.
//
// The encoded records are the number of runs, followed by the runs. A run is the number of IDs that it skips, its
// length minus one, a bit mask of the fields that differ from the previous run, and those fields. A text is written
// once, and is a number from then on.
const (
	recordsPrefix  = "\x00" // No host name begins with this byte, and it sorts first.
	recordsPartMax = HostsMax - len(recordsPrefix) - 1
)

// recordFields lists the numbers to which a record is converted for its encoding.
type recordFields [11]uint64

// These fields of recordFields are numbers of texts.
const (
	fieldImage = iota
	fieldChecksum
	textFields
)

func (r *Record) fields(image, checksum uint64) recordFields {
	serial := uint64(r.Disk.Serial) << 1
	if r.Disk.Shared {
		serial |= 1
	}
	return recordFields{
		image, checksum, serial, uint64(r.Marks), uint64(r.Shutdown), r.Identity.Cluster, uint64(r.Identity.Salt),
		r.Disk.Bytes, r.Ended, uint64(r.offset), uint64(r.bits),
	}
}

// record is the inverse of Record.fields. Parse notices a number that is truncated here, because it encodes the result.
func (f *recordFields) record(texts []string) Record {
	return Record{
		Disk:  Disk{Image: texts[f[fieldImage]], Checksum: texts[f[fieldChecksum]], Serial: uint32(f[2] >> 1), Shared: f[2]&1 == 1, Bytes: f[7]},
		Marks: Marks(f[3]), Shutdown: uint32(f[4]), Identity: Identity{f[5], uint32(f[6])}, Ended: f[8], offset: uint32(f[9]), bits: uint8(f[10]),
	}
}

// entries returns the entries of Table.Away that carry the records. It returns nil if r is nil.
func (r *Records) entries() (entries []string) {
	if r == nil {
		return nil
	}
	for part := range slices.Chunk(r.encode(), recordsPartMax) {
		entries = append(entries, recordsPrefix+string([]byte{byte(len(entries))})+string(part))
	}
	return entries
}

func (r *Records) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(len(r.Runs)))
	numbers, last, before := map[string]uint64{"": 0}, uint64(0), recordFields{}
	for i := range r.Runs {
		run := &r.Runs[i]
		texts, known := [textFields]string{run.Disk.Image, run.Disk.Checksum}, uint64(len(numbers))
		for _, text := range texts {
			if _, found := numbers[text]; !found {
				numbers[text] = uint64(len(numbers))
			}
		}
		now, mask, changed := run.fields(numbers[texts[fieldImage]], numbers[texts[fieldChecksum]]), uint64(0), []byte(nil)
		for f := range now {
			if now[f] == before[f] {
				continue
			}
			mask, changed = mask|1<<f, binary.AppendUvarint(changed, now[f])
			if f < textFields && now[f] == known {
				changed, known = appendText(changed, texts[f]), known+1
			}
		}
		for _, n := range [...]uint64{run.First - last - 1, run.Last - run.First, mask} {
			b = binary.AppendUvarint(b, n)
		}
		b, last, before = append(b, changed...), run.Last, now
	}
	return b
}

// takeRecords moves the records, if there are any, from t.Away to t.Records. It reports whether they are valid.
func (t *Table) takeRecords() bool {
	var r reader
	for len(t.Away) > 0 && strings.HasPrefix(t.Away[0], recordsPrefix) {
		r.rest = append(r.rest, t.Away[0][min(len(t.Away[0]), len(recordsPrefix)+1):]...)
		t.Away, t.Records = t.Away[1:], &Records{}
	}
	if len(t.Away) == 0 {
		t.Away = nil
	}
	if t.Records != nil {
		t.Records.Runs = r.runs(min(t.Made, math.MaxUint64-2))
	}
	return !r.failed && len(r.rest) == 0
}

// runs decodes the output of Records.encode. No ID may exceed lastID.
func (r *reader) runs(lastID uint64) (runs []Run) {
	texts, last, now := []string{""}, uint64(0), recordFields{}
	for range r.count(math.MaxInt32) {
		if last == lastID {
			r.fail()
			return nil
		}
		run := Run{First: last + 1 + r.number(lastID-last-1)}
		run.Last = run.First + r.number(lastID-run.First)
		mask := r.number(1<<len(now) - 1)
		for f := range now {
			switch {
			case mask&(1<<f) == 0:
			case f >= textFields:
				now[f] = r.number(math.MaxUint64)
			default:
				if now[f] = r.number(uint64(len(texts))); now[f] == uint64(len(texts)) {
					texts = append(texts, r.text())
				}
			}
		}
		run.Record = now.record(texts)
		if r.failed || run.Disk.check() != nil || run.bits > 32 {
			r.fail()
			return nil
		}
		runs, last = append(runs, run), run.Last
	}
	return runs
}
