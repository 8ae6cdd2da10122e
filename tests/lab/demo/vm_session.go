package demo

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

	"rollcall/control/rules"
	"rollcall/dataplane/fence"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// pollInterval is the time between checks of state that has no change notification.
const pollInterval = 50 * time.Millisecond

// vmSession is a demo with VMs.
type vmSession struct {
	*session
	spared string                   // spared is a host that the demo does not fail.
	vms    []publish.VirtualMachine // vms is the state that the spared host last reported, ordered by VM number.
}

// create creates count VMs and waits until all of them are running. It starts one VM first and lets the others join it,
// because emulated VMs that bootstrap a cluster together on a few CPUs slow each other down.
func (s *vmSession) create(ctx context.Context, count int) error {
	const name = "mpi"
	request := publish.VirtualOrder{Kind: "create", Spec: &publish.VirtualSpec{
		Name: name, Count: 1, Kernel: "vmlinuz", Initrd: "node.img", CPUs: 1, Memory: 256 << 20,
	}}
	if err := s.client(s.spared).Provide(ctx, request); err != nil {
		return err
	}
	if err := s.until(ctx, "the first VM is running", s.allRun); err != nil {
		return err
	}
	s.spared = s.vms[0].Host
	if _, err := s.observer().waitForView(ctx, 1); err != nil {
		return err
	}
	if err := s.client(s.spared).Provide(ctx, publish.VirtualOrder{Kind: "scale", Names: name, Count: count}); err != nil {
		return err
	}
	return s.until(ctx, "all VMs are running", s.allRun)
}

func (s *vmSession) allRun() bool {
	return !slices.ContainsFunc(s.vms, func(m publish.VirtualMachine) bool { return m.State != publish.MachineRuns })
}

// node returns the lab node with the given name, which must exist.
func (s *vmSession) node(name string) *cluster.Node {
	n, err := s.cluster.Node(name)
	if err != nil {
		panic(err)
	}
	return n
}

func (s *vmSession) client(host string) *publish.Client { return s.node(host).Client() }

// refresh updates s.vms.
func (s *vmSession) refresh(ctx context.Context) error {
	d, err := s.client(s.spared).Virtual(ctx)
	if err != nil {
		return err
	}
	s.vms = d.Clusters[0].Machines
	return nil
}

// until polls the VMs until ok returns true.
func (s *vmSession) until(ctx context.Context, what string, ok func() bool) error {
	for {
		if err := s.refresh(ctx); err != nil {
			return fmt.Errorf("wait until %s: %w", what, err)
		}
		if ok() {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w: %+v", what, context.Cause(ctx), s.vms)
		case <-time.After(pollInterval):
		}
	}
}

// vmsOn returns the names of the VMs on a host.
func (s *vmSession) vmsOn(host string) (names []string) {
	for _, m := range s.vms {
		if m.Host == host {
			names = append(names, m.Name)
		}
	}
	return names
}

// vmStart records when a VM's process was started on a new host.
type vmStart struct {
	vm, host string
	at       rules.Time
}

// waitForFailover waits until the named VMs are running on hosts other than from.
func (s *vmSession) waitForFailover(ctx context.Context, names []string, from string) (starts []vmStart, err error) {
	var moved []publish.VirtualMachine
	if err := s.until(ctx, hostlist.Fold(names)+" are running on other hosts", func() bool {
		moved = slices.DeleteFunc(slices.Clone(s.vms), func(m publish.VirtualMachine) bool {
			return !slices.Contains(names, m.Name) || m.Host == from || m.State != publish.MachineRuns
		})
		return len(moved) == len(names)
	}); err != nil {
		return nil, err
	}
	for _, m := range moved {
		at, err := s.startTime(&m)
		if err != nil {
			return nil, fmt.Errorf("find the process of %s: %w", m.Name, err)
		}
		starts = append(starts, vmStart{m.Name, m.Host, at})
	}
	return starts, nil
}

// startTime returns the start time of a VM's process, as recorded by rollcall-vmd.
func (s *vmSession) startTime(m *publish.VirtualMachine) (rules.Time, error) {
	const tick = 10 * time.Millisecond // This is the clock tick of proc_pid_stat(5).
	note, err := os.ReadFile(filepath.Join(s.node(m.Host).VMDir(), fmt.Sprintf("%s.%d", m.Name, m.ID), "process"))
	if err != nil {
		return 0, err
	}
	var process struct{ Born string }
	if err := json.Unmarshal(note, &process); err != nil {
		return 0, err
	}
	ticks, err := strconv.ParseUint(process.Born, 10, 64)
	return rules.Time(ticks * uint64(tick)), err
}

// observer returns a client for the Rollcall daemon inside a VM on the spared host.
func (s *vmSession) observer() *observer {
	name := s.vmsOn(s.spared)[0]
	return &observer{name: name, at: s.address(name), http: http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (c net.Conn, err error) {
			err = s.cluster.Network().Inside(s.spared, func() error {
				c, err = new(net.Dialer).DialContext(ctx, network, address)
				return err
			})
			return c, err
		},
		DisableKeepAlives: true,
	}}}
}

