package kernel

import (
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

//go:generate ../../bpf/compile.sh sibling sibling_bpfel.o
//go:embed sibling_bpfel.o
var forwarderObject []byte

// forwarderPriority is the TC priority of forwarders. It comes after that of an entry program, because a sibling may be
// another rail.
const forwarderPriority = 0x7263

// forwarderName is the name of a cluster's forwarders in `tc filter show`. A filter outlives the daemon without a pin,
// and is found again by this name.
func forwarderName(cluster string) string { return "rollcall-forward/" + cluster }

// forwarder describes one filter with the program of bpf/sibling.bpf.c, which hands datagrams that arrive at a sibling
// (see plane.Siblings) or a leg (see plane.Leg) to their rail.
type forwarder struct {
	at      int // the interface that has the filter
	rail    int // the rail's interface; also the handle of the filter
	mac     [6]byte
	address netip.Addr
	atLeg   bool
}

// forwarders are the filters that this daemon has attached, with the IDs of their programs.
type forwarders struct {
	attached  map[forwarder]ebpf.ProgramID // nil until the filters of earlier daemons were looked for
	changedAt rules.Time                   // when a filter was last attached
}

// wantedForwarders lists the filters that the rails need now.
func (k *Plane) wantedForwarders() (wanted []forwarder, err error) {
	if !k.opt.UsesUDP() {
		return nil, nil
	}
	for _, r := range k.rails {
		siblings, err := k.forwardingSiblings(r)
		if err != nil {
			return nil, err
		}
		for _, s := range siblings {
			wanted = append(wanted, forwarder{s.Index, r.Link.Index, r.Link.MAC, r.Address, false})
		}
		legs, err := plane.Legs(k.opt.Rails[r.number].Subnet(), r.Link, r.Address)
		if err != nil {
			return nil, err
		}
		for _, leg := range legs {
			if leg.Link.Layer().Ethernet {
				wanted = append(wanted, forwarder{leg.Link.Index, r.Link.Index, r.Link.MAC, r.Address, true})
			}
		}
	}
	return wanted, nil
}

// forwardingSiblings returns the interfaces that need a filter because a rail has siblings.
func (k *Plane) forwardingSiblings(r *railState) ([]plane.Link, error) {
	if !r.Link.Layer().Ethernet {
		return nil, nil
	}
	siblings, err := plane.Siblings(r.Link, r.Address)
	if len(siblings) > 0 && k.report.Description().Rails[r.number].Attach != plane.AttachTC {
		siblings = append(siblings, r.Link) // forwarded packets bypass XDP
	}
	return siblings, err
}

// addForwarderHook makes a daemon that adopts pinned maps load the TC programs if forwarders need them. Otherwise
// it would clear the previous daemon's programs, and forwarded frames would go unanswered for a moment.
func (k *Plane) addForwarderHook() {
	if wanted, _ := k.wantedForwarders(); len(wanted) > 0 && !slices.Contains(k.hooks, hookTC) {
		k.hooks = append(k.hooks, hookTC)
	}
}

// maintainForwarders attaches the forwarders that are missing and removes those that are no longer needed. A failure is
// reported as a warning, and refreshRails tries again.
func (k *Plane) maintainForwarders() {
	postponed, err := k.reconcileForwarders(plane.Now())
	if (postponed || err != nil) && k.recheckAt == 0 {
		k.recheckAt = plane.Now().Add(plane.LookAgain)
	}
	if postponed {
		return // the last warning still applies
	}
	if err != nil {
		err = fmt.Errorf("frames that arrive at another interface in the same subnet are lost, so this node may be removed: %w; "+
			"if the interfaces share a network, set net.ipv4.conf.all.arp_ignore=1 and arp_announce=2, and otherwise set attach to %q",
			err, plane.AttachSocket)
	}
	k.report.Warn("siblings", err)
}

// reconcileForwarders does the work of maintainForwarders. It attaches filters at most once in plane.LookAgain, so that
// a manager of TC that keeps removing them cannot make the daemon spin; postponed reports that this limit applied.
func (k *Plane) reconcileForwarders(now rules.Time) (postponed bool, err error) {
	wanted, err := k.wantedForwarders()
	if err != nil {
		return false, err
	}
	own := &k.forwarders
	missing := slices.DeleteFunc(slices.Clone(wanted), own.isAttached)
	if len(missing) > 0 && now.Since(own.changedAt) < plane.LookAgain {
		return true, nil
	}
	attached := map[forwarder]ebpf.ProgramID{}
	for _, f := range wanted {
		id := own.attached[f]
		if slices.Contains(missing, f) {
			own.changedAt = now
			if id, err = k.attachForwarder(f); err != nil {
				return false, err
			}
		}
		attached[f] = id
	}
	if own.attached == nil || len(missing) > 0 || len(attached) != len(own.attached) {
		if err := removeForwarders(k.opt.Cluster, wanted); err != nil {
			return false, err
		}
	}
	own.attached = attached
	return false, nil
}

// isAttached reports whether the filter that this daemon attached for f is still there.
func (own *forwarders) isAttached(f forwarder) bool {
	id, ok := own.attached[f]
	if !ok {
		return false
	}
	filters, _ := Filters(f.at, netlink.HANDLE_MIN_INGRESS)
	return slices.ContainsFunc(filters, func(found netlink.Filter) bool {
		b, ok := found.(*netlink.BpfFilter)
		return ok && b.Id == int(id)
	})
}

// attachForwarder attaches a filter. It atomically replaces an earlier one for the same rail.
func (k *Plane) attachForwarder(f forwarder) (ebpf.ProgramID, error) {
	if err := k.openHook(hookTC); err != nil {
		return 0, err
	}
	program, err := k.loadForwarder(f)
	if err != nil {
		return 0, fmt.Errorf("load the forwarder: %w", err)
	}
	defer program.Close()
	if err := netlink.QdiscAdd(clsact(f.at)); err != nil && !errors.Is(err, unix.EEXIST) {
		return 0, fmt.Errorf("add qdisc clsact to interface number %d: %w", f.at, err)
	}
	err = netlink.FilterReplace(&netlink.BpfFilter{
		LinkIndex: f.at, Parent: netlink.HANDLE_MIN_INGRESS, Handle: uint32(f.rail), Protocol: unix.ETH_P_ALL, Priority: forwarderPriority,
		Fd: program.FD(), Name: forwarderName(k.opt.Cluster), DirectAction: true,
	})
	if err != nil {
		return 0, fmt.Errorf("attach the forwarder to interface number %d: %w", f.at, err)
	}
	return programID(program)
}

func (k *Plane) loadForwarder(f forwarder) (*ebpf.Program, error) {
	spec, err := ReadObject(forwarderObject)
	if err != nil {
		return nil, err
	}
	for name, value := range map[string]any{
		"rc_port": k.opt.Port, "rc_rail_ifindex": uint32(f.rail), "rc_rail_mac": f.mac, "rc_rail_ip": f.address.As16(), "rc_at_leg": f.atLeg,
	} {
		if err := spec.Variables[name].Set(value); err != nil {
			return nil, fmt.Errorf("set %s: %w", name, err)
		}
	}
	var loaded struct { // only this program, and the maps that it uses
		Program *ebpf.Program `ebpf:"rc_forward"`
	}
	err = spec.LoadAndAssign(&loaded, &ebpf.CollectionOptions{MapReplacements: map[string]*ebpf.Map{mapTCProgs: k.maps.TCProgs}})
	return loaded.Program, err
}

// removeForwarders removes a cluster's forwarders from all interfaces, except for those to keep.
func removeForwarders(cluster string, keep []forwarder) error {
	links, err := plane.Dump(netlink.LinkList)
	if err != nil {
		return fmt.Errorf("list interfaces: %w", err)
	}
	for _, l := range links {
		filters, _ := Filters(l.Attrs().Index, netlink.HANDLE_MIN_INGRESS) // the interface may be gone by now
		for _, found := range filters {
			b, ok := found.(*netlink.BpfFilter)
			if !ok || b.Name != forwarderName(cluster) ||
				slices.ContainsFunc(keep, func(f forwarder) bool { return f.at == b.LinkIndex && f.rail == int(b.Handle) }) {
				continue
			}
			if err := netlink.FilterDel(b); err != nil {
				return fmt.Errorf("remove the forwarder from interface %s: %w", l.Attrs().Name, err)
			}
		}
	}
	return nil
}
