package vmapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
)

// ConsoleProtocol is the HTTP Upgrade token that publish.AskForConsole sends.
const ConsoleProtocol = "rollcall-console"

// SwitchToConsole takes over the connection of an HTTP request and upgrades it to the console protocol.
func SwitchToConsole(w http.ResponseWriter) (net.Conn, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err == nil {
		_, err = fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", ConsoleProtocol)
		if err != nil {
			conn.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("upgrade to a console connection: %w", err)
	}
	return &upgradedConn{conn, buffered.Reader}, nil
}

// upgradedConn is a hijacked connection. It reads through the HTTP server's buffer, which may already contain data.
type upgradedConn struct {
	net.Conn
	buffered *bufio.Reader
}

func (s *upgradedConn) Read(b []byte) (int, error) { return s.buffered.Read(b) }

// Relay upgrades the request's connection and copies bytes between it and a VM's console in both directions. It closes
// both when either side closes or the server shuts down.
func Relay(w http.ResponseWriter, r *http.Request, machine io.ReadWriteCloser) {
	defer machine.Close()
	user, err := SwitchToConsole(w)
	if err != nil {
		return
	}
	defer user.Close()
	defer context.AfterFunc(r.Context(), func() { user.Close() })()
	go func() {
		_, _ = io.Copy(machine, user)
		machine.Close()
	}()
	_, _ = io.Copy(user, machine)
}
