package virtual

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"strings"
)

// The records are stored as sorted texts in the encoded Table.Away. Each entry is recordsPrefix, its own index as one
// byte, and the next part of the encoded records.
//
// The encoded records are the number of runs, the length of a bit string, that string, and the literals. The bit string
// holds numbers in Elias gamma code. Each of its entries is a choice, the number of further runs plus one, and the
// lengths of all these runs. The choice gives the record of the first run, and each further run has the record of the
// last run but one. VMs that alternate between two states, as during an upgrade, therefore take about one bit each.
//
// A literal is the number of IDs that its run skips, a bit mask of the fields that differ from the previous literal,
// and those fields. A text is written once, and is a number from then on.
const (
	recordsPrefix  = "\x00" // No host name begins with this byte, and it sorts first.
	recordsPartMax = HostsMax - len(recordsPrefix) - 1
)

// A choice other than choiceLiteral is an index into recentRecords.
const (
	choiceLiteral = 1
	recentMax     = 32
)

// recentRecords holds the distinct records of the latest runs, the newest first.
type recentRecords []Record

// alternatesTo reports whether r is the record of the last run but one.
func (recent *recentRecords) alternatesTo(r *Record) bool {
	return len(*recent) > 1 && (*recent)[1] == *r
}

// use moves r to the front.
func (recent *recentRecords) use(r *Record) {
	at := slices.Index(*recent, *r)
	if at < 0 {
		*recent = append((*recent)[:min(len(*recent), recentMax-1)], *r)
		at = len(*recent) - 1
	}
	copy((*recent)[1:], (*recent)[:at])
	(*recent)[0] = *r
}

// recordFields lists the numbers to which a record is converted for its encoding.
type recordFields [14]uint64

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
		image, checksum, serial, uint64(r.Marks), uint64(r.Disk.Revision), r.Identity.Cluster, uint64(r.Identity.Salt),
		r.Disk.Bytes, r.Ended, uint64(r.offset), uint64(r.bits), uint64(r.Shutdown), uint64(r.Lost), uint64(r.highest),
	}
}

// record is the inverse of Record.fields. Parse notices a number that is truncated here, because it encodes the result.
func (f *recordFields) record(texts []string) Record {
	return Record{
		Disk: Disk{
			Image: texts[f[fieldImage]], Checksum: texts[f[fieldChecksum]], Serial: uint32(f[2] >> 1), Shared: f[2]&1 == 1,
			Revision: uint32(f[4]), Bytes: f[7],
		},
		Marks: Marks(f[3]), Identity: Identity{f[5], uint32(f[6])}, Ended: f[8], offset: uint32(f[9]), bits: uint8(f[10]),
		Shutdown: uint32(f[11]), Lost: uint32(f[12]), highest: uint32(f[13]),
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
	var (
		choices bitString
		recent  recentRecords
		last    uint64
	)
	literals := literalWriter{numbers: map[string]uint64{"": 0}}
	for rest := r.Runs; len(rest) > 0; {
		if at := slices.Index(recent, rest[0].Record); at > choiceLiteral && rest[0].First == last+1 {
			choices.write(uint64(at))
		} else {
			choices.write(choiceLiteral)
			literals.write(rest[0].First-last-1, &rest[0].Record)
		}
		n := 1
		for recent.use(&rest[0].Record); n < len(rest) && recent.alternatesTo(&rest[n].Record) && rest[n].First == rest[n-1].Last+1; n++ {
			recent.use(&rest[n].Record)
		}
		choices.write(uint64(n))
		for _, run := range rest[:n] {
			choices.write(run.Last - run.First + 1)
		}
		last, rest = rest[n-1].Last, rest[n:]
	}
	b := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(r.Runs))), uint64(len(choices.bytes)))
	return slices.Concat(b, choices.bytes, literals.bytes)
}

// literalWriter encodes literals.
type literalWriter struct {
	bytes   []byte
	numbers map[string]uint64 // numbers holds the texts that have been written.
	before  recordFields
}

func (w *literalWriter) write(skipped uint64, r *Record) {
	texts, known := [textFields]string{r.Disk.Image, r.Disk.Checksum}, uint64(len(w.numbers))
	for _, text := range texts {
		if _, found := w.numbers[text]; !found {
			w.numbers[text] = uint64(len(w.numbers))
		}
	}
	now, mask, changed := r.fields(w.numbers[texts[fieldImage]], w.numbers[texts[fieldChecksum]]), uint64(0), []byte(nil)
	for f := range now {
		if now[f] == w.before[f] {
			continue
		}
		mask, changed = mask|1<<f, binary.AppendUvarint(changed, now[f])
		if f < textFields && now[f] == known {
			changed, known = appendText(changed, texts[f]), known+1
		}
	}
	w.bytes, w.before = append(binary.AppendUvarint(binary.AppendUvarint(w.bytes, skipped), mask), changed...), now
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
	const runsMax = 4 * MachinesMax // This leaves room for ended VMs, even under a leader that keeps no records.
	count := r.number(runsMax)
	choices := bitString{bytes: r.bytes(r.count(math.MaxInt32))}
	texts, last, now, recent := []string{""}, uint64(0), recordFields{}, recentRecords(nil)
	for further := uint64(0); uint64(len(runs)) < count; further-- {
		run, choice, isFirst := Run{First: last + 1}, uint64(1), further == 0
		if isFirst {
			choice, further = choices.read(), choices.read()
		}
		length := choices.read()
		switch {
		case last == lastID || length == 0:
			r.fail()
		case isFirst && choice == choiceLiteral:
			run.First += r.number(lastID - run.First)
			texts = r.literal(&now, texts)
			run.Record = now.record(texts)
		case choice < uint64(len(recent)):
			run.Record = recent[choice]
		default:
			r.fail()
		}
		if r.failed || length-1 > lastID-run.First || run.Disk.check() != nil || run.bits > 32 {
			r.fail()
			return nil
		}
		run.Last = run.First + length - 1
		runs, last = append(runs, run), run.Last
		recent.use(&run.Record)
	}
	return runs
}

// literal reads the fields in which a literal differs from now. It returns texts with any new ones appended.
func (r *reader) literal(now *recordFields, texts []string) []string {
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
	return texts
}

// bitString holds positive numbers in Elias gamma code: one zero for each bit after the first, and then the bits.
type bitString struct {
	bytes []byte
	at    int // at is the number of bits that have been written or read.
}

func (s *bitString) write(n uint64) { s.writeBits(n, 2*bits.Len64(n)-1) }

// writeBits writes a number of a fixed width instead.
func (s *bitString) writeBits(n uint64, width int) {
	for i := width - 1; i >= 0; i-- {
		if s.at%8 == 0 {
			s.bytes = append(s.bytes, 0)
		}
		s.bytes[s.at/8] |= byte(n>>i&1) << (s.at % 8)
		s.at++
	}
}

// readBits reads what writeBits has written, as far as the string reaches.
func (s *bitString) readBits(width int) (n uint64) {
	for end := min(s.at+width, 8*len(s.bytes)); s.at < end; s.at++ {
		n = n<<1 | uint64(s.bytes[s.at/8]>>(s.at%8)&1)
	}
	return n
}

// read returns the next number, or 0 if there is none.
func (s *bitString) read() (n uint64) {
	for zeros := 0; s.at < 8*len(s.bytes) && zeros < 64; {
		if n = n<<1 | s.readBits(1); n == 0 {
			zeros++
		} else if bits.Len64(n) > zeros {
			return n
		}
	}
	return 0
}
