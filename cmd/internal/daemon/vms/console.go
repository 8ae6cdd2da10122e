package vms

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"rollcall/view/publish"
)

// Console implements publish.Consoles.
func (s *Hosting) Console(ctx context.Context, machine string) (io.ReadWriteCloser, error) {
	if len(s.Config.Virtual.Hosts) == 0 {
		return nil, errNoMachines
	}
	switch _, m := s.Table().Machine(machine); {
	case s.Table().Cluster(machine) != nil:
		return nil, fmt.Errorf("it is a virtual cluster: name one of its machines, such as %s1", machine)
	case m == nil:
		return nil, errors.New("there is no such virtual machine: rollcall vc list has their clusters")
	case m.Host == "" || m.Stopped:
		return nil, fmt.Errorf("it does not run: rollcall vc show %s says why", machine)
	case m.Host == s.Config.Node:
		return s.ConsoleHere(ctx, machine)
	default:
		console, err := s.AskConsole(ctx, s.DaemonOf(m.Host).RPC, machine)
		if err != nil {
			return nil, err
		}
		return s.untilMoved(console, machine, m.Host), nil
	}
}

// ConsoleHere connects that of a machine of this host.
func (s *Hosting) ConsoleHere(ctx context.Context, machine string) (io.ReadWriteCloser, error) {
	console, err := publish.NewClient(s.Config.ConsoleSocket()).Console(ctx, machine)
	if errors.Is(err, publish.ErrUnreachable) {
		return nil, fmt.Errorf("rollcall-vmd does not run on %s, or is of an earlier version", s.Config.Node)
	}
	return console, err
}

// untilMoved gives a console that ends when the machine is no longer this host's to run: nothing more is heard of one
// that died.
func (s *Hosting) untilMoved(console io.ReadWriteCloser, machine, host string) io.ReadWriteCloser {
	c := &following{ReadWriteCloser: console, closed: make(chan struct{})}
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

// following is a console that somebody else may close, too.
type following struct {
	io.ReadWriteCloser
	closed chan struct{}
	close  func()
}

func (c *following) Close() error {
	c.close()
	return c.ReadWriteCloser.Close()
}
