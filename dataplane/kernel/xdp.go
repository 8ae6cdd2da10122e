package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

func (k *Plane) attachXDP(dir string, r *railState, mode attachMode) error {
	flags := link.XDPDriverMode
	if mode == modeGeneric {
		flags = link.XDPGenericMode
	}
	pin := filepath.Join(dir, pinOf(pinXDPLink, r.number))
	if err := removeLink(pin); err != nil {
		return err
	}
	l, err := link.AttachXDP(link.XDPOptions{Program: k.programs.XDPEntry, Interface: r.Link.Index, Flags: flags})
	switch {
	case errors.Is(err, unix.EBUSY), errors.Is(err, unix.EEXIST):
		program, detachCommand := describeXDP(r.Link.Name)
		return fmt.Errorf("the XDP hook is taken by %s: detach it with %s, or choose attach %q", program, detachCommand, plane.AttachTC)
	case err != nil && mode == modeNative && r.Link.MTU > NativeMTUMax: // Some drivers report this as EOPNOTSUPP.
		return fmt.Errorf("driver %s refuses native XDP (%v), perhaps because of the MTU of %d, which dmesg may confirm: choose attach %q",
			driverOf(&r.Link), err, r.Link.MTU, plane.AttachTC)
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, ebpf.ErrNotSupported):
		return fmt.Errorf("the device or its driver does not support this XDP mode: %v", err)
	case err != nil && mode == modeNative:
		return fmt.Errorf("driver %s refuses native XDP (%w), and dmesg may show why: choose attach %q", driverOf(&r.Link), err, plane.AttachTC)
	case err != nil:
		return err
	}
	return r.handle.pin(l, pin)
}

// NativeMTUMax is the greatest MTU, in bytes, at which drivers commonly accept native XDP. Many of them need a packet
// to fit into one buffer of 3 KiB.
const NativeMTUMax = 3000

// describeXDP returns the name of an interface's XDP program, and the shell command that detaches it. `ip link` cannot
// detach a program that a BPF link holds, and finding out whether there is such a link requires CAP_SYS_ADMIN.
func describeXDP(ifname string) (program, detachCommand string) {
	byName := fmt.Sprintf("`ip link set dev %s xdp off`", ifname)
	l, err := netlink.LinkByName(ifname)
	if err != nil || l.Attrs().Xdp == nil || !l.Attrs().Xdp.Attached {
		return "an unknown program", byName
	}
	if l.Attrs().Xdp.AttachMode == nl.XDP_ATTACHED_SKB { // "xdp off" would address only the driver's hook, if it has one.
		byName = fmt.Sprintf("`ip link set dev %s xdpgeneric off`", ifname)
	}
	id := l.Attrs().Xdp.ProgId
	switch held, err := xdpLink(l.Attrs().Index, id); {
	case err != nil:
		return programName(id), byName + " or, if a BPF link holds it, `bpftool link detach id` with the ID that `bpftool link` shows"
	case held != 0:
		return programName(id), linkDetachCommand(held)
	}
	return programName(id), byName
}

// xdpLink returns the BPF link that holds an interface's XDP program, or 0 if there is none. It also compares the
// program, because interfaces in other network namespaces may have the same index.
func xdpLink(ifindex int, program uint32) (link.ID, error) {
	all := new(link.Iterator)
	defer all.Close()
	for all.Next() {
		info, err := all.Link.Info()
		if err == nil && info.Program == ebpf.ProgramID(program) && info.XDP() != nil && int(info.XDP().Ifindex) == ifindex {
			return info.ID, nil
		}
	}
	return 0, all.Err()
}

// nativeMayDisrupt reports whether attaching native XDP may interrupt all traffic on an interface. Many drivers
// recreate their queues: i40e resets the port (i40e_xdp_setup), mlx5 replaces all channels and disables LRO
// (mlx5e_xdp_set), bnxt closes and reopens the device (bnxt_xdp_set), and virtio_net flushes its buffers and disables
// packet merging (virtnet_xdp_set). Only veth is known to be safe.
func nativeMayDisrupt(l *plane.Link) bool { return l.Kind != "veth" }

// checkNativeSafe returns the reason why mode auto must not use native XDP, or nil.
func checkNativeSafe(l *plane.Link) error {
	if !nativeMayDisrupt(l) {
		return checkVethPeer(l.Name)
	}
	return fmt.Errorf("it may interrupt all traffic on %s, because driver %s recreates its queues: set attach to %q to use it anyway",
		l.Name, driverOf(l), plane.AttachNative)
}

// driverOf returns the driver of an interface, or its type if it reports no driver.
func driverOf(l *plane.Link) string {
	fd, err := plane.RequestSocket()
	if err != nil {
		return l.Kind
	}
	defer unix.Close(fd)
	info, err := unix.IoctlGetEthtoolDrvinfo(fd, l.Name)
	if err != nil || info.Driver[0] == 0 {
		return l.Kind
	}
	return unix.ByteSliceToString(info.Driver[:])
}

// checkVethPeer returns an error if native XDP replies on a veth device may be lost. veth silently drops them unless
// the other end also runs a native XDP program. It returns nil for other devices.
func checkVethPeer(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("read interface %s: %w", name, err)
	}
	a := l.Attrs()
	if l.Type() != "veth" || a.ParentIndex == 0 {
		return nil
	}
	peer, err := linkAt(a.NetNsID, a.ParentIndex)
	if err != nil {
		return fmt.Errorf("replies from veth %s may be lost: failed to inspect its other end: %w", name, err)
	}
	if x := peer.Attrs().Xdp; x == nil || !x.Attached || x.AttachMode != nl.XDP_ATTACHED_DRV {
		return fmt.Errorf("replies from veth %s would be lost: attach any native XDP program, even one that only passes packets, to its other end %s",
			name, peer.Attrs().Name)
	}
	return nil
}

// linkAt reads a link by its index in the network namespace with the ID nsid. An ID of -1 means this namespace.
func linkAt(nsid, index int) (netlink.Link, error) {
	const targetNetNSID = 46 // IFLA_TARGET_NETNSID
	req := nl.NewNetlinkRequest(unix.RTM_GETLINK, 0)
	msg := nl.NewIfInfomsg(unix.AF_UNSPEC)
	msg.Index = int32(index)
	req.AddData(msg)
	if nsid >= 0 {
		req.AddData(nl.NewRtAttr(targetNetNSID, binary.NativeEndian.AppendUint32(nil, uint32(nsid))))
	}
	out, err := req.Execute(unix.NETLINK_ROUTE, 0)
	if err != nil {
		return nil, fmt.Errorf("read link %d: %w", index, err)
	}
	if len(out) != 1 {
		return nil, fmt.Errorf("read link %d: got %d replies, want 1", index, len(out))
	}
	return netlink.LinkDeserialize(nil, out[0])
}
