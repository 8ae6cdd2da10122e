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

// hold is what keeps a rail's door at its interface: a link of XDP or tcx, or a filter. The link stays open, so that
// the door outlives a BPF file system that is unmounted under a running daemon.
type hold struct {
	link   link.Link
	filter ebpf.ProgramID
}

// open finds what the pins of a recorded door say; without them it stays as it is.
func (h *hold) open(dir string, rail int, d door) {
	pin := pinTCXLink
	if d.Attach != attachedTC {
		pin = pinXDPLink
	}
	if l, err := link.LoadPinnedLink(filepath.Join(dir, pinOf(pin, rail)), nil); err == nil {
		h.take(l)
		return
	}
	if id, err := pinnedFilter(dir, rail); err == nil && d.Attach == attachedTC {
		h.close()
		h.filter = id
	}
}

func (h *hold) take(l link.Link) {
	h.close()
	h.link = l
}

func (h *hold) close() {
	if h.link != nil {
		h.link.Close()
	}
	*h = hold{}
}

// misses says why frames that arrive at the interface do not come by the door first; nil: they do. A device that was
// made anew has lost it, and whoever manages a hook may take it off, or hang in a program before it that keeps
// everything to itself.
func (h *hold) misses(ifindex int) error {
	if h.link == nil {
		return h.filterMisses(ifindex)
	}
	info, err := h.link.Info()
	if err != nil {
		return fmt.Errorf("look at the door: %w", err)
	}
	if x := info.XDP(); x != nil && int(x.Ifindex) == ifindex {
		return nil
	}
	if x := info.TCX(); x == nil || int(x.Ifindex) != ifindex {
		return errOff
	}
	line, err := tcxLine(ifindex)
	if err != nil {
		return err
	}
	var before []string
	for _, p := range line {
		if id, _ := p.LinkID(); id == info.ID {
			return overtaken(before)
		}
		before = append(before, programName(uint32(p.ID)))
	}
	return errOff
}

func (h *hold) filterMisses(ifindex int) error {
	list, err := Filters(ifindex, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return err
	}
	var before []string
	for _, f := range list {
		b, ok := f.(*netlink.BpfFilter)
		switch {
		case !ok || b.Protocol != unix.ETH_P_ALL || b.Priority > firstPriority && b.Id != int(h.filter):
			continue // nobody comes before those
		case h.filter != 0 && b.Id == int(h.filter):
			return overtaken(before)
		}
		before = append(before, "filter "+b.Name)
	}
	return errOff
}

var errOff = errors.New("somebody took the door off")

func overtaken(before []string) error {
	if before == nil {
		return nil
	}
	return fmt.Errorf("%s came before the door, and may keep frames from it", strings.Join(before, ", "))
}

// tcxLine lists the programs that frames arriving at an interface come by, the first one first.
func tcxLine(ifindex int) ([]link.AttachedProgram, error) {
	found, err := link.QueryPrograms(link.QueryOptions{Target: ifindex, Attach: ebpf.AttachTCXIngress})
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENODEV) {
		return nil, nil // before Linux 6.6, or the device is gone
	}
	if err != nil {
		return nil, fmt.Errorf("list the programs at the interface: %w", err)
	}
	return found.Programs, nil
}

// pin has a link outlive this process.
func (h *hold) pin(l link.Link, path string) error {
	if err := l.Pin(path); err != nil {
		l.Close()
		return fmt.Errorf("pin the link: %w", err)
	}
	h.take(l)
	return nil
}

// removeLink ends a pinned link, whoever has it open.
func removeLink(path string) error {
	l, err := link.LoadPinnedLink(path, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open the pinned link of the door: %w", err)
	}
	defer l.Close()
	if err := errors.Join(l.Detach(), os.Remove(path)); err != nil {
		return fmt.Errorf("take the door off: %w", err)
	}
	return nil
}

// filterName is what `tc filter show` calls our filter.
const filterName = "rollcall"

// Where our filter hangs. Filters of the first priority run in the order of their coming, the newest first. The
// first handle is not for us: Cilium replaces whatever has it (upsertTCProgram in its pkg/datapath/loader).
const (
	firstPriority = 1
	filterHandle  = 0x7263
)

// hangTC hangs in the door where all that arrives comes by it first: with tcx, which Linux has since 6.6 and no manager
// of qdiscs and filters can touch, else as a filter. What hung there before goes last, so that no frame is missed.
func (k *Plane) hangTC(dir string, r *ownRail, d *door) error {
	tcx := k.hangTCX(dir, r)
	if tcx == nil {
		return removeFilter(dir, r.number, d)
	}
	err := k.hangFilter(dir, r, d)
	if err != nil && !errors.Is(tcx, ebpf.ErrNotSupported) {
		return errors.Join(tcx, err)
	}
	return err
}

