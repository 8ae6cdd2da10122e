package kernel

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// attachHandle refers to the XDP link, tcx link or filter that attaches a rail's entry program. The link stays open, so
// that the program stays attached if the BPF file system is unmounted while the daemon runs.
type attachHandle struct {
	link   link.Link
	filter ebpf.ProgramID
}

// open points the handle at the pinned link or filter of a recorded attachment. If there is no pin, the handle is
// unchanged.
func (h *attachHandle) open(dir string, rail int, d attachRecord) {
	pin := pinTCXLink
	if d.Attach != modeTC {
		pin = pinXDPLink
	}
	if l, err := link.LoadPinnedLink(filepath.Join(dir, pinOf(pin, rail)), nil); err == nil {
		h.setLink(l)
		return
	}
	if id, err := pinnedFilter(dir, rail); err == nil && d.Attach == modeTC {
		h.close()
		h.filter = id
	}
}

func (h *attachHandle) setLink(l link.Link) {
	h.close()
	h.link = l
}

func (h *attachHandle) close() {
	if h.link != nil {
		h.link.Close()
	}
	*h = attachHandle{}
}

// check returns an error unless the entry program is attached and is the first to see incoming packets. Recreating the
// device detaches the program. Another tool may also detach it, or put a program in front of it that consumes all
// packets.
func (h *attachHandle) check(ifindex int) error {
	if h.link == nil {
		return h.checkFilter(ifindex)
	}
	info, err := h.link.Info()
	if err != nil {
		return fmt.Errorf("inspect the entry program's link: %w", err)
	}
	if x := info.XDP(); x != nil && int(x.Ifindex) == ifindex {
		return nil
	}
	if x := info.TCX(); x == nil || int(x.Ifindex) != ifindex {
		return errDetached
	}
	programs, err := tcxPrograms(ifindex)
	if err != nil {
		return err
	}
	var before []string
	for _, p := range programs {
		if id, _ := p.LinkID(); id == info.ID {
			return displacedError(before)
		}
		before = append(before, programName(uint32(p.ID)))
	}
	return errDetached
}

func (h *attachHandle) checkFilter(ifindex int) error {
	list, err := Filters(ifindex, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return err
	}
	var before []string
	for _, f := range list {
		b, ok := f.(*netlink.BpfFilter)
		switch {
		case !ok || b.Protocol != unix.ETH_P_ALL || b.Priority > firstPriority && b.Id != int(h.filter):
			continue // This filter cannot hide frames from ours.
		case h.filter != 0 && b.Id == int(h.filter):
			return displacedError(before)
		}
		before = append(before, "filter "+b.Name)
	}
	return errDetached
}

var errDetached = errors.New("the BPF program of Rollcall was detached")

func displacedError(before []string) error {
	if before == nil {
		return nil
	}
	return fmt.Errorf("the BPF program of Rollcall was displaced by %s, which may hide frames from it", strings.Join(before, ", "))
}

// tcxPrograms lists an interface's tcx ingress programs in the order in which they run.
func tcxPrograms(ifindex int) ([]link.AttachedProgram, error) {
	found, err := link.QueryPrograms(link.QueryOptions{Target: ifindex, Attach: ebpf.AttachTCXIngress})
	if errors.Is(err, unix.EINVAL) || errors.Is(err, ebpf.ErrNotSupported) || errors.Is(err, unix.ENODEV) {
		return nil, nil // The kernel is older than 6.6 and may lack such queries altogether, or the device is gone.
	}
	if err != nil {
		return nil, fmt.Errorf("list the interface's tcx programs: %w", err)
	}
	return found.Programs, nil
}

// pin pins a link so that it outlives this process, and stores it in the handle.
func (h *attachHandle) pin(l link.Link, path string) error {
	if err := l.Pin(path); err != nil {
		l.Close()
		return fmt.Errorf("pin the link: %w", err)
	}
	h.setLink(l)
	return nil
}

// removeLink detaches and unpins a link, even if a process has it open.
func removeLink(path string) error {
	l, err := link.LoadPinnedLink(path, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open the entry program's pinned link: %w", err)
	}
	defer l.Close()
	if err := errors.Join(l.Detach(), os.Remove(path)); err != nil {
		return fmt.Errorf("detach the entry program: %w", err)
	}
	return nil
}

// filterName is the name of Rollcall's filter in `tc filter show`.
const filterName = "rollcall"

// These are the priority and handle of Rollcall's filter. Among filters of the same priority, the newest runs first.
// Handle 1 is avoided, because Cilium replaces any filter that has it (upsertTCProgram in its pkg/datapath/loader).
const (
	firstPriority = 1
	filterHandle  = 0x7263
)

// attachTC attaches the entry program in front of all other TC programs. It prefers tcx (Linux 6.6), which tools that
// manage qdiscs and filters cannot disturb, and falls back to a filter. After attaching with tcx it removes the old
// filter, in that order so that no frame is missed.
func (k *Plane) attachTC(dir string, r *railState, d *attachRecord) error {
	tcx := k.attachTCX(dir, r)
	if tcx == nil {
		return removeFilter(dir, r.number, d)
	}
	err := k.attachFilter(dir, r, d)
	if err != nil && !errors.Is(tcx, ebpf.ErrNotSupported) {
		return errors.Join(tcx, err)
	}
	return err
}

// withoutTCX lets tests simulate a kernel older than Linux 6.6.
var withoutTCX bool

