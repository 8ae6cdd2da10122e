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

// foundProgram is a program that is attached to an interface and may be a Rollcall entry program.
type foundProgram struct {
	program       ebpf.ProgramID
	isEntry       bool   // true if its name identifies it as an entry program
	detachCommand string // the shell command that detaches it
	remove        func() error
}

// evict detaches the entry programs that dead daemons left on an interface, because they would consume this daemon's
// frames.
//
// A filter outlives its pins if their BPF file system is unmounted, as in a container, and a link does if another file
// system is mounted over them. If the pins are still reachable, the program belongs to another cluster, which evict
// detaches completely. It does either only with Options.Claimed, because otherwise the program's daemon may be alive.
func (k *Plane) evict(r *railState) error {
	found, err := attachedPrograms(r.Link)
	if err != nil {
		return err
	}
	selectsBySubnet := k.opt.Rails[r.number].Subnet().IsValid()
	claimCoversLink := r.Link.Name == r.firstName || !selectsBySubnet
	isClaimed := k.opt.Claimed && claimCoversLink
	for _, s := range found {
		switch owner := clusterOf(k.opt.PinDir, s.program); {
		case owner == k.opt.Cluster: // This daemon adopts the program.
		case owner == "" && !s.isEntry: // The program is not Rollcall's.
		case owner != "" && isClaimed: // The other cluster's daemon is dead.
			if err := Detach(k.opt.PinDir, owner); err != nil {
				return err
			}
			k.report.Change(func(d *plane.Description) { d.GaveUp = owner })
		case owner != "":
			return fmt.Errorf("interface %s already has a Rollcall program attached for cluster %s: run `rollcall detach --cluster %s`",
				r.Link.Name, owner, owner)
		case !isClaimed:
			return fmt.Errorf(
				"interface %s already has a program of another rollcalld attached, %s: stop that daemon, and detach the program with %s",
				r.Link.Name, programName(uint32(s.program)), s.detachCommand)
		default:
			if err := s.remove(); err != nil {
				return fmt.Errorf("detach the program that a dead rollcalld left on interface %s: %w; detach it with %s",
					r.Link.Name, err, s.detachCommand)
			}
		}
	}
	return nil
}

// attachedPrograms returns the programs on an interface that may be entry programs. Filters are recognized by their
// name. Reading the name of a link's program requires CAP_SYS_ADMIN.
func attachedPrograms(on plane.Link) (found []foundProgram, err error) {
	l, err := netlink.LinkByIndex(on.Index)
	if err != nil {
		return nil, fmt.Errorf("read interface %s: %w", on.Name, err)
	}
	if x := l.Attrs().Xdp; x != nil && x.Attached {
		id, _ := xdpLink(on.Index, x.ProgId)
		found = append(found, foundProgram{
			ebpf.ProgramID(x.ProgId), isEntryProgram(x.ProgId), linkDetachCommand(id), func() error { return detachLink(id) },
		})
	}
	programs, err := tcxPrograms(on.Index)
	if err != nil {
		return nil, err
	}
	for _, p := range programs {
		id, _ := p.LinkID()
		found = append(found, foundProgram{p.ID, isEntryProgram(uint32(p.ID)), linkDetachCommand(id), func() error { return detachLink(id) }})
	}
	list, err := Filters(on.Index, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return nil, err
	}
	for _, f := range list {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Name == filterName {
			command := fmt.Sprintf("`tc filter del dev %s ingress pref %d handle %d bpf`", on.Name, b.Priority, b.Handle)
			found = append(found, foundProgram{ebpf.ProgramID(b.Id), true, command, func() error { return netlink.FilterDel(f) }})
		}
	}
	return found, nil
}

func isEntryProgram(program uint32) bool {
	name, _, _ := strings.Cut(programName(program), " ")
	return name == progXDPEntry || name == progTCEntry || name == progTCIPEntry
}

func linkDetachCommand(id link.ID) string { return fmt.Sprintf("`bpftool link detach id %d`", id) }

func detachLink(id link.ID) error {
	l, err := link.NewFromID(id)
	if err != nil {
		return err
	}
	defer l.Close()
	return l.Detach()
}

// clusterOf returns the cluster under pinDir whose pins refer to the program, or "" if there is none.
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

// pinnedLink returns the ID of a pinned link's program.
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
