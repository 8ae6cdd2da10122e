package hostlimits

import (
	"encoding/binary"
	"fmt"
	"iter"
	"syscall"

	"golang.org/x/sys/unix"
)

// NeighborTable describes one of the kernel's neighbor tables, which all network namespaces share.
type NeighborTable struct {
	Limit     uint64 // Limit is gc_thresh3.
	Overflows uint64 // Overflows counts the packets dropped because the table was full (table_fulls).
}

// NeighborTables holds the ARP table and the IPv6 neighbor table. A table that the kernel lacks is zero.
type NeighborTables struct{ IPv4, IPv6 NeighborTable }

// Constants and layouts of linux/neighbour.h.
const (
	sizeofNdtmsg     = 4
	ndtaThresh3      = 4
	ndtaStats        = 7
	tableFullsOffset = 10 * 8 // The offset of ndts_table_fulls in struct ndt_stats.
)

// ReadNeighborTables queries the kernel through netlink, because /proc shows these values only in the initial network
// namespace.
func ReadNeighborTables() (NeighborTables, error) {
	dump, err := syscall.NetlinkRIB(unix.RTM_GETNEIGHTBL, unix.AF_UNSPEC)
	if err != nil {
		return NeighborTables{}, fmt.Errorf("read the neighbor tables: %w", err)
	}
	return parseNeighborTables(dump)
}

func parseNeighborTables(dump []byte) (tables NeighborTables, err error) {
	messages, err := syscall.ParseNetlinkMessage(dump)
	if err != nil {
		return tables, fmt.Errorf("parse the neighbor tables: %w", err)
	}
	for _, m := range messages {
		if m.Header.Type != unix.RTM_NEWNEIGHTBL || len(m.Data) < sizeofNdtmsg {
			continue
		}
		switch m.Data[0] {
		case unix.AF_INET:
			tables.IPv4.update(m.Data[sizeofNdtmsg:])
		case unix.AF_INET6:
			tables.IPv6.update(m.Data[sizeofNdtmsg:])
		}
	}
	return tables, nil
}

// update reads the attributes of one message. Messages about a single interface contain neither attribute.
func (t *NeighborTable) update(b []byte) {
	for kind, value := range attributes(b) {
		switch {
		case kind == ndtaThresh3 && len(value) >= 4:
			t.Limit = uint64(binary.NativeEndian.Uint32(value))
		case kind == ndtaStats && len(value) >= tableFullsOffset+8:
			t.Overflows = binary.NativeEndian.Uint64(value[tableFullsOffset:])
		}
	}
}

// attributes yields the type and value of each netlink attribute in b, up to the first malformed one.
func attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for len(b) >= unix.SizeofNlAttr {
			size := int(binary.NativeEndian.Uint16(b))
			if size < unix.SizeofNlAttr || size > len(b) || !yield(binary.NativeEndian.Uint16(b[2:]), b[unix.SizeofNlAttr:size]) {
				return
			}
			b = b[min(len(b), (size+unix.NLA_ALIGNTO-1)&^(unix.NLA_ALIGNTO-1)):]
		}
	}
}
