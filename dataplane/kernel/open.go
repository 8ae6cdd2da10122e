package kernel

import (
	_ "embed"
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// Open opens the kernel data plane. It adopts the state that an earlier daemon of the cluster pinned, or creates new
// state. It attaches the entry programs last, when the maps are fully initialized. With new state, it returns while the
// leader's program is still loading (tickload.go).
func Open(opt plane.Options) (*Plane, error) { return OpenAfter(opt, nil) }

// OpenAfter is like Open, but if nothing is pinned, it continues with the registers of the predecessor, which may be
// nil.
func OpenAfter(opt plane.Options, predecessor *Predecessor) (*Plane, error) {
	opt, err := opt.WithDefaults()
	if err != nil {
		return nil, err
	}
	allowLockedMemory()
	k := &Plane{opt: opt, predecessor: predecessor}
	err = k.open()
	k.openSpec, k.predecessor = nil, nil
	if err != nil {
		k.Close()
		return nil, fmt.Errorf("open the kernel data plane: %w", addRemedy(err))
	}
	return k, nil
}

func (k *Plane) open() (err error) {
	k.report.About = plane.Description{Plane: "kernel", Transport: k.opt.Transport, PinDir: PinPath(k.opt.PinDir, k.opt.Cluster)}
	if k.worker, err = plane.NewWorker(&k.report, k.opt.DeviceTimeout); err != nil {
		return err
	}
	if k.watcher, err = plane.NewWatcher(plane.BindingChanges | unix.RTMGRP_TC); err != nil {
		return err
	}
	if err := k.findRails(); err != nil {
		return err
	}
	if err := checkPinPath(k.report.About.PinDir); err != nil {
		return err
	}
	if err := preparePinDir(k.opt.PinDir); err != nil {
		return err
	}
	if k.lock, err = lockPins(k.opt.PinDir, k.opt.Cluster); err != nil {
		return err
	}
	dir := k.report.About.PinDir
	old, err := loadPins(dir)
	if err != nil {
		return err
	}
	defer closeMaps(old)
	if old != nil {
		k.predecessor = nil
		if err := k.adopt(old); err != nil {
			return err
		}
		return k.serve(dir)
	}
	if err = k.create(dir); err == nil {
		err = k.serve(dir)
	}
	if err == nil && k.predecessor != nil {
		err = k.takeOver()
	}
	if err == nil && k.ops.tick == nil {
		k.startTickLoad()
	}
	if err != nil {
		removePins(dir) // No peer relies on these registers yet.
		os.RemoveAll(dir)
		unlockPins(k.lock)
		k.lock = nil
	}
	return err
}

// serve starts the clock and attaches the entry programs and forwarders.
func (k *Plane) serve(dir string) error {
	if err := k.openPacer(); err != nil {
		return err
	}
	if err := k.attach(dir); err != nil {
		return err
	}
	k.maintainForwarders()
	k.report.NoteLegs(len(k.rails), func(rail int) *plane.Binding { return &k.rails[rail].Binding })
	return nil
}

// create creates new maps and pins them.
func (k *Plane) create(dir string) error {
	frags := supportsXDPFrags()
	spec, err := k.spec(frags)
	if err != nil {
		return err
	}
	if err := k.load(spec, nil); err != nil {
		return err
	}
	d := attachRecord{Layout: layoutOf(spec)}
	if frags {
		d.Frags = 1
	}
	if k.record, err = newRecordMap(); err != nil {
		return err
	}
	if err := writeRecord(k.record, 0, d); err != nil {
		return err
	}
	if err := k.fillRegisters(); err != nil {
		return err
	}
	if err := k.advertiseKeys(k.opt.Keys); err != nil {
		return err
	}
	if err := k.maps.Group.Freeze(); err != nil {
		return fmt.Errorf("freeze the register map: %w", err)
	}
	if err := pinAll(dir, k.coll.Maps, k.record); err != nil {
		return err
	}
	if err := pinLayout(k.report.About.PinDir, k.registers); err != nil {
		return err
	}
	return k.openHandles()
}

// adopt reuses the pinned maps, and installs this build's programs behind the entry programs.
func (k *Plane) adopt(old map[string]*ebpf.Map) error {
	var err error
	if k.record, err = old[mapRecord].Clone(); err != nil {
		return fmt.Errorf("open %s: %w", mapRecord, err)
	}
	if k.hooks, err = hooksOf(k.record); err != nil {
		return err
	}
	k.addForwarderHook()
	d, err := readRecord(k.record, 0)
	if err != nil {
		return err
	}
	spec, err := k.spec(d.Frags == 1)
	if err != nil {
		return err
	}
	if d.Layout == layoutOf(spec) {
		keep := make(map[string]*ebpf.Map, len(pinned))
		for _, name := range pinned {
			keep[name] = old[name]
		}
		err = k.load(spec, keep)
	} else {
		err = k.migrate(old, d, spec)
	}
	if err != nil {
		return err
	}
	k.report.About.Adopted = true
	if err := k.openHandles(); err != nil {
		return err
	}
	if err := k.checkKeys(k.opt.Keys); err != nil {
		return err
	}
	if err := k.rejoinGroup(); err != nil {
		return err
	}
	if err := k.installHooks(); err != nil {
		return err
	}
	if err := k.advertiseKeys(k.opt.Keys); err != nil {
		return err
	}
	if err := pinLayout(k.report.About.PinDir, k.registers); err != nil {
		return err
	}
	k.resumeWatching()
	return nil
}

// resumeWatching reports what happened to adopted registers while no daemon ran, and starts their silence timers.
func (k *Plane) resumeWatching() {
	k.pending = k.overdue()
	for p := range k.timerPending {
		k.timerPending[p] = true
	}
	k.startPendingTimers()
}

// openHandles opens the daemon's side of the data plane: the mapped maps, the poller, the view page and the sockets.
func (k *Plane) openHandles() (err error) {
	if k.pages, err = openPages(&k.maps); err != nil {
		return err
	}
	if k.events, err = openRing(k.maps.Events); err != nil {
		return err
	}
	if k.poller, err = plane.NewPoller(); err != nil {
		return err
	}
	if err := errors.Join(k.poller.Watch(k.events.fd), k.poller.WatchArrivals(k.watcher.FD)); err != nil {
		return err
	}
	for _, r := range k.rails {
		if r.peers, err = newPeers(k.maps.Peer, &k.opt, r); err != nil {
			return err
		}
		r.peers.synced = !k.report.About.Adopted // A new map is empty, so its vacant slots need no write.
		if err := k.poller.WatchArrivals(r.peers.routes.FD); err != nil {
			return err
		}
	}
	if k.view, err = plane.NewPage("rollcall-view", k.opt.ViewSize); err != nil {
		return err
	}
	if k.stamper, err = newStamper(k.maps.Group); err != nil {
		return err
	}
	for _, r := range k.rails {
		t, err := k.sockets(r.Link, r.number).OpenRail(&k.opt, &r.Binding)
		if err != nil {
			return err
		}
		k.transport.Add(t)
	}
	return nil
}

// host has the layout of struct rc_host in bpf/state/maps.h. It holds this host's addresses on one rail.
type host struct {
	mac        [6]byte
	groupMAC   [6]byte
	transports uint32
	ip4        [4]byte
	ip6        [16]byte
	device     uint32
	isIPDevice uint32
}

const (
	transportEther = 1
	transportUDP4  = 2
	transportUDP6  = 4
)

// builtInPrograms returns the programs and maps of the embedded object, which may lack its source lines. frags sets
// BPF_F_XDP_HAS_FRAGS on all XDP programs, because programs that share a program array must agree on that flag.
func builtInPrograms(object []byte, frags bool) (*ebpf.CollectionSpec, error) {
	spec, err := ReadObject(object)
	if err != nil {
		return nil, fmt.Errorf("read the embedded BPF programs: %w", err)
	}
	for _, name := range []string{progXDPEntry, progXDPDispatch, progXDPServe} {
		p := spec.Programs[name]
		p.Flags &^= unix.BPF_F_XDP_HAS_FRAGS
		if frags {
			p.Flags |= unix.BPF_F_XDP_HAS_FRAGS
		}
	}
	delete(spec.Maps, "rc_view") // Views are published in sealed memory, which clients can map.
	return spec, nil
}

// spec returns the embedded programs, configured with the port and EtherType.
func (k *Plane) spec(frags bool) (*ebpf.CollectionSpec, error) {
	spec, err := builtInPrograms(withoutLineInfo(object), frags)
	if err != nil {
		return nil, err
	}
	for name, value := range map[string]any{"rc_port": k.opt.Port, "rc_ethertype": k.opt.EtherType} {
		if err := spec.Variables[name].Set(value); err != nil {
			return nil, fmt.Errorf("set %s in the BPF programs: %w", name, err)
		}
	}
	return spec, nil
}

// supportsXDPFrags probes for multi-buffer XDP, which devices with a large MTU require.
func supportsXDPFrags() bool {
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type:         ebpf.XDP,
		Flags:        unix.BPF_F_XDP_HAS_FRAGS,
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 2), asm.Return()},
		License:      "Dual BSD/GPL",
	})
	if err != nil {
		return false
	}
	p.Close()
	return true
}

