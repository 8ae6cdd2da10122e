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
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

const (
	burst   = 100 * time.Millisecond // how long a change is left alone: files are written in several steps
	respite = time.Second            // between two tries to open what the daemon serves with
)

// start is what the command line says: where the configuration is, and what flags set in it.
type start struct {
	config string
	flags  map[string]string
}

// look settles the plan by what is there now. The configuration beside an error is good for telling of it.
func (s *start) look() (*plan, *config.Config, error) {
	cfg, err := config.Load(s.config, s.flags)
	if err != nil {
		return nil, cfg, err
	}
	p, err := prepare(cfg)
	if err != nil {
		return nil, cfg, failure{err}
	}
	p.begin = *s
	return p, cfg, nil
}

// changed says what the configuration has otherwise than one that was read earlier; empty: nothing.
func (s *start) changed(since *config.Config) string {
	now, err := config.Load(s.config, s.flags)
	if err != nil {
		return "the configuration has changed, and this daemon could not start with it: " + brief(err)
	}
	if keys := since.Changed(now); len(keys) > 0 {
		return fmt.Sprintf("the configuration has changed since this daemon read it (%s): restart rollcalld", strings.Join(keys, ", "))
	}
	return ""
}

// waits reports whether a daemon that cannot begin because of err waits until it can. For an interface it always does:
// drivers are late while a host boots. Under a service manager it waits for everything: nobody is there to start it
// again once the key file, the host's name, a better configuration, a port or room on the disk has come, and one that
// is started again each second tells nobody why. Who starts it by hand is told, and has its exit status.
func waits(err error) bool {
	var missing *dataplane.MissingError
	return errors.As(err, &missing) || managed()
}

// attempt settles the plan, and opens all that it takes to serve. Ready is called between the two. Beside an error the
// plan is one that could not be opened.
func (s *start) attempt(ready func()) (*plan, *config.Config, error) {
	p, cfg, err := s.look()
	if err != nil {
		return nil, cfg, err
	}
	ready()
	if err := p.open(); err != nil {
		return p, cfg, failure{err}
	}
	return p, cfg, nil
}

