package cluster

import (
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/job/policy"
)

// probePollTime is the time between two checks of a probe's socket.
const probePollTime = 5 * time.Millisecond

// probeAddress tries a TCP connection. Even a refusal shows that a kernel runs at the address. The function asks the
// kernel for the result once more after the timeout, whereas a net.Dialer also reports a timeout if the caller merely
// got no CPU in time. If the probe cannot be sent for a local reason, the result is Unasked.
func probeAddress(address netip.AddrPort, timeout time.Duration) policy.Finding {
	family, target := socketAddress(address)
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return policy.Unasked
	}
	defer unix.Close(fd)
	err = unix.Connect(fd, target)
	// A repeated connect reports the state of the first.
	for began, isLast := time.Now(), false; !isLast && (err == unix.EINPROGRESS || err == unix.EALREADY || err == unix.EINTR); {
		time.Sleep(probePollTime)
		isLast = time.Since(began) >= timeout
		err = unix.Connect(fd, target)
	}
	switch err {
	case nil, unix.EISCONN, unix.ECONNRESET:
		return policy.Reachable
	case unix.ECONNREFUSED:
		return policy.Refused
	}
	return policy.Silent
}

// probeWithWitness is like probeAddress for a daemon that can be starved for long. Its queue of connections then fills
// up, and the kernel drops further ones. The kernel still refuses a connection to the witness port, which is closed.
func probeWithWitness(address netip.AddrPort, witnessPort uint16, timeout time.Duration) policy.Finding {
	answer := make(chan policy.Finding, 1)
	go func() { answer <- probeAddress(netip.AddrPortFrom(address.Addr(), witnessPort), timeout) }()
	if finding := probeAddress(address, timeout); finding != policy.Silent {
		return finding
	}
	if witness := <-answer; witness <= policy.Silent {
		return witness
	}
	return policy.Reachable
}

func socketAddress(address netip.AddrPort) (family int, target unix.Sockaddr) {
	ip, port := address.Addr().Unmap(), int(address.Port())
	if ip.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	v6 := &unix.SockaddrInet6{Addr: ip.As16(), Port: port}
	if ip.Zone() != "" {
		if device, err := net.InterfaceByName(ip.Zone()); err == nil {
			v6.ZoneId = uint32(device.Index)
		}
	}
	return unix.AF_INET6, v6
}
