package kernel

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// strange is a door at an interface that no pins of this daemon hold.
type strange struct {
	program ebpf.ProgramID
	known   bool   // to be a door, by its name
	off     string // the command that takes it off
	remove  func() error
}

// evict takes off the doors that daemons which are no more left at an interface. A filter outlives its pins when their
// BPF file system goes, as that of a container does, and a link does where another was mounted over it. They lead
// nowhere, or to the registers of a node that nobody drives, and would keep frames from ours. Where pins in reach hold
// a door the kernel still answers for a node of another cluster, which this interface serves no longer. Only who has it
// to himself (Options.Claimed) knows that nobody lives behind them.
func (k *Plane) evict(r *ownRail) error {
	found, err := doorsOn(r.Link)
	if err != nil {
		return err
	}
	for _, s := range found {
		switch owner := clusterOf(k.opt.PinDir, s.program); {
		case owner == k.opt.Cluster, owner == "" && !s.known:
		case owner != "" && k.opt.Claimed:
			if err := Detach(k.opt.PinDir, owner); err != nil {
				return err
			}
			k.report.Change(func(d *plane.Description) { d.GaveUp = owner })
		case owner != "":
			return fmt.Errorf("interface %s has the door of cluster %s: run `rollcall detach --cluster %s`", r.Link.Name, owner, owner)
		case !k.opt.Claimed:
			return fmt.Errorf("interface %s has the door of another rollcalld, %s: stop that one, and take off what it left with %s",
				r.Link.Name, programName(uint32(s.program)), s.off)
		default:
			if err := s.remove(); err != nil {
				return fmt.Errorf("take off the door that a dead rollcalld left at interface %s: %w; do it with %s", r.Link.Name, err, s.off)
			}
		}
	}
	return nil
}

// doorsOn finds what may be doors at an interface. Filters have our name; those of links are seen with CAP_SYS_ADMIN
// only.
func doorsOn(on plane.Link) (found []strange, err error) {
	l, err := netlink.LinkByIndex(on.Index)
	if err != nil {
		return nil, fmt.Errorf("read interface %s: %w", on.Name, err)
	}
	if x := l.Attrs().Xdp; x != nil && x.Attached {
		id, _ := xdpLink(on.Index, x.ProgId)
		found = append(found, strange{ebpf.ProgramID(x.ProgId), isDoor(x.ProgId), linkOff(id), func() error { return endLink(id) }})
	}
	line, err := tcxLine(on.Index)
	if err != nil {
		return nil, err
	}
	for _, p := range line {
		id, _ := p.LinkID()
		found = append(found, strange{p.ID, isDoor(uint32(p.ID)), linkOff(id), func() error { return endLink(id) }})
	}
	list, err := Filters(on.Index, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return nil, err
	}
	for _, f := range list {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Name == filterName {
			off := fmt.Sprintf("`tc filter del dev %s ingress pref %d handle %d bpf`", on.Name, b.Priority, b.Handle)
			found = append(found, strange{ebpf.ProgramID(b.Id), true, off, func() error { return netlink.FilterDel(f) }})
		}
	}
	return found, nil
}

func isDoor(program uint32) bool {
	name, _, _ := strings.Cut(programName(program), " ")
	return name == progXDPDoor || name == progTCDoor || name == progTCIPDoor
}

func linkOff(id link.ID) string { return fmt.Sprintf("`bpftool link detach id %d`", id) }

func endLink(id link.ID) error {
	l, err := link.NewFromID(id)
	if err != nil {
		return err
	}
	defer l.Close()
	return l.Detach()
}

// clusterOf names the cluster whose pins hold a door; empty: none in this directory does.
func clusterOf(pinDir string, program ebpf.ProgramID) string {
	clusters, err := Clusters(pinDir)
	if err != nil {
		return ""
	}
	for _, cluster := range clusters {
		for rail := range rules.RailsMax {
			dir := PinPath(pinDir, cluster)
			if id, err := pinnedFilter(dir, rail); err == nil && id == program {
				return cluster
			}
			for _, pin := range []string{pinXDPLink, pinTCXLink} {
				if id, err := pinnedLink(filepath.Join(dir, pinOf(pin, rail))); err == nil && id == program {
					return cluster
				}
			}
		}
	}
	return ""
}

// pinnedLink tells which program a pinned link holds.
func pinnedLink(path string) (ebpf.ProgramID, error) {
	l, err := link.LoadPinnedLink(path, nil)
	if err != nil {
		return 0, err
	}
	defer l.Close()
	info, err := l.Info()
	if err != nil {
		return 0, err
	}
	return info.Program, nil
}
