package daemon

import (
	"errors"
	"fmt"
	"io"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/ports"
	"rollcall/cmd/internal/host/sdnotify"
	"rollcall/dataplane/plane"
)

// reservePorts reserves the ports of the configuration at path, and passes the reservation to systemd, which keeps it
// after this process has exited. A host may get its configuration later, so the default ports are the fallback.
func reservePorts(path string, stderr io.Writer) error {
	if !isService() {
		return errors.New("--reserve-ports works only in a systemd service; run: systemctl start rollcall-ports")
	}
	var tcp, udp uint16 = plane.DefaultPort, plane.DefaultPort
	if cfg, err := config.Inventory(path); err == nil {
		tcp, udp = cfg.RPC.Port(), cfg.Port
	} else {
		fmt.Fprintf(stderr, "rollcalld: reserving the default ports: %s\n", brief(err))
	}
	reserved, err := ports.Reserve(tcp, udp)
	if err != nil {
		return runtimeError{fmt.Errorf("%w; the next start of rollcalld tries again", err)}
	}
	defer reserved.Close()
	if err := sdnotify.Store(reserved, notifyTimeout); err != nil {
		return runtimeError{err}
	}
	return nil
}
