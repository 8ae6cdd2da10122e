package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// lookAgain is how long to wait until who tells nobody of changes is asked again.
const lookAgain = 50 * time.Millisecond

// hosting is a story of hosts and their virtual machines.
type hosting struct {
	*story
	spared   string                   // a host that does not fail
	machines []publish.VirtualMachine // as it told last, by number
}

// create orders machines, and returns when all run. One comes before the others, which join it: emulated machines that
// found a cluster together, on few processors, keep each other waiting.
func (h *hosting) create(ctx context.Context, count int) error {
	const name = "mpi"
	order := publish.VirtualOrder{Kind: "create", Spec: &publish.VirtualSpec{
		Name: name, Count: 1, Kernel: "vmlinuz", Initrd: "node.img", CPUs: 1, Memory: 256 << 20,
	}}
	if err := h.client(h.spared).Provide(ctx, order); err != nil {
		return err
	}
	if err := h.until(ctx, "the first machine runs", h.allRun); err != nil {
		return err
	}
	h.spared = h.machines[0].Host
	if _, err := h.guest().has(ctx, 1); err != nil {
		return err
	}
	if err := h.client(h.spared).Provide(ctx, publish.VirtualOrder{Kind: "scale", Names: name, Count: count}); err != nil {
		return err
	}
	return h.until(ctx, "all machines run", h.allRun)
}

func (h *hosting) allRun() bool {
	return !slices.ContainsFunc(h.machines, func(m publish.VirtualMachine) bool { return m.State != publish.MachineRuns })
}

// node is one of the cluster's, as machines name it.
func (h *hosting) node(name string) *cluster.Node {
	n, err := h.cluster.Node(name)
	if err != nil {
		panic(err)
	}
	return n
}

func (h *hosting) client(host string) *publish.Client { return h.node(host).Client() }

// look asks how the machines fare.
func (h *hosting) look(ctx context.Context) error {
	d, err := h.client(h.spared).Virtual(ctx)
	if err != nil {
		return err
	}
	h.machines = d.Clusters[0].Machines
	return nil
}

// until looks at the machines until they are as expected.
func (h *hosting) until(ctx context.Context, what string, is func() bool) error {
	for {
		if err := h.look(ctx); err != nil {
			return fmt.Errorf("wait until %s: %w", what, err)
		}
		if is() {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w: %+v", what, context.Cause(ctx), h.machines)
		case <-time.After(lookAgain):
		}
	}
}

// on lists the machines of a host.
func (h *hosting) on(host string) (names []string) {
	for _, m := range h.machines {
		if m.Host == host {
			names = append(names, m.Name)
		}
	}
	return names
}

// start is that of a machine's process on another host.
type start struct {
	machine, host string
	at            control.Time
}

// startedElsewhere returns when machines run on other hosts than the one that lost them.
func (h *hosting) startedElsewhere(ctx context.Context, names []string, from string) (starts []start, err error) {
	var moved []publish.VirtualMachine
	if err := h.until(ctx, hostlist.Fold(names)+" run on other hosts", func() bool {
		moved = slices.DeleteFunc(slices.Clone(h.machines), func(m publish.VirtualMachine) bool {
			return !slices.Contains(names, m.Name) || m.Host == from || m.State != publish.MachineRuns
		})
		return len(moved) == len(names)
	}); err != nil {
		return nil, err
	}
	for _, m := range moved {
		at, err := h.born(&m)
		if err != nil {
			return nil, fmt.Errorf("find the process of %s: %w", m.Name, err)
		}
		starts = append(starts, start{m.Name, m.Host, at})
	}
	return starts, nil
}

// born is when a machine's process was started, by rollcall-vmd's note of it.
func (h *hosting) born(m *publish.VirtualMachine) (control.Time, error) {
	const tick = 10 * time.Millisecond // of proc_pid_stat(5)
	note, err := os.ReadFile(filepath.Join(h.node(m.Host).Machines(), fmt.Sprintf("%s.%d", m.Name, m.ID), "process"))
	if err != nil {
		return 0, err
	}
	var process struct{ Born string }
	if err := json.Unmarshal(note, &process); err != nil {
		return 0, err
	}
	ticks, err := strconv.ParseUint(process.Born, 10, 64)
	return control.Time(ticks * uint64(tick)), err
}

// guest is a machine of the spared host, whose own daemon is asked for its view.
func (h *hosting) guest() *guest {
	name := h.on(h.spared)[0]
	return &guest{name: name, at: h.address(name), http: http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (c net.Conn, err error) {
			err = h.cluster.Network().Inside(h.spared, func() error {
				c, err = new(net.Dialer).DialContext(ctx, network, address)
				return err
			})
			return c, err
		},
		DisableKeepAlives: true,
	}}}
}

