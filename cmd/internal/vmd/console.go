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

// usedFile in a machine's folder says that somebody has typed at its console since it was started. What is printed from
// then on may be secret, and last words are for everybody on a host.
const usedFile = "used"

func (m *machine) used() { _ = os.WriteFile(filepath.Join(m.folder, usedFile), nil, 0o600) }

// words are the last ones of what the machine said, as far as everybody may know them.
func (m *machine) words(ctx context.Context, most int) string {
	said := m.now.Said(ctx)
	if _, err := os.Stat(filepath.Join(m.folder, usedFile)); err == nil {
		return cmp.Or(panicIn(said), "somebody has used its console: what it says is for those who may")
	}
	return lastWords(said, most)
}

// panicIn is the line in which a kernel says why it gives up; empty: there is none. What comes after it is a trace of
// calls.
func panicIn(said string) string {
	at := strings.LastIndex(said, "Kernel panic - not syncing")
	if at < 0 {
		return ""
	}
	line, _, _ := strings.Cut(said[at:], "\n")
	return strings.TrimSpace(line)
}

// lastWords is the end of what a console said, as text.
func lastWords(said string, most int) string {
	said = console.Text(said)
	if reason := panicIn(said); reason != "" {
		said = said[:strings.LastIndex(said, reason)+len(reason)]
	}
	said = strings.TrimSpace(said)
	return strings.ToValidUTF8(said[max(0, len(said)-most):], "")
}

// Nobody is to wait for the console of another machine, which has so long to answer.
const listenTime = time.Second

// listen notes what a running machine says, and returns when to listen again: soon while it boots, since people wait
// for that.
func (m *machine) listen(ctx context.Context) time.Duration {
	if time.Until(m.listens) <= 0 {
		ctx, cancel := context.WithTimeout(ctx, listenTime)
		defer cancel()
		m.report.Why = m.words(ctx, wordsRunning)
		m.listens = time.Now().Add(min(max(listenTime, time.Since(m.report.Since)/2), retryLast))
	}
	return time.Until(m.listens)
}

// consoles are those of the machines that run here. This host's rollcalld leads to them, and says who may use them.
type consoles struct {
	mu sync.Mutex
	of map[string]*console.Shared // by the machine's name
}

// add takes a machine in until it has ended, if it has a console.
func (c *consoles) add(ctx context.Context, m *machine) {
	of, has := m.now.(console.Machine)
	if !has {
		return
	}
	name, _, _ := strings.Cut(filepath.Base(m.folder), ".")
	shared, ended := &console.Shared{Machine: of, Typed: sync.OnceFunc(m.used)}, m.now.Ended()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil {
		c.of = map[string]*console.Shared{}
	}
	c.of[name] = shared
	go func() {
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.of[name] == shared { // else there is another one of that name by now
			delete(c.of, name)
		}
	}()
}

func (c *consoles) named(name string) *console.Shared {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.of[name]
}

// serve lets root reach the consoles and the retained disks at a socket, until ctx ends.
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
	for _, shared := range c.of {
		shared.Close()
	}
	return err
}

// shareConsoles lets people look at them, until it is told to stop.
func (h *hands) shareConsoles(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if err := h.consoles.serve(ctx, h.socket, h); err != nil {
			h.log.Warn().Err(err).Msg("failed to serve the consoles and the retained disks")
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

// listenForRoot listens at a unix socket that nobody else can connect to.
func listenForRoot(ctx context.Context, path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	closed := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		return errors.Join(socket.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), 0o600) }), err)
	}}
	return closed.Listen(ctx, "unix", path)
}

// ServeHTTP implements http.Handler: it answers publish.Client.Console.
func (c *consoles) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("machine")
	err := errors.New("it does not run here now")
	if shared := c.named(name); shared != nil {
		err = shared.Join(r.Context(), func() (net.Conn, error) { return publish.SwitchToConsole(w) })
	}
	if err != nil {
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(publish.ErrorDocument{Error: err.Error()})
	}
}
