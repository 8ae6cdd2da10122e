package vmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/internal/vmd/console"
	"rollcall/view/publish"
)

// consoleUsedFile exists in a VM's directory if a user has typed at its console since the VM started. Later output may
// contain secrets, so it is withheld from the VM's status, which every user on the host can read.
const consoleUsedFile = "used"

func (m *vm) markConsoleUsed() { _ = os.WriteFile(filepath.Join(m.dir, consoleUsedFile), nil, 0o600) }

// publicOutput returns up to limit bytes of the last console output, for the VM's status. If the console has been used,
// it returns only a kernel panic message or a placeholder.
func (m *vm) publicOutput(ctx context.Context, limit int) string {
	output := m.guest.ConsoleOutput(ctx)
	if _, err := os.Stat(filepath.Join(m.dir, consoleUsedFile)); err == nil {
		return cmp.Or(panicLine(output), "console output is hidden because a user has typed at the console; use rollcall vc console")
	}
	return lastOutput(output, limit)
}

// panicLine returns the last kernel panic message in the output, without the stack trace that follows it. It returns ""
// if there is none.
func panicLine(output string) string {
	at := strings.LastIndex(output, "Kernel panic - not syncing")
	if at < 0 {
		return ""
	}
	line, _, _ := strings.Cut(output[at:], "\n")
	return strings.TrimSpace(line)
}

// lastOutput returns the last limit bytes of console output as plain text. After a kernel panic, the result ends with
// the panic message instead of the stack trace.
func lastOutput(output string, limit int) string {
	output = console.Text(output)
	if reason := panicLine(output); reason != "" {
		output = output[:strings.LastIndex(output, reason)+len(reason)]
	}
	output = strings.TrimSpace(output)
	return strings.ToValidUTF8(output[max(0, len(output)-limit):], "")
}

// consoleTimeout limits how long reading one VM's console may delay the other VMs. It is also the shortest polling
// interval.
const consoleTimeout = time.Second

// pollConsole copies a running VM's last console output into its report if a poll is due, and returns the time until
// the next poll. The interval grows with the VM's uptime, because users watch a VM most closely while it boots.
func (m *vm) pollConsole(ctx context.Context) time.Duration {
	if time.Until(m.nextPoll) <= 0 {
		ctx, cancel := context.WithTimeout(ctx, consoleTimeout)
		defer cancel()
		m.report.Why = m.publicOutput(ctx, runningOutputMax)
		m.nextPoll = time.Now().Add(min(max(consoleTimeout, time.Since(m.report.Since)/2), retryMax))
	}
	return time.Until(m.nextPoll)
}

// consoles holds the consoles of the VMs that run on this host. The local rollcalld authorizes users and forwards their
// connections here.
type consoles struct {
	mu     sync.Mutex
	byName map[string]*console.Shared // byName is keyed by the VM's name.
}

// add registers the console of a VM, if it has one, until the VM exits.
func (c *consoles) add(ctx context.Context, m *vm) {
	guest, ok := m.guest.(console.Machine)
	if !ok {
		return
	}
	name, _, _ := strings.Cut(filepath.Base(m.dir), ".")
	shared, ended := &console.Shared{Machine: guest, OnInput: sync.OnceFunc(m.markConsoleUsed)}, m.guest.Ended()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = map[string]*console.Shared{}
	}
	c.byName[name] = shared
	go func() {
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.byName[name] == shared { // A newer VM may have taken the name.
			delete(c.byName, name)
		}
	}()
}

func (c *consoles) lookup(name string) *console.Shared {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[name]
}

// serve serves the consoles and the retained disks on a socket that only root can use, until ctx is canceled.
func (c *consoles) serve(ctx context.Context, path string, disks publish.DiskManager) error {
	mux := http.NewServeMux()
	mux.Handle("/", c)
	publish.HandleDisks(mux, disks)
	l, err := listenForRoot(ctx, path)
	if err == nil {
		err = publish.Serve(ctx, l, mux)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, shared := range c.byName {
		shared.Close()
	}
	return err
}

// startSocketServer runs consoles.serve in the background until stop is called.
func (rec *reconciler) startSocketServer(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if err := rec.consoles.serve(ctx, rec.socket, rec); err != nil {
			rec.log.Warn().Err(err).Msg("failed to serve the consoles and the retained disks")
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

// listenForRoot listens on a Unix socket that only this process's user, normally root, can connect to.
func listenForRoot(ctx context.Context, path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	private := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		return errors.Join(socket.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), 0o600) }), err)
	}}
	return private.Listen(ctx, "unix", path)
}

// ServeHTTP implements http.Handler. It is the server side of publish.Client.Console.
func (c *consoles) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("machine")
	err := errors.New("the VM is not running on this host")
	if shared := c.lookup(name); shared != nil {
		err = shared.Join(r.Context(), func() (net.Conn, error) { return publish.SwitchToConsole(w) })
	}
	if err != nil {
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(publish.ErrorDocument{Error: err.Error()})
	}
}
