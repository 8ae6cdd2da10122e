// Package sdnotify sends notifications to the service manager, as sd_notify(3) does. Unlike that function and the one
// in go-systemd, it does not wait forever if the manager has stopped reading its socket.
package sdnotify

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"
)

// Send sends a notification, and waits at most timeout for room in the manager's queue. It does nothing if no service
// manager expects notifications.
func Send(state string, timeout time.Duration) error { return send(state, nil, timeout) }

// Store is like Send, but asks the service manager to keep a copy of a file open for as long as the unit is active.
func Store(f *os.File, timeout time.Duration) error {
	return send("FDSTORE=1", syscall.UnixRights(int(f.Fd())), timeout)
}

func send(state string, rights []byte, timeout time.Duration) error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	if err := sendTo(path, state, rights, timeout); err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	return nil
}

func sendTo(path, state string, rights []byte, timeout time.Duration) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	raw, err := conn.SyscallConn() // WriteMsgUnix refuses a connected datagram socket.
	if err != nil {
		return err
	}
	failed := raw.Write(func(fd uintptr) bool {
		err = syscall.Sendmsg(int(fd), []byte(state), rights, nil, 0)
		return err != syscall.EAGAIN
	})
	return cmp.Or(failed, err)
}
