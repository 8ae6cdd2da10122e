package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/part"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/dataplane/plane"
)

const (
	// settleDelay is the wait after a change, because files are written in several steps.
	settleDelay = 100 * time.Millisecond
	reopenDelay = time.Second // reopenDelay is the minimum time between attempts to open the resources.
)

// arguments holds the command line: the path of the configuration file, and the keys that flags override.
type arguments struct {
	config string
	flags  map[string]string
	// isPrivate is true for the daemon of one job. It shares its interface with other daemons, locks no memory, syncs no
	// file, and is ended by SIGKILL.
	isPrivate bool

	scheduler *scheduler  // applies each configuration that is loaded to the process; may be nil
	parts     []part.Part // the parts that the main package has chosen
}

// loadPlan loads the configuration, applies its scheduling and builds the plan. Even with an error it returns a
// configuration, which is complete enough to report that error.
func (a *arguments) loadPlan() (*plan, *config.Config, error) {
	cfg, err := config.Load(a.config, a.flags)
	if err != nil {
		return nil, cfg, err
	}
	a.scheduler.configure(cfg)
	p, err := prepare(cfg)
	if err != nil {
		return nil, cfg, runtimeError{err}
	}
	p.args = *a
	return p, cfg, nil
}

// describeChanges compares the configuration file with the configuration that the daemon loaded. It returns a warning,
// or "" if they are equal.
func (a *arguments) describeChanges(since *config.Config) string {
	now, err := config.Load(a.config, a.flags)
	if err != nil {
		return "the configuration has changed, and rollcalld could not start with it: " + brief(err)
	}
	keys := strings.Join(since.Changed(now), ", ")
	if keys == "" {
		return ""
	}
	services := "rollcalld"
	if strings.Contains(keys, "virtual.") && (since.VirtualHost() || now.VirtualHost()) {
		services += " and rollcall-vmd"
	}
	return fmt.Sprintf("the configuration has changed since this daemon read it (%s): restart %s", keys, services)
}

// shouldWait reports whether the daemon should wait for err to be resolved instead of exiting. It always waits for an
// interface, because drivers load late during boot. As a service it waits after any error, such as a missing key file
// or a port in use, because a restart loop would hide the reason. If it was started by hand, it exits with the error.
func shouldWait(err error) bool {
	_, ok := errors.AsType[*plane.MissingError](err)
	return ok || isService()
}

// attempt builds the plan, calls beforeOpen and opens the resources. If only opening fails, it returns the plan
// together with the error.
func (a *arguments) attempt(beforeOpen func()) (*plan, *config.Config, error) {
	p, cfg, err := a.loadPlan()
	if err != nil {
		return nil, cfg, err
	}
	beforeOpen()
	if err := p.open(); err != nil {
		return p, cfg, runtimeError{err}
	}
	return p, cfg, nil
}