// basePrograms returns the names of the programs that every node loads, whichever hook it uses.
func basePrograms() []string {
	if !HasTimers() {
		return []string{progControl}
	}
	return []string{progControl, progWatch}
}

// load creates the maps, reusing those in keep, and loads the base programs and those of the hooks in use. If the node
// continues with earlier registers, it may be a leader already, so load includes rc_tick. It then fills the maps that
// are not pinned.
func (k *Plane) load(spec *ebpf.CollectionSpec, keep map[string]*ebpf.Map) (err error) {
	k.openSpec = spec
	programs := basePrograms()
	for _, h := range k.hooks {
		programs = append(programs, h.programs...)
	}
	coll, err := loadPrograms(withPrograms(spec, programs...), keep)
	if err != nil {
		return err
	}
	if err := k.objects.assign(coll); err != nil {
		return err
	}
	if err := k.ops.open(&k.objects); err != nil {
		return err
	}
	if keep != nil || k.predecessor != nil {
		if k.ops.tick, err = loadTick(spec, k.coll.Maps); err != nil {
			return err
		}
		k.addProgram(progTick, k.ops.tick)
	}
	k.registers.Map = k.maps.Group
	if k.registers.fields, err = fieldsOf(spec.Maps[MapGroup].Value); err != nil {
		return err
	}
	if err := PutKeys(k.maps.Key, &wire.Keys{}, false); err != nil {
		return err
	}
	if k.predecessor == nil { // Otherwise takeOver adds the keys.
		if err := PutKeys(k.maps.Key, k.opt.Keys, true); err != nil {
			return err
		}
	}
	for _, r := range k.rails {
		r.host = hostOf(r.Link, &k.opt, r.number)
		if err := k.putHost(r); err != nil {
			return err
		}
	}
	return nil
}

