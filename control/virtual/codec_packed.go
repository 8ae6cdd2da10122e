package virtual

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
)

// In formatExtended, a VM that is stopped or waits for its host takes three times the space of a running one. In
// formatPacked, it takes no more, so a table does not outgrow its limit when VMs stop or hosts fail.
//
// A packed table begins like an extended table whose clusters have no VMs. The number of VMs in each cluster, the texts
// of all failures, the width of each field in bits, and a bit string follow. For each VM, the string holds a mask of
// the fields that are not zero, and then those fields. Every value other than a host begins with one bit that tells
// whether it differs from the last value of its field. If it does not, it is omitted.

// unpackedMax is the size in bytes above which a table is packed.
const unpackedMax = 256 << 10

// These are the fields of a packedVM.
const (
	packedMask = iota // Bit f-1 of the mask is set if field f is not zero.
	packedHost
	packedNext
	packedDisk
	packedFlags
	packedSince
	packedID      // packedID is 0 if the ID follows that of the cluster's previous VM.
	packedSkipped // packedSkipped counts the unused numbers before that of the VM.
	packedFailures
	packedLast
	packedWhy
	packedFields
)

// packedVM is a Machine as numbers. Its hosts and texts are indexes into a textList.
type packedVM [packedFields]uint64

func (p *packedVM) has(field int) bool { return field == packedMask || p[packedMask]>>(field-1)&1 == 1 }

func isHostField(field int) bool { return field >= packedHost && field <= packedDisk }

func (m *Machine) flags() [3]*bool { return [...]*bool{&m.Stopped, &m.Anew, &m.Moving} }

// textList numbers the empty text, the names of a table's hosts, and then any other texts.
type textList struct {
	texts   []string
	numbers map[string]uint64
}

func newTextList(hosts []Home) *textList {
	l := &textList{[]string{""}, map[string]uint64{"": 0}}
	for i, h := range hosts {
		l.texts, l.numbers[h.Name] = append(l.texts, h.Name), uint64(i+1)
	}
	return l
}

// add returns the number of a text, which it appends if it is new.
func (l *textList) add(text string) uint64 {
	if _, found := l.numbers[text]; !found {
		l.numbers[text], l.texts = uint64(len(l.texts)), append(l.texts, text)
	}
	return l.numbers[text]
}

func (m *Machine) pack(before *Machine, l *textList) packedVM {
	p := packedVM{
		packedHost: l.numbers[m.Host], packedNext: l.numbers[m.Next], packedDisk: l.numbers[m.Disk],
		packedSince: m.Since, packedSkipped: uint64(m.Number - before.Number - 1),
		packedFailures: uint64(m.Failed.Hosts), packedLast: l.add(m.Failed.Last), packedWhy: l.add(m.Failed.Why),
	}
	if m.ID != before.ID+1 {
		p[packedID] = m.ID
	}
	for i, isSet := range m.flags() {
		if *isSet {
			p[packedFlags] |= 1 << i
		}
	}
	for f := packedHost; f < packedFields; f++ {
		p[packedMask] |= min(p[f], 1) << (f - 1)
	}
	return p
}

// unpack is the inverse of Machine.pack, for a table with the given number of hosts. ok is false if a field is out of
// range.
func (p *packedVM) unpack(before *Machine, texts []string, hosts int) (_ Machine, ok bool) {
	areListed := max(p[packedHost], p[packedNext], p[packedDisk]) <= uint64(hosts) && max(p[packedLast], p[packedWhy]) < uint64(len(texts))
	if !areListed || p[packedFailures] > FailuresMax || p[packedSkipped] >= uint64(MachinesMax-before.Number) {
		return Machine{}, false
	}
	m := Machine{
		ID: cmp.Or(p[packedID], before.ID+1), Number: before.Number + 1 + int(p[packedSkipped]), Since: p[packedSince],
		Host: texts[p[packedHost]], Next: texts[p[packedNext]], Disk: texts[p[packedDisk]],
		Failed: Failure{int(p[packedFailures]), texts[p[packedLast]], texts[p[packedWhy]]},
	}
	for i, isSet := range m.flags() {
		*isSet = p[packedFlags]>>i&1 == 1
	}
	return m, true
}

// encodePacked returns the table in formatPacked.
func (t *Table) encodePacked() []byte {
	bare, list := *t, newTextList(t.Hosts)
	bare.Clusters = slices.Clone(t.Clusters)
	vms, counts := make([]packedVM, 0, t.countVMs()), []byte(nil)
	for i, c := range t.Clusters {
		bare.Clusters[i].Machines, counts = nil, binary.AppendUvarint(counts, uint64(len(c.Machines)))
		before := &Machine{}
		for j := range c.Machines {
			vms, before = append(vms, c.Machines[j].pack(before, list)), &c.Machines[j]
		}
	}
	others := list.texts[1+len(t.Hosts):]
	b := binary.AppendUvarint(append(bare.encodeAs(formatPacked), counts...), uint64(len(others)))
	for _, text := range others {
		b = appendText(b, text)
	}
	var s vmString
	for i := range vms {
		for f, value := range vms[i] {
			s.widths[f] = max(s.widths[f], byte(bits.Len64(value)))
		}
	}
	for i := range vms {
		s.writeVM(&vms[i])
	}
	return slices.Concat(b, s.widths[:], s.bytes)
}

// packedVMs reads the rest of a table in formatPacked. Parse notices missing or spare bits, because it encodes the
// result.
func (r *reader) packedVMs(t *Table) {
	left, texts := uint64(MachinesMax), newTextList(t.Hosts).texts
	for i := range t.Clusters {
		count := r.number(left)
		t.Clusters[i].Count, left = int(count), left-count
	}
	for range r.count(2 * MachinesMax) {
		texts = append(texts, r.text())
	}
	var s vmString
	for f := range s.widths {
		s.widths[f] = byte(r.number(64))
	}
	s.bytes = r.bytes(len(r.rest))
	for i := range t.Clusters {
		c, m, ok := &t.Clusters[i], Machine{}, false
		for c.Machines = nil; len(c.Machines) < c.Count; c.Machines = append(c.Machines, m) {
			p := s.readVM()
			if m, ok = p.unpack(&m, texts, len(t.Hosts)); !ok {
				r.fail()
				return
			}
		}
	}
}

// vmString is the bit string of a packed table.
type vmString struct {
	bitString
	widths [packedFields]byte
	last   packedVM // last holds the latest value that was written or read for each field.
}

func (s *vmString) writeVM(p *packedVM) {
	for f, value := range p {
		if !p.has(f) {
			continue
		}
		if !isHostField(f) {
			s.writeBits(min(value^s.last[f], 1), 1)
		}
		if isHostField(f) || value != s.last[f] {
			s.writeBits(value, int(s.widths[f]))
		}
		s.last[f] = value
	}
}

func (s *vmString) readVM() (p packedVM) {
	for f := range p {
		if !p.has(f) {
			continue
		}
		if isHostField(f) || s.readBits(1) == 1 {
			s.last[f] = s.readBits(int(s.widths[f]))
		}
		p[f] = s.last[f]
	}
	return p
}
