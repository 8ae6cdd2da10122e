package virtual

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// The first byte of an encoded table is its format. Each table has exactly one encoding, in the lowest format
// that can hold it, because the hash of that encoding is part of the view.
const (
	formatBase     = 1
	formatExtended = 2 // formatExtended adds the fields that appendExtension writes.
	formatPacked   = 3 // formatPacked is described in codec_packed.go.
)

// Hash returns a hash of the table's contents. It is never zero.
func (t *Table) Hash() uint64 { return HashOf(t.Encode()) }

// HashOf returns the hash of an encoded table.
func HashOf(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}

// stampEnd is the length of the format byte, Instance, Ballot and Version at the start of an encoded table. The fields
// are big-endian, so their bytes sort in the order in which tables were created.
const stampEnd = 1 + 4 + 8 + 8

// Later reports whether the encoded table a was created after b, either by a later leader or later by the same leader.
// An empty slice means no table, which is earlier than any table.
func Later(a, b []byte) bool {
	return len(a) >= stampEnd && (len(b) < stampEnd || bytes.Compare(a[1:stampEnd], b[1:stampEnd]) > 0)
}

// Encode returns the canonical encoding of the table. Equal tables have equal encodings.
func (t *Table) Encode() []byte {
	format := byte(formatExtended)
	if t.fitsBaseFormat() {
		format = formatBase
	}
	if b := t.encodeAs(format); len(b) <= unpackedMax {
		return b
	}
	return t.encodePacked()
}

func (t *Table) encodeAs(format byte) []byte {
	b := []byte{format}
	b = binary.BigEndian.AppendUint32(b, t.Instance)
	b = binary.BigEndian.AppendUint64(b, t.Ballot)
	b = binary.BigEndian.AppendUint64(b, t.Version)
	b = binary.AppendUvarint(b, t.Made)
	b = binary.AppendUvarint(b, uint64(len(t.Hosts)))
	index := make(map[string]uint64, len(t.Hosts)) // Host indexes start at 1, because 0 means no host.
	for i := range t.Hosts {
		h := &t.Hosts[i]
		index[h.Name] = uint64(i + 1)
		b = appendText(b, h.Name)
		b = binary.BigEndian.AppendUint64(b, h.Incarnation)
		b = binary.AppendUvarint(b, uint64(h.Generation))
	}
	b = binary.AppendUvarint(b, uint64(len(t.Clusters)))
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, text := range c.texts() {
			b = appendText(b, *text)
		}
		for _, n := range [...]uint64{uint64(c.CPUs), c.Memory, c.Disk, uint64(c.MaxPerHost), uint64(len(c.Machines))} {
			b = binary.AppendUvarint(b, n)
		}
		before := Machine{}
		for j := range c.Machines {
			b = c.Machines[j].append(b, &before, index)
			before = c.Machines[j]
		}
	}
	if format == formatBase {
		return b
	}
	return t.appendExtension(b, index)
}

// appendExtension appends the fields of formatExtended: the records, the SSH keys and the away hosts, the drained hosts
// and each cluster's Wait. It then appends, in table order, an entry for each VM that has a Disk or is Moving. The
// entry is the VM's ID and the index of Disk shifted left by one bit. The lowest bit is Anew if there is a Disk, and
// otherwise Moving.
func (t *Table) appendExtension(b []byte, index map[string]uint64) []byte {
	for _, hosts := range [][]string{append(t.Records.entries(), t.awayWithSSHKeys()...), t.Drained} {
		b = binary.AppendUvarint(b, uint64(len(hosts)))
		for _, name := range hosts {
			b = appendText(b, name)
		}
	}
	for i := range t.Clusters {
		b = binary.AppendUvarint(b, uint64(t.Clusters[i].Wait-WaitForever))
	}
	for i := range t.Clusters {
		for j := range t.Clusters[i].Machines {
			if m := &t.Clusters[i].Machines[j]; m.Disk != "" || m.Moving {
				at := 2 * index[m.Disk]
				if m.Anew || m.Moving {
					at++
				}
				b = binary.AppendUvarint(binary.AppendUvarint(b, m.ID), at)
			}
		}
	}
	return b
}

func (c *Cluster) texts() [8]*string {
	return [...]*string{&c.Name, &c.Image, &c.UserData, &c.Kernel, &c.Initrd, &c.Append, &c.Hosts, &c.Key}
}

// The encoding of a VM starts with a number that holds these flags in its low bits, and the index of Host above them.
const (
	bitStopped = 1 << iota
	bitJump    // bitJump means that ID and Number follow, because they are not those of the previous VM plus one.
	bitSince   // bitSince means that Since and Failed follow.
	machineBits
)

