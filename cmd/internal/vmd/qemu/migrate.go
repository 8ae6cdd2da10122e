package qemu

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A machine goes to another host as it runs: Send there writes what Options.From reads here. When all of it has come,
// it stands still on both sides, and whoever has the say lets one of them go on, by Continue. Disks are open to one
// process at a time, and the other would not go on.

// Type is the exact type of machine, which it has to be wherever it goes on.
func (m *Machine) Type(ctx context.Context) (string, error) {
	kind := ""
	err := m.monitor.do(ctx, "qom-get", map[string]any{"path": "/machine", "property": "type"}, &kind)
	return strings.TrimSuffix(kind, "-machine"), err
}

// Receive returns when all of a machine that was started with From has come.
func (m *Machine) Receive(ctx context.Context) error {
	err := m.enable(ctx, "late-block-activate") // its disk is the other process's until it goes on
	if err == nil {
		err = m.monitor.do(ctx, "migrate-incoming", map[string]any{"uri": fmt.Sprintf("fd:%d", fromFD)}, nil)
	}
	if err == nil {
		err = m.moved(ctx)
	}
	if errors.Is(err, errGone) {
		if words, _ := os.ReadFile(m.folder + "/" + saidFile); len(words) > 0 {
			err = errors.New(strings.TrimSpace(string(words)))
		}
	}
	return err
}

// Send writes the machine to another host, and returns when it stands still here. Where it fails, the machine goes on.
func (m *Machine) Send(ctx context.Context, to io.Writer) error {
	ours, theirs, err := Pair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	const name = "leaving"
	err = m.enable(ctx, "auto-converge") // one that changes its memory quicker than the network takes it is slowed down
	if err == nil {
		err = m.monitor.give(ctx, name, theirs)
	}
	if err == nil {
		err = m.monitor.do(ctx, "migrate", map[string]any{"uri": "fd:" + name}, nil)
	}
	if err != nil {
		return err
	}
	theirs.Close() // else its end would not be seen
	_, cut := io.Copy(to, ours)
	ours.Close()
	if cut != nil {
		_ = m.monitor.do(context.WithoutCancel(ctx), "migrate_cancel", nil, nil)
	}
	return errors.Join(cut, m.moved(context.WithoutCancel(ctx)))
}

// Pair are the two ends of a connection, for a process that gets one of them.
func Pair() (ours net.Conn, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	own, theirs := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")
	defer own.Close()
	if ours, err = net.FileConn(own); err != nil {
		theirs.Close()
		return nil, nil, err
	}
	return ours, theirs, nil
}

func (m *Machine) enable(ctx context.Context, capability string) error {
	return m.monitor.do(ctx, "migrate-set-capabilities", map[string]any{
		"capabilities": []map[string]any{{"capability": capability, "state": true}},
	}, nil)
}

// moved waits for the end of a migration that was begun, and gives what went wrong.
func (m *Machine) moved(ctx context.Context) error {
	for {
		var now struct {
			Status string `json:"status"`
			Why    string `json:"error-desc"`
		}
		if err := m.monitor.do(ctx, "query-migrate", nil, &now); err != nil {
			return err
		}
		switch now.Status {
		case "completed":
			return nil
		case "failed", "cancelled":
			return fmt.Errorf("qemu says that it %s: %s", now.Status, now.Why)
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Gone reports whether all of the machine was written to another host, and it stands still here.
func (m *Machine) Gone(ctx context.Context) bool {
	var now status
	return m.monitor.do(ctx, "query-status", nil, &now) == nil && now.Word == "postmigrate"
}