// awaitPlan returns a plan with open resources as soon as that is possible. Until then, the daemon counts as started,
// and reports what it is waiting for to systemd, in the log and through the API.
func (a *arguments) awaitPlan(ctx context.Context, hangups <-chan os.Signal) (*plan, error) {
	p, _, err := a.attempt(func() {})
	if err == nil || !shouldWait(err) {
		return p, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	links, err := plane.WatchLinks(ctx)
	if err != nil {
		return nil, runtimeError{err}
	}
	files, err := watchChanges(ctx)
	if err != nil {
		return nil, runtimeError{err}
	}
	due, stop := startupTicker()
	defer stop()
	reporter := waitReporter{parts: a.parts}
	defer func() {
		reporter.end()
		notifyStarting()
	}()
	for {
		p, cfg, err := a.attempt(reporter.pause) // The real API server needs the socket.
		if err == nil || !shouldWait(err) {
			return p, err
		}
		watched, delay := []string{cfg.File, cfg.KeyFile}, reopenDelay
		if p == nil { // With a plan, each attempt writes the record itself, so watching it would cause a wake-up.
			for _, file := range []string{statedir.RecordFile, statedir.IdentityFile} {
				watched = append(watched, filepath.Join(cfg.StateDir, file))
			}
			delay = settleDelay
		}
		if files.watch(watched...) {
			continue
		}
		reporter.code = string(api.StartupCode(err, p != nil))
		reporter.report(ctx, cfg, err)
		select {
		case _, open := <-links:
			if !open && ctx.Err() == nil {
				return nil, runtimeError{
					fmt.Errorf("%w; the kernel no longer reports interface changes, so restart rollcalld once the problem is fixed", err),
				}
			}
		case <-files.changed:
		case <-hangups:
		// Poll for changes without an event, such as a file that another host wrote or a port that is free again.
		case <-due:
			notifyAlive()
			continue
		case <-ctx.Done():
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// waitReporter reports why the daemon cannot start yet.
type waitReporter struct {
	parts   []part.Part
	why     string
	code    string // the machine-readable form of why
	since   time.Time
	log     zerolog.Logger
	flush   io.Closer
	stopAPI func() // stops the temporary API server; nil if it is not running
}

// report logs err if it is new, sends it to systemd, and serves it through the API.
func (r *waitReporter) report(ctx context.Context, cfg *config.Config, err error) {
	isNew := r.why != err.Error()
	if isNew {
		r.end()
		r.why, r.since = err.Error(), time.Now()
		r.log, r.flush = newLog(os.Stderr, cfg.LogLevel, cfg.Node)
		r.log.Warn().Err(err).Msg("rollcalld is waiting to start")
	}
	if r.stopAPI == nil {
		if err := r.serveAPI(ctx, cfg, brief(err)); err != nil && isNew {
			r.log.Warn().Err(err).Msg("failed to serve the API while waiting to start")
		}
	}
	notifyWaiting(brief(err), r.since)
}

// serveAPI runs a temporary API server until pause is called.
func (r *waitReporter) serveAPI(ctx context.Context, cfg *config.Config, what string) error {
	l, err := unixsock.Listen(cfg.Socket)
	if err != nil {
		return err
	}
	s := api.NewWaiting(cfg, what, r.code, r.since, r.parts...)
	ctx, cancel := context.WithCancel(ctx)
	var served sync.WaitGroup
	served.Go(func() {
		if err := s.Serve(ctx, l); err != nil {
			r.log.Warn().Err(err).Msg("failed to serve the API while waiting to start")
		}
	})
	r.stopAPI = func() {
		cancel()
		served.Wait()
	}
	return nil
}

// pause releases the API socket, and tells systemd that a start attempt is beginning, which may take long.
func (r *waitReporter) pause() {
	if r.stopAPI != nil {
		r.stopAPI()
		r.stopAPI = nil
		notifyStarting()
	}
}

// end logs that the current reason no longer applies.
func (r *waitReporter) end() {
	r.pause()
	if r.why != "" {
		r.log.Info().Str("for", r.why).Stringer("after", time.Since(r.since).Round(time.Millisecond)).Msg("rollcalld finished waiting")
		r.flush.Close()
		r.why = ""
	}
}

// brief summarizes an error in one line.
func brief(err error) string {
	if missing, ok := errors.AsType[*plane.MissingError](err); ok {
		return missing.What
	}
	first, others, _ := strings.Cut(err.Error(), "\n")
	if others != "" {
		first += fmt.Sprintf("; and %d more, see the log", strings.Count(others, "\n")+1)
	}
	return first
}

// changeWatcher reports changes that a waiting daemon may need: files, mounts and the host name. plane.WatchLinks
// does the same for interfaces.
type changeWatcher struct {
	changed chan struct{} // receives a value after each change
	inotify int
	watched map[int]bool // the watch descriptors of the directories
}

// polledFiles are the kernel files for which poll(2) reports a new host name or a change of mounts.
var polledFiles = []string{"/proc/sys/kernel/hostname", "/proc/self/mountinfo"}

// watchChanges starts a changeWatcher that runs until ctx ends.
func watchChanges(ctx context.Context) (*changeWatcher, error) {
	c := &changeWatcher{changed: make(chan struct{}, 1), watched: map[int]bool{}}
	var fds []unix.PollFd
	keep := func(fd int, err error, events int16) error {
		if err == nil {
			fds = append(fds, unix.PollFd{Fd: int32(fd), Events: events})
		}
		return err
	}
	end, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	err = keep(end, err, unix.POLLIN)
	if err == nil {
		c.inotify, err = unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		err = keep(c.inotify, err, unix.POLLIN)
	}
	for _, path := range polledFiles {
		if err == nil {
			var fd int
			fd, err = unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
			err = keep(fd, err, unix.POLLPRI)
		}
	}
	if err != nil {
		closeAll(fds)
		return nil, fmt.Errorf("watch files and the host name: %w", err)
	}
	context.AfterFunc(ctx, func() {
		one := uint64(1)
		_, _ = unix.Write(end, unsafe.Slice((*byte)(unsafe.Pointer(&one)), 8))
	})
	go c.run(fds)
	return c, nil
}

// run forwards the kernel's events until the first descriptor in fds becomes readable.
func (c *changeWatcher) run(fds []unix.PollFd) {
	defer closeAll(fds)
	seen := make([]byte, 4096)
	for {
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR || fds[0].Revents != 0 {
			return
		}
		for { // Drain the events, because it does not matter which file changed.
			if _, err := unix.Read(c.inotify, seen); err != nil {
				break
			}
		}
		select {
		case c.changed <- struct{}{}:
		default: // A notification is already pending.
		}
	}
}

func closeAll(fds []unix.PollFd) {
	for _, f := range fds {
		unix.Close(int(f.Fd))
	}
}

// watch replaces the set of watched files, which do not have to exist. It watches all their parent directories, and
// those of their symbolic link targets. It reports whether it added a directory, in which case a change may have been
// missed.
func (c *changeWatcher) watch(paths ...string) (added bool) {
	const mask = unix.IN_CREATE | unix.IN_MOVED_TO | unix.IN_CLOSE_WRITE | unix.IN_ATTRIB
	before := c.watched
	c.watched = map[int]bool{}
	for _, path := range paths {
		ends := []string{path}
		if at, err := filepath.EvalSymlinks(path); err == nil {
			ends = append(ends, at)
		}
		for _, end := range ends {
			for dir := filepath.Dir(end); ; dir = filepath.Dir(dir) {
				if wd, err := unix.InotifyAddWatch(c.inotify, dir, mask|unix.IN_ONLYDIR); err == nil {
					c.watched[wd] = true
					added = added || !before[wd]
				}
				if dir == filepath.Dir(dir) {
					break
				}
			}
		}
	}
	for wd := range before {
		if !c.watched[wd] {
			_, _ = unix.InotifyRmWatch(c.inotify, uint32(wd)) // The directory may have been deleted.
		}
	}
	return added
}
