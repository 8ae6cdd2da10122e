// Package sdnotify sends notifications to the service manager, as sd_notify(3) does. Unlike that function and the one
// in go-systemd, it does not wait forever if the manager has stopped reading its socket.
package sdnotify

import (
	"fmt"
	"net"
	"os"
	"time"
)

// Send sends a notification, and waits at most timeout for room in the manager's queue. It does nothing if no service
// manager expects notifications.
func Send(state string, timeout time.Duration) error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	if err := sendTo(path, state, timeout); err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	return nil
}

func sendTo(path, state string, timeout time.Duration) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	_, err = conn.Write([]byte(state))
	return err
}