// settle leaves one door where versions before and after this one hung in theirs, in the best place. Earlier ones know
// of filters and XDP alone, and so hang in another door behind a link of tcx. None does harm where it is.
func (k *Plane) settle(dir string, r *ownRail, d *door) {
	if d.Attach != attachedTC {
		removeLink(filepath.Join(dir, pinOf(pinTCXLink, r.number)))
	} else if r.held.link == nil && k.hangTCX(dir, r) != nil {
		return
	}
	if removeFilter(dir, r.number, d) == nil {
		writeDoor(k.door, r.number, *d) // else there is one qdisc more to look at when the door is taken off
	}
}

// withoutTCX has doors hang as before Linux 6.6, for tests.
var withoutTCX bool

func (k *Plane) hangTCX(dir string, r *ownRail) error {
	if withoutTCX {
		return ebpf.ErrNotSupported
	}
	pin := filepath.Join(dir, pinOf(pinTCXLink, r.number))
	if err := removeLink(pin); err != nil {
		return err
	}
	l, err := link.AttachTCX(link.TCXOptions{
		Program: k.coll.Programs[r.tcDoor()], Interface: r.Link.Index, Attach: ebpf.AttachTCXIngress, Anchor: link.Head(),
	})
	if err != nil {
		return err
	}
	return r.held.pin(l, pin)
}

func (k *Plane) hangFilter(dir string, r *ownRail, d *door) error {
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
	program, err := k.coll.Programs[r.tcDoor()].Clone() // which has a pin of its own
	if err != nil {
		return fmt.Errorf("open the TC door: %w", err)
	}
	defer program.Close()
	if err := program.Pin(filepath.Join(dir, pinOf(pinTCDoor, r.number))); err != nil {
		return fmt.Errorf("pin the TC door: %w", err)
	}
	f := &netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{
			LinkIndex: r.Link.Index, Parent: netlink.HANDLE_MIN_INGRESS,
			Handle: filterHandle, Protocol: unix.ETH_P_ALL, Priority: firstPriority,
		},
		Fd: program.FD(), Name: filterName, DirectAction: true,
	}
	if err := netlink.FilterAdd(f); err != nil {
		f.Priority, f.Handle = 0, 0 // filters of another kind have the first place: the kernel finds one
		if err := netlink.FilterAdd(f); err != nil {
			return fmt.Errorf("add TC filter: %w", err)
		}
	}
	id, err := programID(program)
	if err != nil {
		return err
	}
	r.held.close()
	r.held.filter = id
	return nil
}

func programID(p *ebpf.Program) (ebpf.ProgramID, error) {
	info, err := p.Info()
	if err != nil {
		return 0, fmt.Errorf("read the TC door: %w", err)
	}
	id, _ := info.ID()
	return id, nil
}

// pinnedFilter tells which program a rail's filter runs.
func pinnedFilter(dir string, rail int) (ebpf.ProgramID, error) {
	p, err := ebpf.LoadPinnedProgram(filepath.Join(dir, pinOf(pinTCDoor, rail)), nil)
	if err != nil {
		return 0, fmt.Errorf("open the pinned TC door: %w", err)
	}
	defer p.Close()
	return programID(p)
}

// removeFilter takes off a rail's filter, and the qdisc where that was ours; there may be none.
func removeFilter(dir string, rail int, d *door) error {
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
	if err := os.Remove(filepath.Join(dir, pinOf(pinTCDoor, rail))); err != nil {
		return fmt.Errorf("unpin the TC door: %w", err)
	}
	return removeQdisc(d)
}

// clsact is the qdisc at an interface by which frames come that arrive or leave there.
func clsact(ifindex int) netlink.Qdisc {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: ifindex, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// ReplaceFilter hangs a program in at one side of an interface, in the place of the one that has the handle.
func ReplaceFilter(ifindex int, side, handle uint32, program *ebpf.Program, name string) error {
	if err := netlink.QdiscAdd(clsact(ifindex)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add qdisc clsact: %w", err)
	}
	err := netlink.FilterReplace(&netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{LinkIndex: ifindex, Parent: side, Handle: handle, Protocol: unix.ETH_P_ALL, Priority: firstPriority},
		Fd:          program.FD(), Name: name, DirectAction: true,
	})
	if err != nil {
		return fmt.Errorf("add TC filter: %w", err)
	}
	return nil
}

// Filters lists the filters at one side of an interface; none where there is no qdisc.
func Filters(ifindex int, side uint32) ([]netlink.Filter, error) {
	list, err := netlink.FilterList(&netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Index: ifindex}}, side)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list TC filters: %w", err)
	}
	return list, nil
}

// removeQdisc removes the clsact qdisc where it is ours and nobody else uses it.
func removeQdisc(d *door) error {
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
