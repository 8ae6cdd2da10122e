package daemon

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// opened is what a daemon serves with. Whatever is in its way shows when it is opened, and nobody has heard of the
// daemon then: one that cannot have all of it may wait, and try again.
type opened struct {
	listeners *listeners
	plane     dataplane.Plane
	full      bool // there was no room for the founder's record: there may be soon
}

// open opens all of it, or nothing. What is open stays so.
func (p *plan) open() error {
	if p.opened.plane != nil {
		return nil
	}
	statedir.RemoveAbandoned(p.cfg.StateDir)
	err := statedir.OpenFounder(p.cfg, &p.control.Record)
	if errors.Is(err, unix.EROFS) { // a service has its own sight of the file systems, from when it was started
		return fmt.Errorf("%w; a founder writes there: see that it can, then restart rollcalld", err)
	}
	full := errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
	if err != nil && !full {
		return err
	}
	l, err := p.listen()
	if err != nil {
		return err
	}
	plane, err := dataplane.Open(p.options)
	if err == nil {
		p.opened = opened{l, plane, full}
		if err = resume(plane, &p.control.Held); err == nil {
			err = p.usurps(plane)
		}
		if err != nil {
			p.close()
		}
		return err
	}
	l.close()
	if lacks := (*dataplane.KeySignsError)(nil); errors.As(err, &lacks) {
		return key.Lacks(p.cfg.KeyFile, lacks.ID)
	}
	return err
}

// close lets go of it; the kernel goes on answering.
func (p *plan) close() {
	p.opened.plane.Close()
	p.opened.listeners.close()
	p.opened = opened{}
}

// listeners are where the daemon can be reached. No two daemons of a host can have the same.
type listeners struct {
	api, pages net.Listener
	daemons    []net.Listener
	all        []io.Closer // and the claims of the interfaces
}

// listen opens all of them, or none.
func (p *plan) listen() (_ *listeners, err error) {
	l := &listeners{}
	defer func() {
		if err != nil {
			l.close()
		}
	}()
	for _, name := range p.cfg.Interfaces {
		c, err := claim(name)
		if err != nil {
			return nil, err
		}
		l.all = append(l.all, c)
	}
	if l.api, err = l.keep(publish.Listen(p.cfg.Socket)); err != nil {
		return nil, err
	}
	if l.pages, err = l.keep(publish.Listen(publish.ViewSocket(p.cfg.Socket))); err != nil {
		return nil, err
	}
	for _, at := range daemonAddresses(p.cfg, &p.control.Self) {
		daemons, err := l.keep(rpc.Listen(at))
		if err != nil {
			return nil, err
		}
		l.daemons = append(l.daemons, daemons)
	}
	if p.cfg.Founder() {
		c, err := claimState(p.cfg.StateDir)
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

// close closes what its server has not closed already: twice harms nobody.
func (l *listeners) close() {
	for _, one := range l.all {
		one.Close()
	}
}

// claim makes this process the only rollcalld of the interface. The name belongs to the
// network namespace, as the interface does, and is free again when the process ends, however
// it does.
func claim(iface string) (io.Closer, error) {
	name := "@rollcalld/" + iface
	l, err := net.Listen("unix", name)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("interface %s: another rollcalld (pid %s) serves it; stop that one first", iface, holder(name))
	}
	if err != nil {
		return nil, fmt.Errorf("claim interface %s: %w", iface, err)
	}
	return l, nil
}

// claimState makes this daemon the only one that keeps a founder's record in a folder: two founders that share one, as
// on a file system that all nodes have, would be one and the same voter. File systems that know no locks are trusted.
func claimState(dir string) (io.Closer, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, statedir.Mode)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return io.NopCloser(nil), nil // a founder outlives a full disk
	}
	if err != nil {
		return nil, fmt.Errorf("claim state_dir: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		f.Close()
		return nil, fmt.Errorf("state_dir %s is that of another daemon, here or on another node: each founder needs one of its own, on a disk of its own", dir)
	}
	return f, nil
}

// holder finds the process that listens at a unix socket.
func holder(name string) string {
	c, err := net.Dial("unix", name)
	if err != nil {
		return "unknown"
	}
	defer c.Close()
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return "unknown"
	}
	pid := "unknown"
	_ = raw.Control(func(fd uintptr) {
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = fmt.Sprint(cred.Pid)
		}
	})
	return pid
}

// resume tells a plane that goes on where an earlier daemon stopped who has which slot. An
// older roster than the register's would make strangers of members; the host will fetch
// the right one.
func resume(plane dataplane.Plane, held *[control.Places][]*control.Roster) error {
	for p, rosters := range held {
		place := control.Place(p)
		var r control.Register
		plane.Snapshot(place, &r, nil, control.Bitmap{})
		if !place.Votes() || len(rosters) == 0 || r.State == control.RegisterVacant || rosters[0].Version() != r.Rosters[0] {
			continue
		}
		if err := plane.Name(place.Level(), rosters[0]); err != nil {
			return fmt.Errorf("name the slots of the group at level %d: %w", place.Level(), err)
		}
	}
	return nil
}