// whenThere is the plan as soon as there can be one, with all open that it takes to serve. Until then the daemon counts
// as started, and the service manager, the log and the API tell what it waits for.
func (s *start) whenThere(ctx context.Context, hangups <-chan os.Signal) (*plan, error) {
	p, _, err := s.attempt(func() {})
	if err == nil || !waits(err) {
		return p, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	links, err := dataplane.WatchLinks(ctx)
	if err != nil {
		return nil, failure{err}
	}
	files, err := watchChanges(ctx)
	if err != nil {
		return nil, failure{err}
	}
	due, stop := lookDue()
	defer stop()
	var reason reason
	defer func() {
		reason.end()
		notifyBegins()
	}()
	for {
		p, cfg, err := s.attempt(reason.pause) // whoever serves needs the API's socket
		if err == nil || !waits(err) {
			return p, err
		}
		mends, rest := []string{cfg.File, cfg.KeyFile}, respite
		if p == nil { // else it has written its record, and would be woken by that
			mends, rest = append(mends, filepath.Join(cfg.StateDir, statedir.RecordFile), filepath.Join(cfg.StateDir, statedir.WholeRecordFile)), burst
		}
		if files.follow(mends...) {
			continue
		}
		reason.code = string(api.StartupCode(err, p != nil))
		reason.tell(ctx, cfg, err)
		select {
		case _, told := <-links:
			if !told && ctx.Err() == nil {
				return nil, failure{fmt.Errorf("%w; the kernel tells of no more changes, start again when it is there", err)}
			}
		case <-files.come:
		case <-hangups:
		case <-due: // what no event tells of, such as a file that another host wrote, or a port that is free again
			notifyAlive()
			continue
		case <-ctx.Done():
		}
		select {
		case <-time.After(rest):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// reason is what the daemon waits for, as everybody is told.
type reason struct {
	why   string
	code  string // for programs
	since time.Time
	log   zerolog.Logger
	flush io.Closer
	quiet func() // ends the API; nil: nobody can ask
}

// tell replaces what was told before, unless it is the same, and has it asked for.
func (r *reason) tell(ctx context.Context, cfg *config.Config, err error) {
	news := r.why != err.Error()
	if news {
		r.end()
		r.why, r.since = err.Error(), time.Now()
		r.log, r.flush = newLog(os.Stderr, cfg.LogLevel, cfg.Node)
		r.log.Warn().Err(err).Msg("rollcalld waits")
	}
	if r.quiet == nil {
		if err := r.answer(ctx, cfg, brief(err)); err != nil && news {
			r.log.Warn().Err(err).Msg("nobody can ask what rollcalld waits for")
		}
	}
	notifyWaits(brief(err), r.since)
}

// answer serves the API until it is paused.
func (r *reason) answer(ctx context.Context, cfg *config.Config, what string) error {
	l, err := publish.Listen(cfg.Socket)
	if err != nil {
		return err
	}
	s := api.NewWaiting(cfg, what, r.code, r.since)
	ctx, cancel := context.WithCancel(ctx)
	var served sync.WaitGroup
	served.Go(func() {
		if err := s.Serve(ctx, l); err != nil {
			r.log.Warn().Err(err).Msg("nobody can ask what rollcalld waits for")
		}
	})
	r.quiet = func() {
		cancel()
		served.Wait()
	}
	return nil
}

// pause lets go of the API's socket. The service manager is told that something is tried that may take long.
func (r *reason) pause() {
	if r.quiet != nil {
		r.quiet()
		r.quiet = nil
		notifyBegins()
	}
}

// end is for when there is no reason to wait any more, or another one.
func (r *reason) end() {
	r.pause()
	if r.why != "" {
		r.log.Info().Str("for", r.why).Stringer("after", time.Since(r.since).Round(time.Millisecond)).Msg("rollcalld has waited")
		r.flush.Close()
		r.why = ""
	}
}

// brief says in one line what is waited for.
func brief(err error) string {
	var missing *dataplane.MissingError
	if errors.As(err, &missing) {
		return missing.What
	}
	first, others, _ := strings.Cut(err.Error(), "\n")
	if others != "" {
		first += fmt.Sprintf("; and %d more, see the log", strings.Count(others, "\n")+1)
	}
	return first
}

// changes tells that something came which a daemon may wait for: a file, a mount, a name for the host. For interfaces
// there is dataplane.WatchLinks.
type changes struct {
	come    chan struct{} // something does after each change
	inotify int
	watched map[int]bool // directories, by watch descriptor
}

// polled are files of the kernel that tell by poll(2) of a new host name, and of mounts.
var polled = []string{"/proc/sys/kernel/hostname", "/proc/self/mountinfo"}

// watchChanges tells of changes until ctx ends.
func watchChanges(ctx context.Context) (*changes, error) {
	c := &changes{come: make(chan struct{}, 1), watched: map[int]bool{}}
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
	for _, path := range polled {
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
	go c.tell(fds)
	return c, nil
}

// tell passes on what the kernel tells, until the first of fds does.
func (c *changes) tell(fds []unix.PollFd) {
	defer closeAll(fds)
	seen := make([]byte, 4096)
	for {
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR || fds[0].Revents != 0 {
			return
		}
		for { // which file it was does not matter
			if _, err := unix.Read(c.inotify, seen); err != nil {
				break
			}
		}
		select {
		case c.come <- struct{}{}:
		default: // nobody has looked since the last
		}
	}
}

func closeAll(fds []unix.PollFd) {
	for _, f := range fds {
		unix.Close(int(f.Fd))
	}
}

// follow has changes tell of these files alone, there or not: it watches the directories on the way to them, and those
// where links lead. It reports whether it did not do so before: then files may have come that nobody was told of.
func (c *changes) follow(paths ...string) (more bool) {
	const news = unix.IN_CREATE | unix.IN_MOVED_TO | unix.IN_CLOSE_WRITE | unix.IN_ATTRIB
	before := c.watched
	c.watched = map[int]bool{}
	for _, path := range paths {
		ends := []string{path}
		if at, err := filepath.EvalSymlinks(path); err == nil {
			ends = append(ends, at)
		}
		for _, end := range ends {
			for dir := filepath.Dir(end); ; dir = filepath.Dir(dir) {
				if wd, err := unix.InotifyAddWatch(c.inotify, dir, news|unix.IN_ONLYDIR); err == nil {
					c.watched[wd] = true
					more = more || !before[wd]
				}
				if dir == filepath.Dir(dir) {
					break
				}
			}
		}
	}
	for wd := range before {
		if !c.watched[wd] {
			_, _ = unix.InotifyRmWatch(c.inotify, uint32(wd)) // the directory may be gone
		}
	}
	return more
}