func (k *Plane) putHost(r *railState) error {
	if err := k.maps.Host.Put(uint32(r.number), plane.BytesOf(&r.host)); err != nil {
		return fmt.Errorf("write this host's addresses to the BPF map: %w", err)
	}
	return nil
}

// hostOf returns the addresses that the programs accept on a rail, for the transports in use. An absent rail has none.
func hostOf(link plane.Link, opt *plane.Options, rail int) host {
	if link.Index == 0 {
		return host{}
	}
	h := host{mac: link.MAC, device: uint32(link.Index)}
	if !link.Layer().Ethernet {
		h.isIPDevice = 1
	}
	if opt.Transport == plane.TransportEther {
		h.transports = transportEther
	}
	if !opt.UsesUDP() {
		return h
	}
	switch addr := opt.Rails[rail].Address.Unmap(); {
	case addr.Is4():
		h.transports |= transportUDP4
		h.ip4 = addr.As4()
	case addr.Is6():
		h.transports |= transportUDP6
		h.ip6 = addr.As16()
	}
	return h
}

// acceptMulticast makes the programs accept and use a group's multicast address.
func (k *Plane) acceptMulticast(group uint16) error {
	if k.opt.Transport != plane.TransportEther {
		return nil
	}
	for _, r := range k.rails {
		r.host.groupMAC = plane.GroupMAC(k.opt.ClusterID, 0, group, r.number)
		if err := k.putHost(r); err != nil {
			return err
		}
		if err := r.peers.setMulticast(r.host.groupMAC); err != nil {
			return err
		}
	}
	return nil
}

// object holds the compiled BPF programs. It is committed, so that building Rollcall needs no C compiler. After a
// change in bpf/, run `make generate`, which needs clang 14 or later, llvm-strip and the libbpf headers.
//
//go:generate ../../bpf/compile.sh rollcall rollcall_bpfel.o
//go:embed rollcall_bpfel.o
var object []byte

// readObject parses the embedded programs and maps, and adapts them to the running kernel.
func readObject() (*ebpf.CollectionSpec, error) {
	return ReadObject(object)
}
