package control_test

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/datadriven"

	"rollcall/control"
	"rollcall/control/virtual"
)

// machines are the virtual machines of a host in a story, and the orders that users gave there.
type machines struct {
	orders []control.VirtualOrder
	given  uint64
	said   string
}

// offers are what the hosts give to virtual machines: room for so many each.
func (s *stage) offers() (hosts []virtual.Host) {
	for i := 0; i < len(s.hosts) && s.room > 0; i++ {
		hosts = append(hosts, virtual.Host{Home: virtual.Home{Name: s.hosts[i].name}, CPUs: s.room, Memory: 1 << 40})
	}
	return hosts
}

// orderMachines gives an order about virtual clusters at the host.
func (h *host) orderMachines(d *datadriven.TestData) {
	var name string
	d.ScanArgs(h.s.t, "name", &name)
	o := &virtual.Order{Kind: virtual.OrderDelete, Names: name}
	if d.Cmd == "create" {
		o = &virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{Name: name, Count: number(h.s.t, d, "count", 1), Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30}}
	}
	if d.HasArg("image") {
		o.Spec.Image = "/disk.qcow2"
	}
	h.give(o)
}

func (h *host) give(o *virtual.Order) {
	h.machines.given++
	h.machines.orders = append(h.machines.orders, control.VirtualOrder{ID: h.machines.given, Order: o})
	h.poke()
}

func ordered(o *virtual.Order) string {
	if o.Spec != nil {
		return fmt.Sprintf("%s with %d machines", o.Spec.Name, o.Spec.Count)
	}
	return o.Names
}

func (h *host) takeOrder() *control.VirtualOrder {
	l := h.machines.orders
	if len(l) == 0 {
		return nil
	}
	h.machines.orders = l[1:]
	return &l[0]
}

// tellMachines tells what the host runs from now on, for which machines it is the next, and what became of orders.
func (h *host) tellMachines(out *control.HostOutput) {
	for _, o := range out.Outcomes {
		if o.Why == "" {
			h.tell("the order given here is kept")
		} else {
			h.tell("the order given here is not carried out: %s", o.Why)
		}
	}
	if out.Virtual == nil {
		return
	}
	var runs, next, moved []string
	for i := range out.Virtual.Clusters {
		c := &out.Virtual.Clusters[i]
		for j := range c.Machines {
			switch m := &c.Machines[j]; {
			case m.Host == h.name && !m.Stopped:
				runs = append(runs, c.MachineName(m))
				if m.Disk != "" {
					moved = append(moved, c.MachineName(m))
				}
			case m.Next == h.name:
				next = append(next, c.MachineName(m))
			}
		}
	}
	if what := fmt.Sprintf("runs {%s}, and is next for {%s}", strings.Join(runs, " "), strings.Join(next, " ")); what != h.machines.said {
		h.machines.said = what
		h.tell("%s", what)
	}
	if len(moved) > 0 {
		h.give(&virtual.Order{Kind: virtual.OrderRun, Names: strings.Join(moved, ","), Host: h.name, Version: out.Virtual.Home(h.name).Incarnation})
	}
}

// describeTable tells which table of virtual clusters a roster has.
func (h *host) describeTable(r *control.Roster) string {
	if len(r.Virtual) == 0 {
		return ""
	}
	t, err := virtual.Parse(r.Virtual)
	if err != nil {
		h.s.t.Fatal(err)
	}
	return fmt.Sprintf(" with table %d of virtual clusters", t.Version)
}
