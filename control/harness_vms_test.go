package control_test

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/datadriven"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// hostVMs holds a host's VM commands that are pending, and what the transcript last showed about its VMs.
type hostVMs struct {
	commands []protocol.VirtualCommand
	given    uint64
	summary  string
}

// offers returns the capacity that each host offers to VMs.
func (s *harness) offers() (hosts []virtual.Host) {
	for i := 0; i < len(s.hosts) && s.vmCPUs > 0; i++ {
		hosts = append(hosts, virtual.Host{Home: virtual.Home{Name: s.hosts[i].name}, CPUs: s.vmCPUs, Memory: 1 << 40})
	}
	return hosts
}

// submitVMCommand submits a command that creates or deletes a virtual cluster.
func (h *host) submitVMCommand(d *datadriven.TestData) {
	var name string
	d.ScanArgs(h.s.t, "name", &name)
	o := &virtual.Command{Kind: virtual.CommandDelete, Names: name}
	if d.Cmd == "create" {
		o = &virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{
			Name: name, Count: number(h.s.t, d, "count", 1), Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30,
		}}
	}
	if d.HasArg("image") {
		o.Spec.Image = "/disk.qcow2"
	}
	h.queueVMCommand(o)
}

func (h *host) queueVMCommand(o *virtual.Command) {
	h.vms.given++
	h.vms.commands = append(h.vms.commands, protocol.VirtualCommand{ID: h.vms.given, Command: o})
	h.poke()
}

func describeVMCommand(o *virtual.Command) string {
	if o.Spec != nil {
		return fmt.Sprintf("%s with %d VMs", o.Spec.Name, o.Spec.Count)
	}
	return o.Names
}

func (h *host) takeCommand() *protocol.VirtualCommand {
	l := h.vms.commands
	if len(l) == 0 {
		return nil
	}
	h.vms.commands = l[1:]
	return &l[0]
}

// logVMs tells what the host runs from now on, for which machines it is the next, and what became of orders.
func (h *host) logVMs(out *protocol.HostOutput) {
	for _, o := range out.Outcomes {
		if o.Why == "" {
			h.logf("the command was confirmed")
		} else {
			h.logf("the command was refused: %s", o.Why)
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
	if what := fmt.Sprintf("runs {%s}, and is the standby host of {%s}", strings.Join(runs, " "), strings.Join(next, " ")); what != h.vms.summary {
		h.vms.summary = what
		h.logf("%s", what)
	}
	if len(moved) > 0 {
		h.queueVMCommand(&virtual.Command{
			Kind: virtual.CommandRun, Names: strings.Join(moved, ","), Host: h.name, Version: out.Virtual.Home(h.name).Incarnation,
		})
	}
}

// describeTable describes the VM table in a roster, if it has one.
func (h *host) describeTable(r *rules.Roster) string {
	if len(r.Virtual) == 0 {
		return ""
	}
	t, err := virtual.Parse(r.Virtual)
	if err != nil {
		h.s.t.Fatal(err)
	}
	return fmt.Sprintf(" with table %d of virtual clusters", t.Version)
}