// address returns the IP address of a VM.
func (s *vmSession) address(name string) netip.Addr {
	i := slices.IndexFunc(s.vms, func(m publish.VirtualMachine) bool { return m.Name == name })
	return netip.MustParsePrefix(s.vms[i].Address).Addr()
}

// fencedFrames returns the number of frames from the named VMs that the host's fence has dropped.
func (s *vmSession) fencedFrames(host string, names []string) (dropped uint64, err error) {
	err = s.cluster.Network().Inside(host, func() error {
		for _, m := range s.vms {
			if !slices.Contains(names, m.Name) {
				continue
			}
			c, err := fence.Count(fmt.Sprintf("vm%d", m.ID))
			if err != nil {
				return err
			}
			dropped += c.Closed
		}
		return nil
	})
	return dropped, err
}

// waitForVMsStopped waits until a host has no VMs left.
func (s *vmSession) waitForVMsStopped(ctx context.Context, host string) error {
	for {
		left, err := os.ReadDir(s.node(host).VMDir())
		if err != nil || len(left) == 0 {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s has stopped its old VMs: %w", host, context.Cause(ctx))
		case <-time.After(pollInterval):
		}
	}
}

// observer reads the view of the Rollcall cluster that runs inside the VMs.
type observer struct {
	name string
	at   netip.Addr
	http http.Client
}

// waitForView waits until the VM's view has the given number of members and contains none of the excluded nodes.
func (o *observer) waitForView(ctx context.Context, members int, excluded ...string) (*publish.Document, error) {
	for {
		d, err := o.follow(ctx, func(d *publish.Document) bool {
			names := cluster.Members(d)
			return len(names) == members && !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(excluded, name) })
		})
		if err == nil {
			return d, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("wait until %s has a view with %d members: %w: %w", o.name, members, context.Cause(ctx), err)
		case <-time.After(pollInterval): // The VM may still be booting.
		}
	}
}

// follow reads views until ok accepts one.
func (o *observer) follow(ctx context.Context, ok func(*publish.Document) bool) (*publish.Document, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+o.at.String()+":7747/v1/watch", nil)
	if err != nil {
		return nil, err
	}
	answer, err := o.http.Do(r)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	for views := json.NewDecoder(answer.Body); ; {
		d := new(publish.Document)
		if err := views.Decode(d); err != nil {
			return nil, err
		}
		if ok(d) {
			return d, nil
		}
	}
}

// absence records when VMs left and rejoined the view of the other VMs.
type absence struct {
	gone, back     *publish.Document
	goneAt, backAt rules.Time
	err            error
}

// watchAbsence reports when the lost VMs leave the observer's view, and when all total VMs are in it again.
func (o *observer) watchAbsence(ctx context.Context, total int, lost []string) <-chan absence {
	result := make(chan absence, 1)
	go func() {
		var a absence
		if a.gone, a.err = o.waitForView(ctx, total-len(lost), lost...); a.err == nil {
			a.goneAt = plane.Now()
			a.back, a.err = o.waitForView(ctx, total)
			a.backAt = plane.Now()
		}
		result <- a
	}()
	return result
}

// lastFrame records when the last frame from a host's VMs was captured. Only the capture may access it until the
// capture is stopped.
type lastFrame struct {
	last   rules.Time
	frames int
	steady chan struct{} // steady is closed once frames are arriving regularly.
}

// steadyFrames is more frames than VMs would send if they were not being pinged.
const steadyFrames = 100

// record counts a packet if its source MAC address belongs to a VM.
func (l *lastFrame) record(p netlab.Packet) {
	const from = 6 // This is the offset of the source address in an Ethernet header.
	if len(p.Data) < from+2 || p.Data[from] != 0x02 || p.Data[from+1] != 0x76 {
		return
	}
	l.last = rules.Time(p.At)
	if l.frames++; l.frames == steadyFrames {
		close(l.steady)
	}
}

// pingContinuously pings the named VMs every few milliseconds until stop is called, so that a capture shows exactly
// when they fall silent.
func (s *vmSession) pingContinuously(names []string) (stop func(), err error) {
	const period = 5 * time.Millisecond
	var from net.PacketConn
	if err := s.cluster.Network().Inside(s.spared, func() (err error) {
		from, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
		return err
	}); err != nil {
		return nil, fmt.Errorf("ping VMs: %w", err)
	}
	var to []*net.IPAddr
	for _, name := range names {
		to = append(to, &net.IPAddr{IP: s.address(name).AsSlice()})
	}
	over, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		echo := []byte{8, 0, 0, 0, 0, 0, 0, 0} // ICMP echo request (RFC 792): type, code, checksum.
		binary.BigEndian.PutUint16(echo[2:], ^uint16(8<<8))
		for again := time.NewTicker(period); ; {
			for _, vm := range to {
				_, _ = from.WriteTo(echo, vm) // Ignore errors, because the next ping follows shortly.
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