func (m *Machine) append(b []byte, before *Machine, index map[string]uint64) []byte {
	first := index[m.Host] * machineBits
	if m.Stopped {
		first |= bitStopped
	}
	jump := m.ID != before.ID+1 || m.Number != before.Number+1
	if jump {
		first |= bitJump
	}
	if m.Since != 0 {
		first |= bitSince
	}
	b = binary.AppendUvarint(b, first)
	b = binary.AppendUvarint(b, index[m.Next])
	if jump {
		b = binary.AppendUvarint(b, m.ID)
		b = binary.AppendUvarint(b, uint64(m.Number))
	}
	if m.Since != 0 {
		b = binary.AppendUvarint(b, m.Since)
		b = binary.AppendUvarint(b, uint64(m.Failed.Hosts))
		if m.Failed.Hosts > 0 {
			b = appendText(appendText(b, m.Failed.Last), m.Failed.Why)
		}
	}
	return b
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Parse decodes and validates a table. b must be exactly the output of Encode. The result does not share memory with b.
func Parse(b []byte) (*Table, error) {
	if len(b) == 0 {
		return nil, errors.New("parse table of virtual clusters: empty input")
	}
	if b[0] < formatBase || b[0] > formatPacked {
		return nil, fmt.Errorf("parse table of virtual clusters: format %d is not supported, the highest is %d: use the release that wrote it",
			b[0], formatPacked)
	}
	r := reader{rest: b[1:]}
	t := r.table()
	if b[0] >= formatExtended {
		r.extension(t)
	}
	if b[0] == formatPacked {
		r.packedVMs(t)
	}
	t.takeSSHKeys()
	if r.failed || len(r.rest) > 0 || !t.takeRecords() {
		return nil, errors.New("parse table of virtual clusters: wrong length, or a number is out of range")
	}
	if err := t.check(); err != nil {
		return nil, fmt.Errorf("parse table of virtual clusters: %w", err)
	}
	if !bytes.Equal(t.Encode(), b) {
		return nil, errors.New("parse table of virtual clusters: the encoding is not canonical")
	}
	return t, nil
}

// reader decodes a table. After an error it sets failed and returns zero values.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) fail() { r.failed, r.rest = true, nil }

// number reads a varint that must not exceed limit.
func (r *reader) number(limit uint64) uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > limit {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// count reads the length of a list whose items take at least one byte each.
func (r *reader) count(limit int) int { return int(r.number(uint64(min(limit, len(r.rest))))) }

func (r *reader) text() string {
	return string(r.bytes(r.count(HostsMax)))
}

// bytes reads the next n bytes. If there are too few, it fails and returns zeros.
func (r *reader) bytes(n int) []byte {
	if len(r.rest) < n {
		r.fail()
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) uint32() uint32 { return binary.BigEndian.Uint32(r.bytes(4)) }
func (r *reader) uint64() uint64 { return binary.BigEndian.Uint64(r.bytes(8)) }

func (r *reader) table() *Table {
	t := &Table{Drawn: Drawn{Instance: r.uint32(), Ballot: r.uint64()}, Version: r.uint64(), Made: r.number(1<<64 - 1)}
	names := []string{""}
	for range r.count(2 * MachinesMax) {
		t.Hosts = append(t.Hosts, Home{Name: r.text(), Incarnation: r.uint64(), Generation: uint16(r.number(1<<16 - 1))})
		names = append(names, t.Hosts[len(t.Hosts)-1].Name)
	}
	for range r.count(ClustersMax) {
		t.Clusters = append(t.Clusters, r.cluster(names))
	}
	return t
}

// extension reads the fields that appendExtension wrote.
func (r *reader) extension(t *Table) {
	for _, hosts := range []*[]string{&t.Away, &t.Drained} {
		for range r.count(2 * MachinesMax) {
			*hosts = append(*hosts, r.text())
		}
	}
	for i := range t.Clusters {
		t.Clusters[i].Wait = int(r.number(WaitMax-WaitForever)) + WaitForever
	}
	for i := range t.Clusters {
		for j := range t.Clusters[i].Machines {
			m, ahead := &t.Clusters[i].Machines[j], *r
			if len(ahead.rest) == 0 || ahead.number(1<<64-1) != m.ID {
				continue
			}
			*r = ahead
			at := r.number(2*uint64(len(t.Hosts)) + 1)
			if at > 1 {
				m.Disk = t.Hosts[at/2-1].Name
			}
			m.Anew, m.Moving = at%2 == 1 && m.Disk != "", at == 1
		}
	}
}

func (r *reader) cluster(hosts []string) (c Cluster) {
	for _, text := range c.texts() {
		*text = r.text()
	}
	c.CPUs, c.Memory, c.Disk, c.MaxPerHost = int(r.number(CPUsMax)), r.number(MemoryMax), r.number(DiskMax), int(r.number(MachinesMax))
	c.Count = r.count(MachinesMax)
	before := Machine{}
	for range c.Count {
		first := r.number(uint64(len(hosts))*machineBits - 1)
		m := Machine{ID: before.ID + 1, Number: before.Number + 1, Stopped: first&bitStopped != 0, Host: hosts[first/machineBits]}
		m.Next = hosts[r.number(uint64(len(hosts)-1))]
		if first&bitJump != 0 {
			m.ID, m.Number = r.number(1<<64-1), int(r.number(MachinesMax))
		}
		if first&bitSince != 0 {
			m.Since, m.Failed.Hosts = r.number(1<<64-1), int(r.number(FailuresMax))
			if m.Failed.Hosts > 0 {
				m.Failed.Last, m.Failed.Why = r.text(), r.text()
			}
		}
		if r.failed {
			return c
		}
		c.Machines = append(c.Machines, m)
		before = m
	}
	return c
}

// check returns an error if the table violates an invariant that all commands and placements preserve.
func (t *Table) check() error {
	used := make(map[string]bool)
	seenIDs := make(map[uint64]bool)
	total := 0
	for i := range t.Clusters {
		c := &t.Clusters[i]
		if s, err := c.normalize(); err != nil {
			return err
		} else if s != c.Spec || i > 0 && t.Clusters[i-1].Name >= c.Name {
			return fmt.Errorf("virtual cluster %s: out of order, or its spec is not normalized", c.Name)
		}
		if len(c.Key) > KeyMax {
			return fmt.Errorf("virtual cluster %s: the key has %d bytes, but at most %d are allowed", c.Name, len(c.Key), KeyMax)
		}
		if total += len(c.Machines); total > MachinesMax {
			return fmt.Errorf("more than %d VMs", MachinesMax)
		}
		for j := range c.Machines {
			m := &c.Machines[j]
			outOfOrder := m.Number < 1 || j > 0 && c.Machines[j-1].Number >= m.Number
			needsNoStandby := m.Host == "" || m.Host == m.Next || m.Stopped
			switch {
			case outOfOrder, m.ID < 1 || m.ID > t.Made || seenIDs[m.ID]:
				return fmt.Errorf("virtual cluster %s: VM %d is out of order, or has an invalid or duplicate ID", c.Name, m.Number)
			case len(m.Failed.Why) > WhyMax || !printable(m.Failed.Why):
				return fmt.Errorf("virtual cluster %s: the failure reason of VM %d must be one line of at most %d bytes", c.Name, m.Number, WhyMax)
			case m.Next != "" && needsNoStandby:
				return fmt.Errorf("virtual cluster %s: VM %d has a standby host, but is stopped, has no host, or already runs there",
					c.Name, m.Number)
			case m.Anew && (m.Disk == "" || m.Host != ""):
				return fmt.Errorf("virtual cluster %s: VM %d is marked to start without its disk, but is not waiting for one", c.Name, m.Number)
			case m.Moving && (m.Next == "" || m.Disk != ""):
				return fmt.Errorf("virtual cluster %s: VM %d is migrating, but has no destination or its disk is on another host", c.Name, m.Number)
			case m.Disk != "" && m.Disk == m.Host:
				return fmt.Errorf("virtual cluster %s: VM %d lists its current host as its previous host", c.Name, m.Number)
			}
			seenIDs[m.ID], used[m.Host], used[m.Next], used[m.Disk] = true, true, true, true
		}
	}
	if !slices.IsSortedFunc(t.Hosts, func(a, b Home) int { return cmp.Compare(a.Name, b.Name) }) {
		return errors.New("hosts are out of order")
	}
	for _, hosts := range [][]string{t.Away, t.Drained} {
		if !slices.IsSorted(hosts) || len(slices.Compact(slices.Clone(hosts))) != len(hosts) {
			return errors.New("the away or drained hosts are out of order or contain duplicates")
		}
	}
	for i, h := range t.Hosts {
		duplicate := i > 0 && t.Hosts[i-1].Name == h.Name
		if !used[h.Name] || h.Name == "" || duplicate {
			return fmt.Errorf("host %.80q is listed twice or has no VM", h.Name)
		}
	}
	return nil
}
