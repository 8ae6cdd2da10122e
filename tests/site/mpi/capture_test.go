package mpi

import (
	"encoding/binary"
	"net/netip"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// reportCapture finds the launchers' reports about ssh sessions in the packets that the lab's nodes receive. A guard
// that is cut off depends on its last report, and nothing else shows that a report has arrived.
type reportCapture struct {
	sockets  []int
	reported map[sshSession]bool
}

// sshSession identifies a session by the address of its server and by its two ports, as a report writes them.
type sshSession struct{ server, ports string }

var reportedPorts = regexp.MustCompile(`\[[0-9]+,[0-9]+\]`)

// captureReports starts a capture on all nodes. The kernel queues the packets until awaitReports reads them.
func (r *rig) captureReports() *reportCapture {
	r.Helper()
	const queueBytes = 64 << 20
	ipv4 := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP))
	c := &reportCapture{reported: map[sshSession]bool{}}
	for _, node := range r.site.Names() {
		must.Do(r, r.site.Network().Inside(node, func() error {
			fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(ipv4))
			if err != nil {
				return err
			}
			r.Cleanup(func() { unix.Close(fd) })
			c.sockets = append(c.sockets, fd)
			return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, queueBytes)
		}))
	}
	return c
}

// read records the sessions in the queued packets.
func (c *reportCapture) read() {
	const destinationOffset = 16
	packet := make([]byte, 1<<16)
	for _, fd := range c.sockets {
		for n, err := unix.Read(fd, packet); err == nil; n, err = unix.Read(fd, packet) {
			_, report, _ := strings.Cut(string(packet[:n]), `"shared":true`)
			for _, ports := range reportedPorts.FindAllString(report, -1) {
				c.reported[sshSession{netip.AddrFrom4([4]byte(packet[destinationOffset:])).String(), ports}] = true
			}
		}
	}
}

// awaitReports waits until the guards know that the batch host is shared, and that some sessions belong to their job.
// The named file has the SSH_CONNECTION of one session on each line.
func (r *rig) awaitReports(c *reportCapture, name string) {
	r.Helper()
	for line := range strings.Lines(r.read(name)) {
		ends := strings.Fields(line)
		session := sshSession{ends[2], "[" + ends[1] + "," + ends[3] + "]"}
		r.until("a guard knows the session "+line, func() bool { c.read(); return c.reported[session] })
	}
}
