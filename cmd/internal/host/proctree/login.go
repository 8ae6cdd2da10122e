package proctree

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// IsYounger reports whether p was started after the calling process.
func (p Process) IsYounger() bool { return startTime(int(p)) >= startTime(os.Getpid()) }

// Age returns the time since the start of p, or since the boot if p has exited.
func (p Process) Age() time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ is 100 on all supported architectures.
	started := time.Duration(startTime(int(p))) * tick
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // Every supported kernel has this clock.
	return time.Duration(now.Nano()) - started
}

// IsDescendant reports whether p descends from the calling process.
func (p Process) IsDescendant() bool { return p.DescendsFrom(Process(os.Getpid())) }

// DescendsFrom reports whether p is the given process or one of its descendants.
func (p Process) DescendsFrom(ancestor Process) bool {
	for p > 1 && p != ancestor {
		p = p.Parent()
	}
	return p == ancestor
}

// startTime returns the clock ticks between the boot and the start of a process, or 0 if the process has exited.
func startTime(pid int) (ticks uint64) {
	const startField = 19
	if fields := statFields(pid); len(fields) > startField {
		ticks, _ = strconv.ParseUint(string(fields[startField]), 10, 64)
	}
	return ticks
}

// Connection holds the two ends of a TCP connection.
type Connection struct{ From, To netip.AddrPort }

// Session returns the connection from the client of the remote shell that has started p. It is zero for other
// processes. sshd describes the connection in a variable, and daemons of the rsh family make it the standard output.
func (p Process) Session() Connection {
	if fields := strings.Fields(p.Environment()("SSH_CONNECTION")); len(fields) == 4 {
		return Connection{parseEnd(fields[0], fields[1]), parseEnd(fields[2], fields[3])}
	}
	if inode, isSocket := p.socket("1"); isSocket {
		c := readSockets(int(p))[inode]
		return Connection{c.To, c.From}
	}
	return Connection{}
}

func parseEnd(host, port string) netip.AddrPort {
	address, _ := netip.ParseAddr(host)
	number, _ := strconv.ParseUint(port, 10, 16)
	return netip.AddrPortFrom(address.Unmap().WithZone(""), uint16(number))
}

// Connections returns the connections that the processes have open in the caller's network namespace.
func Connections(processes []Process) (open []Connection) {
	var inodes []string
	for _, p := range processes {
		for _, d := range listProc(int(p), "fd") {
			if inode, isSocket := p.socket(d.Name()); isSocket {
				inodes = append(inodes, inode)
			}
		}
	}
	if inodes == nil {
		return nil
	}
	sockets := readSockets(os.Getpid())
	for _, inode := range inodes {
		if c := sockets[inode]; c.To.Port() != 0 {
			open = append(open, c)
		}
	}
	return open
}

// socket returns the inode of a descriptor if that is a socket.
func (p Process) socket(descriptor string) (inode string, isSocket bool) {
	return strings.CutPrefix(strings.TrimSuffix(p.descriptor(descriptor), "]"), "socket:[")
}

// descriptor returns the target of one of p's descriptors, such as a path or pipe:[INODE], or "" if it is not open.
func (p Process) descriptor(number string) string {
	target, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", p, number))
	noteFailure(err)
	return target
}

// readSockets returns the TCP sockets in the network namespace of a process.
func readSockets(pid int) map[string]Connection {
	return parseSockets(string(readProc(pid, "net/tcp")) + string(readProc(pid, "net/tcp6")))
}

// parseSockets maps each inode in a table like /proc/net/tcp to its connection, from the local end to the remote one.
func parseSockets(table string) map[string]Connection {
	const localField, remoteField, inodeField = 1, 2, 9
	sockets := map[string]Connection{}
	for line := range strings.Lines(table) {
		if fields := strings.Fields(line); len(fields) > inodeField {
			sockets[fields[inodeField]] = Connection{parseHexEnd(fields[localField]), parseHexEnd(fields[remoteField])}
		}
	}
	return sockets
}

func parseHexEnd(text string) netip.AddrPort {
	const wordSize = 4
	digits, port, _ := strings.Cut(text, ":")
	raw, _ := hex.DecodeString(digits)
	for word := raw; len(word) >= wordSize; word = word[wordSize:] { // The kernel prints each word as a number.
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	address, _ := netip.AddrFromSlice(raw)
	number, _ := strconv.ParseUint(port, 16, 16)
	return netip.AddrPortFrom(address.Unmap(), uint16(number))
}