func (k *Plane) attachTCX(dir string, r *railState) error {
	if withoutTCX {
		return ebpf.ErrNotSupported
	}
	pin := filepath.Join(dir, pinOf(pinTCXLink, r.number))
	if err := removeLink(pin); err != nil {
		return err
	}
	l, err := link.AttachTCX(link.TCXOptions{
		Program: k.tcEntryProgram(r), Interface: r.Link.Index, Attach: ebpf.AttachTCXIngress, Anchor: link.Head(),
	})
	if err != nil {
		return err
	}
	return r.handle.pin(l, pin)
}

func (k *Plane) attachFilter(dir string, r *railState, d *attachRecord) error {
	if err := removeFilter(dir, r.number, d); err != nil {
		return err
	}
	err := netlink.QdiscAdd(clsact(r.Link.Index))
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add qdisc clsact: %w", err)
	}
	if err == nil {
		d.Clsact = 1
	}
	program, err := k.tcEntryProgram(r).Clone() // The clone gets its own pin.
	if err != nil {
		return fmt.Errorf("clone the TC entry program: %w", err)
	}
	defer program.Close()
	if err := program.Pin(filepath.Join(dir, pinOf(pinTCFilter, r.number))); err != nil {
		return fmt.Errorf("pin the TC entry program: %w", err)
	}
	f := &netlink.BpfFilter{
		LinkIndex: r.Link.Index, Parent: netlink.HANDLE_MIN_INGRESS,
		Handle: filterHandle, Protocol: unix.ETH_P_ALL, Priority: firstPriority,
		Fd: program.FD(), Name: filterName, DirectAction: true,
	}
	if err := netlink.FilterAdd(f); err != nil {
		f.Priority, f.Handle = 0, 0 // Another filter type has priority 1, so let the kernel choose.
		if err := netlink.FilterAdd(f); err != nil {
			return fmt.Errorf("add TC filter: %w", err)
		}
	}
	id, err := programID(program)
	if err != nil {
		return err
	}
	r.handle.close()
	r.handle.filter = id
	return nil
}

func programID(p *ebpf.Program) (ebpf.ProgramID, error) {
	info, err := p.Info()
	if err != nil {
		return 0, fmt.Errorf("read the TC program's ID: %w", err)
	}
	id, _ := info.ID()
	return id, nil
}

// pinnedFilter returns the ID of the program in a rail's filter.
func pinnedFilter(dir string, rail int) (ebpf.ProgramID, error) {
	p, err := ebpf.LoadPinnedProgram(filepath.Join(dir, pinOf(pinTCFilter, rail)), nil)
	if err != nil {
		return 0, fmt.Errorf("open the pinned TC entry program: %w", err)
	}
	defer p.Close()
	return programID(p)
}

// removeFilter removes a rail's filter, if there is one, and then calls removeQdisc.
func removeFilter(dir string, rail int, d *attachRecord) error {
	id, err := pinnedFilter(dir, rail)
	if errors.Is(err, fs.ErrNotExist) {
		return removeQdisc(d)
	}
	if err != nil {
		return err
	}
	list, err := Filters(int(d.Ifindex), netlink.HANDLE_MIN_INGRESS)
	if err != nil && !errors.Is(err, unix.ENODEV) {
		return err
	}
	for _, f := range list {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Id == int(id) {
			if err := netlink.FilterDel(f); err != nil {
				return fmt.Errorf("remove TC filter: %w", err)
			}
		}
	}
	if err := os.Remove(filepath.Join(dir, pinOf(pinTCFilter, rail))); err != nil {
		return fmt.Errorf("unpin the TC entry program: %w", err)
	}
	return removeQdisc(d)
}

// clsact describes the qdisc that holds an interface's ingress and egress filters.
func clsact(ifindex int) netlink.Qdisc {
	return &netlink.Clsact{
		LinkIndex: ifindex, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}
}

// ReplaceFilter attaches a program to the ingress or egress side of an interface, replacing any filter with the same
// handle.
func ReplaceFilter(ifindex int, side, handle uint32, program *ebpf.Program, name string) error {
	if err := netlink.QdiscAdd(clsact(ifindex)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add qdisc clsact: %w", err)
	}
	if err := netlink.FilterReplace(firstFilter(ifindex, side, handle, program, name)); err != nil {
		return fmt.Errorf("add TC filter: %w", err)
	}
	return nil
}

// firstFilter describes a filter that runs a program before all filters of other priorities.
func firstFilter(ifindex int, side, handle uint32, program *ebpf.Program, name string) *netlink.BpfFilter {
	return &netlink.BpfFilter{
		LinkIndex: ifindex, Parent: side, Handle: handle, Protocol: unix.ETH_P_ALL, Priority: firstPriority,
		Fd: program.FD(), Name: name, DirectAction: true,
	}
}

// Filters lists the filters on the ingress or egress side of an interface. It returns nil if there is no clsact qdisc.
func Filters(ifindex int, side uint32) ([]netlink.Filter, error) {
	list, err := netlink.FilterList(&netlink.Dummy{Index: ifindex}, side)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list TC filters: %w", err)
	}
	return list, nil
}

// removeQdisc removes the clsact qdisc if Rollcall created it and it has no filters left.
func removeQdisc(d *attachRecord) error {
	if d.Clsact == 0 {
		return nil
	}
	d.Clsact = 0
	for _, side := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
		list, err := Filters(int(d.Ifindex), side)
		if errors.Is(err, unix.ENODEV) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(list) > 0 {
			return nil
		}
	}
	err := netlink.QdiscDel(clsact(int(d.Ifindex)))
	if err != nil && !errors.Is(err, unix.ENODEV) && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove qdisc clsact: %w", err)
	}
	return nil
}
