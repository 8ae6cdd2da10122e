package daemon

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/dataplane"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/view/publish"
)

// resources holds the listeners and the data plane. They are opened before the daemon contacts any peer, so after a
// failure it can safely wait and retry.
type resources struct {
	listeners *listeners
	plane     plane.Plane
	// diskFull is set if there was no space for the founder's record. The daemon starts anyway and retries the write.
	diskFull bool
}

// open opens all resources, or none of them. It does nothing if they are already open.
func (p *plan) open() error {
	if p.resources.plane != nil {
		return nil
	}
	l, err := p.listen()
	if err != nil {
		return explainReadOnly(err)
	}
	full, err := p.openState()
	if err != nil {
		l.close()
		return explainReadOnly(err)
	}
	// The kernel's timers run where the daemon may run. If this call fails, the set stays empty and allows any CPU.
	_ = unix.SchedGetaffinity(0, &p.options.CPUs)
	p.options.Claimed = l.isAlone
	plane, err := dataplane.Open(p.options)
	if err == nil {
		p.resources = resources{l, plane, full}
		if err = restoreRosters(plane, &p.control.Held); err == nil {
			err = p.checkNameConflict(plane)
		}
		if err != nil {
			p.close()
		}
		return err
	}
	l.close()
	if missingKey, ok := errors.AsType[*wire.KeySignsError](err); ok {
		return key.MissingSigningKeyError(p.cfg.KeyFile, missingKey.ID)
	}
	return err
}

// openState reads the state that the previous daemon has left, and on a founder checks that the record can be written.
// The caller must hold the locks. What prepare has read may be outdated, because another daemon may have been running.
func (p *plan) openState() (diskFull bool, err error) {
	statedir.RemoveAbandoned(p.cfg.StateDir)
	if p.isFounder, err = statedir.Recall(p.cfg, &p.control); err != nil || !p.isFounder {
		_ = os.MkdirAll(p.cfg.StateDir, 0o700) // Other nodes work without the directory.
		return false, err
	}
	if err = statedir.OpenFounder(p.cfg.StateDir, &p.control.Record); isDiskFull(err) {
		return true, nil
	}
	return false, err
}

func isDiskFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// explainReadOnly adds the remedy to an error that a read-only file system has caused. A systemd service keeps the
// mounts that it had at its start, so waiting would not help.
func explainReadOnly(err error) error {
	if errors.Is(err, unix.EROFS) {
		return fmt.Errorf("%w; the daemon needs a writable directory for its socket, and a founder needs a writable state_dir; "+
			"fix that, then restart rollcalld", err)
	}
	return err
}

// close releases the resources. The kernel keeps answering heartbeats.
func (p *plan) close() {
	p.resources.plane.Close()
	p.resources.listeners.close()
	p.resources = resources{}
}

// listeners holds the daemon's listening sockets. Two daemons on one host cannot share any of them.
type listeners struct {
	api, pages, watchers net.Listener
	daemons              []net.Listener
	all                  []io.Closer // everything to close, including the locks on the interfaces and on state_dir
	isAlone              bool        // whether it is certain that no other daemon uses the interfaces
}

// listen opens all listeners and takes all locks, or none of them.
func (p *plan) listen() (_ *listeners, err error) {
	l := &listeners{isAlone: true}
	defer func() {
		if err != nil {
			l.close()
		}
	}()
	devices := config.Devices(p.options.Rails)
	if p.args.isPrivate && p.cfg.Attach == plane.AttachSocket { // It attaches nothing, and has its own ports.
		devices, l.isAlone = nil, false
	}
	for _, name := range devices {
		c, isAlone, err := lockInterface(name, listSockets)
		if err != nil {
			return nil, err
		}
		l.all, l.isAlone = append(l.all, c), l.isAlone && isAlone
	}
	if l.api, err = l.keep(unixsock.Listen(p.cfg.Socket)); err != nil {
		return nil, err
	}
	if l.pages, err = l.keep(unixsock.Listen(publish.ViewSocket(p.cfg.Socket))); err != nil {
		return nil, err
	}
	if l.watchers, err = l.keep(unixsock.Listen(publish.WakeSocket(p.cfg.Socket))); err != nil {
		return nil, err
	}
	for _, at := range p.rpcAddresses {
		daemons, err := l.keep(rpc.Listen(at))
		if err != nil {
			return nil, err
		}
		l.daemons = append(l.daemons, daemons)
	}
	if p.isFounder {
		c, err := lockStateDir(p.cfg.StateDir)
		if err != nil {
			return nil, err
		}
		l.all = append(l.all, c)
	}
	return l, nil
}

func (l *listeners) keep(one net.Listener, err error) (net.Listener, error) {
	if err == nil {
		l.all = append(l.all, one)
	}
	return one, err
}

// close closes all listeners. Closing one that its server has already closed is harmless.
func (l *listeners) close() {
	for _, one := range l.all {
		one.Close()
	}
}

// lockStateDir ensures that no other founder uses the same directory. Two founders that shared a record, for example on
// a network file system, would act as a single voter. If the file system does not support locks, the check is skipped.
func lockStateDir(dir string) (io.Closer, error) {
	var f *os.File
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		f, err = os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, statedir.Mode)
	}
	if isDiskFull(err) {
		return io.NopCloser(nil), nil // A full disk must not prevent a founder from starting.
	}
	if err != nil {
		return nil, fmt.Errorf("lock state_dir: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		f.Close()
		return nil, fmt.Errorf(
			"state_dir %s is in use by another daemon, on this or another node; each founder needs its own directory on its own disk",
			dir)
	}
	return f, nil
}

// restoreRosters loads the saved rosters into a data plane that was adopted from a previous daemon. It skips a roster
// that does not match the register, because an outdated one would map slots to the wrong nodes. The protocol then
// fetches the current roster.
func restoreRosters(plane plane.Plane, held *[rules.Places][]*rules.Roster) error {
	for p, rosters := range held {
		place := rules.Place(p)
		var r rules.Register
		plane.Snapshot(place, &r, nil, rules.Bitmap{})
		if !place.Votes() || len(rosters) == 0 || r.State == rules.RegisterVacant || rosters[0].Version() != r.Rosters[0] {
			continue
		}
		if err := plane.Name(place.Level(), rosters[0]); err != nil {
			return fmt.Errorf("load the roster of level %d into the data plane: %w", place.Level(), err)
		}
	}
	return nil
}
