package plane

// LinkLayer lists the properties of a device type that matter to Rollcall. Link.Layer is the only place that maps
// device types to these properties. Its counterpart in the BPF programs is bpf/packet/link.h.
type LinkLayer struct {
	// Ethernet is true if packets start with an Ethernet header. Other devices carry UDP frames only, take only TC
	// programs, and leave it to the kernel's neighbor table to address the next hop.
	Ethernet bool

	// SubnetManager is true if the device must ask a subnet manager for the path to each peer, as on InfiniBand and
	// Omni-Path. The first packet to a peer then waits for a kernel thread, and a subnet manager failover stalls the
	// device.
	SubnetManager bool

	// Scheduled is true if every packet passes through a process or a kernel thread, which a busy CPU can delay.
	Scheduled bool
}

// Layer returns the properties of the link's device type. A bond has the header type of its ports.
func (l *Link) Layer() LinkLayer {
	ethernet := l.Header == "ether" || l.Header == "loopback"
	return LinkLayer{
		Ethernet:      ethernet,
		SubnetManager: l.Header == "infiniband",
		Scheduled:     l.Kind == "wireguard" || l.Kind == "tuntap",
	}
}
