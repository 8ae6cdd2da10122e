package fence

import (
	"fmt"
	"net"
	"slices"

	"golang.org/x/sys/unix"
)

// Announce makes the network learn that the VM with the given MAC address is behind a device. It sends an announcement
// towards the VM, which the fence on the device turns back. It therefore works while the guest boots or is paused, and
// has no effect if the fence is closed.
func Announce(device string, mac net.HardwareAddr) error {
	link, err := net.InterfaceByName(device)
	if err == nil {
		err = sendFrame(link.Index, announcement(mac))
	}
	if err != nil {
		return fmt.Errorf("announce %v on %s: %w", mac, device, err)
	}
	return nil
}

// announcement returns the frame that bpf/vm/announce.h describes, padded to Ethernet's minimum length.
func announcement(mac net.HardwareAddr) []byte {
	var (
		broadcast = []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
		etherType = []byte{0x80, 0x35}
		// The hardware type is Ethernet and the protocol is IPv4. Their address lengths and the operation follow.
		request = []byte{0, 1, 8, 0, 6, 4, 0, 3}
		noIP    = make([]byte, 4)
	)
	return slices.Concat(broadcast, mac, etherType, request, mac, noIP, mac, noIP, make([]byte, 18))
}

// sendFrame transmits one Ethernet frame on the interface with the given index.
func sendFrame(index int, frame []byte) error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: index})
}
