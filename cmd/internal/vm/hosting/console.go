package hosting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"rollcall/view/publish"
)

// Console connects to the console of a VM on whichever host runs it, as publish.Client.Console describes.
func (s *Hosting) Console(ctx context.Context, machine string) (io.ReadWriteCloser, error) {
	if len(s.Config.Virtual.Hosts) == 0 {
		return nil, errNoVMs
	}
	switch _, m := s.Table().Machine(machine); {
	case s.Table().Cluster(machine) != nil:
		return nil, fmt.Errorf("that is the name of a virtual cluster: name one of its VMs, such as %s1", machine)
	case m == nil:
		return nil, errors.New("no such VM: rollcall vc list shows the virtual clusters")
	case m.Stopped && m.Failed.Last == s.Config.Node: // The host that gave the VM up remembers its last output.
		return s.ConsoleHere(ctx, machine)
	case m.Stopped && m.Failed.Last != "":
		return s.failedConsole(ctx, machine, m.Failed.Last)
	case m.Host == "":
		return nil, fmt.Errorf("the VM is not running: rollcall vc show %s shows why", machine)
	case m.Host == s.Config.Node:
		return s.ConsoleHere(ctx, machine)
	default:
		console, err := s.AskConsole(ctx, s.DaemonOf(m.Host).RPC, machine)
		if err != nil {
			return nil, err
		}
		return s.closeOnMove(console, machine, m.Host), nil
	}
}

// failedConsole connects to the console of a VM on the host that has given the VM up.
func (s *Hosting) failedConsole(ctx context.Context, machine, host string) (io.ReadWriteCloser, error) {
	if in := s.Installed(); in == nil || !isMember(in.Cluster.Top, host) {
		return nil, fmt.Errorf("the VM is not running, and its last host %s is out of the view", host)
	}
	return s.AskConsole(ctx, s.DaemonOf(host).RPC, machine)
}

// ConsoleHere connects to the console of a VM on this host.
func (s *Hosting) ConsoleHere(ctx context.Context, machine string) (io.ReadWriteCloser, error) {
	console, err := publish.NewClient(s.Config.ConsoleSocket()).Console(ctx, machine)
	if errors.Is(err, publish.ErrUnreachable) {
		return nil, fmt.Errorf("rollcall-vmd is not running on %s", s.Config.Node)
	}
	return console, err
}

// closeOnMove wraps a remote console so that it closes when the VM is no longer assigned to host. A crashed host would
// never close the connection itself.
func (s *Hosting) closeOnMove(console io.ReadWriteCloser, machine, host string) io.ReadWriteCloser {
	c := &watchedConsole{ReadWriteCloser: console, closed: make(chan struct{})}
	c.close = sync.OnceFunc(func() { close(c.closed) })
	go func() {
		defer c.Close()
		for {
			changed := s.Changed()
			if _, m := s.Table().Machine(machine); m == nil || m.Host != host {
				return
			}
			select {
			case <-changed:
			case <-c.closed:
				return
			}
		}
	}()
	return c
}

// watchedConsole is a console that either its user or the goroutine of closeOnMove can close.
type watchedConsole struct {
	io.ReadWriteCloser
	closed chan struct{}
	close  func()
}

func (c *watchedConsole) Close() error {
	c.close()
	return c.ReadWriteCloser.Close()
}
