package vmd

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/vm/vmapi"
	"rollcall/cmd/internal/vm/vmd/console"
	"rollcall/view/publish"
)

// consoles holds the consoles of the VMs that run on this host. The local rollcalld authorizes users and forwards their
// connections here.
type consoles struct {
	mu     sync.Mutex
	byName map[string]*console.Shared // byName is keyed by the VM's name.
	exits  []exitOutput               // exits is ordered by time.
}

// add registers the console of a VM, if it has one, until the VM exits.
func (c *consoles) add(ctx context.Context, m *vm) {
	guest, ok := m.guest.(console.Machine)
	if !ok {
		return
	}
	name := m.name()
	c.mu.Lock()
	defer c.mu.Unlock()
	if before := c.takeExit(name, m.report.ID); before != "" {
		guest = restartedConsole{guest, before}
	}
	shared, ended := &console.Shared{Machine: guest}, m.guest.Ended()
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

// lookup returns the console of a VM that runs or has exited, or nil.
func (c *consoles) lookup(name string) *console.Shared {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.exits, func(e exitOutput) bool { return e.name == name }); i >= 0 {
		return &console.Shared{Machine: c.exits[i]}
	}
	return c.byName[name]
}

// serve serves the consoles and the retained disks on a socket that only root can use, until ctx is canceled.
func (c *consoles) serve(ctx context.Context, path string, disks vmapi.DiskManager) error {
	mux := http.NewServeMux()
	mux.Handle("/", c)
	mux.HandleFunc("GET "+vmapi.DisksPath, func(w http.ResponseWriter, r *http.Request) { vmapi.ListDisks(disks, w, r) })
	mux.HandleFunc("POST "+vmapi.DiskPath, func(w http.ResponseWriter, r *http.Request) { vmapi.ChangeDisk(disks, w, r) })
	l, err := listenForRoot(ctx, path)
	if err == nil {
		err = apiserver.Serve(ctx, l, mux)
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
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket { // Any other file is not ours.
		if err := removeIfExists(path); err != nil {
			return nil, err
		}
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
		err = shared.Join(r.Context(), func() (net.Conn, error) { return vmapi.SwitchToConsole(w) })
	}
	if err != nil {
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(publish.ErrorDocument{Error: err.Error()})
	}
}
