package cpuset

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// Receivers describes the CPUs that process the packets that an interface receives.
type Receivers struct {
	// Interrupts holds the CPUs to which the interrupts of the interface's devices are delivered. It is empty if they
	// are unknown, as for a virtual device.
	Interrupts Set
	// Steered holds the CPUs to which receive packet steering (RPS) passes packets.
	Steered Set
}

// maxStacking limits how many layers of bonds, bridges and VLANs Receivers follows. The kernel allows no more.
const maxStacking = 8

// Receivers returns the CPUs that receive the packets of an interface and of the interfaces below it.
func (h Host) Receivers(name string) (r Receivers) {
	h.addReceivers(&r, name, maxStacking)
	return r
}

func (h Host) addReceivers(r *Receivers, name string, depth int) {
	dir := "sys/class/net/" + name
	for _, irq := range h.interrupts(dir) {
		cpus := h.readList("proc/irq/" + irq + "/effective_affinity_list")
		if cpus.Empty() { // Not every architecture reports the effective affinity.
			cpus = h.readList("proc/irq/" + irq + "/smp_affinity_list")
		}
		r.Interrupts = r.Interrupts.Or(cpus)
	}
	for _, queue := range h.names(dir + "/queues") {
		mask, _ := fs.ReadFile(h.Root, path.Join(dir, "queues", queue, "rps_cpus"))
		r.Steered = r.Steered.Or(parseMask(string(mask)))
	}
	for _, entry := range h.names(dir) {
		if lower, ok := strings.CutPrefix(entry, "lower_"); ok && depth > 0 {
			h.addReceivers(r, lower, depth-1)
		}
	}
}

// interrupts returns the numbers of the MSI interrupts of the interface with the given sysfs directory. The interrupts
// of a virtio device belong to its parent, the PCI device.
func (h Host) interrupts(dir string) []string {
	if own := h.names(dir + "/device/msi_irqs"); len(own) > 0 {
		return own
	}
	target, err := fs.ReadLink(h.Root, dir) // The target has the form ../../devices/.../PARENT/DEVICE/net/NAME.
	if err != nil {
		return nil
	}
	return h.names(path.Join(path.Dir(dir), target, "../../../msi_irqs"))
}

// names returns the entries of a directory, or nil if it cannot be read.
func (h Host) names(dir string) (names []string) {
	entries, _ := fs.ReadDir(h.Root, dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// parseMask reads a hexadecimal mask such as "00000001,00000003".
func parseMask(mask string) (s Set) {
	digits := strings.ReplaceAll(strings.TrimSpace(mask), ",", "")
	for i := range len(digits) {
		digit, _ := strconv.ParseUint(digits[len(digits)-1-i:][:1], 16, 4)
		for bit := range 4 {
			if digit>>bit&1 != 0 {
				s.Add(4*i + bit)
			}
		}
	}
	return s
}

// Undisturbed returns the reserved CPUs that are known to receive no packets from the given interfaces.
func (h Host) Undisturbed(configured Set, interfaces []string) Set {
	s := h.Reserved(configured)
	if s.Empty() {
		return s
	}
	for _, name := range interfaces {
		r := h.Receivers(name)
		if r.Interrupts.Empty() {
			return Set{}
		}
		s = s.Minus(r.Interrupts).Minus(r.Steered)
	}
	return s
}

// NeverReceiving returns the undisturbed CPUs that will not get Rollcall's work later either. They must be isolated,
// because irqbalance may move an interrupt to any other CPU. They must also be outside the daemon's affinity, because
// the kernel's timers run there.
func (h Host) NeverReceiving(configured, affinity Set, interfaces []string) Set {
	return h.Undisturbed(configured, interfaces).And(h.Isolated()).Minus(affinity)
}
