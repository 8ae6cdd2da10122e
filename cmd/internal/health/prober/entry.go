package prober

import (
	"encoding/binary"
	"unsafe"

	"golang.org/x/sys/unix"
)

// entry is an entry of the kernel's neighbor table. It is zero if the entry is missing or could not be read.
type entry struct {
	state uint16
	mac   [6]byte // mac is zero unless the entry holds an Ethernet address.
}

// entryRequest is a netlink request for one entry. It has room for an IPv6 address.
type entryRequest struct {
	header      unix.NlMsghdr
	neighbor    unix.NdMsg
	destination unix.RtAttr
	address     [16]byte
}

// readEntry asks for an entry on a netlink socket that has no other use. A node does that several times in each batch,
// so this function avoids the netlink package, which allocates 64 KiB for each answer.
func readEntry(fd int, n neighbor) entry {
	request := entryRequest{
		header:   unix.NlMsghdr{Type: unix.RTM_GETNEIGH, Flags: unix.NLM_F_REQUEST},
		neighbor: unix.NdMsg{Family: unix.AF_INET6, Ifindex: int32(n.device)},
	}
	if n.address.Is4() {
		request.neighbor.Family = unix.AF_INET
	}
	length := copy(request.address[:], n.address.AsSlice())
	request.destination = unix.RtAttr{Type: unix.NDA_DST, Len: uint16(unix.SizeofRtAttr + length)}
	request.header.Len = uint32(unsafe.Offsetof(request.address)) + uint32(length)
	if _, err := unix.Write(fd, unsafe.Slice((*byte)(unsafe.Pointer(&request)), request.header.Len)); err != nil {
		return entry{}
	}
	var answer [256]byte
	length, err := unix.Read(fd, answer[:]) // The kernel has queued its one answer during the write.
	if err != nil {
		return entry{}
	}
	return parseEntry(answer[:length])
}

// parseEntry decodes the kernel's answer to an entryRequest.
func parseEntry(answer []byte) (e entry) {
	const atType, atState, atAttributes = 4, unix.SizeofNlMsghdr + 8, unix.SizeofNlMsghdr + unix.SizeofNdMsg
	order := binary.NativeEndian
	if len(answer) < atAttributes || order.Uint16(answer[atType:]) != unix.RTM_NEWNEIGH {
		return entry{}
	}
	e.state = order.Uint16(answer[atState:])
	for rest := answer[atAttributes:]; len(rest) >= unix.SizeofRtAttr; {
		length, kind := int(order.Uint16(rest)), order.Uint16(rest[2:])
		if length < unix.SizeofRtAttr || length > len(rest) {
			break
		}
		if value := rest[unix.SizeofRtAttr:length]; kind == unix.NDA_LLADDR && len(value) == len(e.mac) {
			e.mac = [6]byte(value)
		}
		rest = rest[min((length+unix.RTA_ALIGNTO-1)&^(unix.RTA_ALIGNTO-1), len(rest)):]
	}
	return e
}