// address is that of a machine.
func (h *hosting) address(name string) netip.Addr {
	i := slices.IndexFunc(h.machines, func(m publish.VirtualMachine) bool { return m.Name == name })
	return netip.MustParsePrefix(h.machines[i].Address).Addr()
}

// dropped counts what machines sent after their host had no right to run them any more.
func (h *hosting) dropped(host string, names []string) (dropped uint64, err error) {
	err = h.cluster.Network().Inside(host, func() error {
		for _, m := range h.machines {
			if !slices.Contains(names, m.Name) {
				continue
			}
			c, err := dataplane.CountFenced(fmt.Sprintf("vm%d", m.ID))
			if err != nil {
				return err
			}
			dropped += c.Closed
		}
		return nil
	})
	return dropped, err
}

// ended returns when nothing is left of machines on a host.
func (h *hosting) ended(ctx context.Context, host string) error {
	for {
		left, err := os.ReadDir(h.node(host).Machines())
		if err != nil || len(left) == 0 {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s has ended its old machines: %w", host, context.Cause(ctx))
		case <-time.After(lookAgain):
		}
	}
}

// guest is a machine that is asked for its view.
type guest struct {
	name string
	at   netip.Addr
	http http.Client
}

// has follows the view that the machine has, until it has as many members as are wanted and none of others.
func (g *guest) has(ctx context.Context, members int, others ...string) (*publish.Document, error) {
	for {
		d, err := g.follow(ctx, func(d *publish.Document) bool {
			names := cluster.Members(d)
			return len(names) == members && !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(others, name) })
		})
		if err == nil {
			return d, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("wait until %s has a view of %d: %w: %w", g.name, members, context.Cause(ctx), err)
		case <-time.After(lookAgain): // it boots
		}
	}
}

// follow reads views until one is as expected.
func (g *guest) follow(ctx context.Context, is func(*publish.Document) bool) (*publish.Document, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+g.at.String()+":7747/v1/watch", nil)
	if err != nil {
		return nil, err
	}
	answer, err := g.http.Do(r)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	for views := json.NewDecoder(answer.Body); ; {
		d := new(publish.Document)
		if err := views.Decode(d); err != nil {
			return nil, err
		}
		if is(d) {
			return d, nil
		}
	}
}

// absence is how long machines were missing in the others' view.
type absence struct {
	gone, back     *publish.Document
	goneAt, backAt control.Time
	err            error
}

// misses tells when machines, of so many, go and come back in the view that this one has.
func (g *guest) misses(ctx context.Context, machines int, lost []string) <-chan absence {
	told := make(chan absence, 1)
	go func() {
		var a absence
		if a.gone, a.err = g.has(ctx, machines-len(lost), lost...); a.err == nil {
			a.goneAt = dataplane.Now()
			a.back, a.err = g.has(ctx, machines)
			a.backAt = dataplane.Now()
		}
		told <- a
	}()
	return told
}

// lastFrame notes when the machines of a host were heard last. The capture alone writes it, until it was stopped.
type lastFrame struct {
	last   control.Time
	frames int
	steady chan struct{} // closed when so many came that the next is due
}

// steadyFrames are more than machines send that nobody calls.
const steadyFrames = 100

// note takes frames that have the hardware address of a machine.
func (l *lastFrame) note(p netlab.Packet) {
	const from = 6 // in an Ethernet header
	if len(p.Data) < from+2 || p.Data[from] != 0x02 || p.Data[from+1] != 0x76 {
		return
	}
	l.last = control.Time(p.At)
	if l.frames++; l.frames == steadyFrames {
		close(l.steady)
	}
}

// callOften has machines answer a ping every few milliseconds until stop is called, so that it shows when they fall
// silent.
func (h *hosting) callOften(names []string) (stop func(), err error) {
	const apart = 5 * time.Millisecond
	var from net.PacketConn
	if err := h.cluster.Network().Inside(h.spared, func() (err error) {
		from, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
		return err
	}); err != nil {
		return nil, fmt.Errorf("call machines: %w", err)
	}
	var to []*net.IPAddr
	for _, name := range names {
		to = append(to, &net.IPAddr{IP: h.address(name).AsSlice()})
	}
	over, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		echo := []byte{8, 0, 0, 0, 0, 0, 0, 0} // RFC 792: type, code, checksum
		binary.BigEndian.PutUint16(echo[2:], ^uint16(8<<8))
		for again := time.NewTicker(apart); ; {
			for _, machine := range to {
				_, _ = from.WriteTo(echo, machine) // what is lost is sent again
			}
			select {
			case <-over:
				again.Stop()
				return
			case <-again.C:
			}
		}
	}()
	return func() {
		close(over)
		<-done
		from.Close()
	}, nil
}
