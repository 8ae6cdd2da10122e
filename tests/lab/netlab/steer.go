package netlab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Steer makes one CPU process the packets that arrive on the node's first interface, and another CPU those that
// the node sends to its bridge. By default, veth processes a packet on the CPU that sent it, so that the work
// of different nodes cannot be separated.
//
// Steer uses receive packet steering (RPS), which does not move native XDP programs.
func (n *Network) Steer(name string, nodeCPU, bridgeCPU int) error {
	node, err := n.Node(name)
	if err != nil {
		return err
	}
	if err := n.SteerDevices(name, Interface, nodeCPU); err != nil {
		return err
	}
	return inside(switchNamespace(n.config.Lab), func() error { return steer(node.portName(), bridgeCPU) })
}

// SteerDevices makes a CPU process the packets that arrive on those of the node's devices that match a shell pattern.
func (n *Network) SteerDevices(name, pattern string, cpu int) error {
	return n.Inside(name, func() error { return steer(pattern, cpu) })
}

// steer assigns a CPU to the receive queues of the devices in the caller's namespace that match a pattern.
func steer(pattern string, cpu int) error {
	sysfs, err := mountSysfs()
	if err != nil {
		return fmt.Errorf("mount sysfs: %w", err)
	}
	defer unix.Close(sysfs)
	queues, err := filepath.Glob(fmt.Sprintf("/proc/self/fd/%d/class/net/%s/queues/rx-*/rps_cpus", sysfs, pattern))
	if err != nil || len(queues) == 0 {
		return fmt.Errorf("steer packets: no device %s with receive packet steering; use a kernel with CONFIG_RPS", pattern)
	}
	for _, queue := range queues {
		if err := os.WriteFile(queue, []byte(cpuMask(cpu)), 0); err != nil {
			return fmt.Errorf("steer packets to CPU %d: %w", cpu, err)
		}
	}
	return nil
}

// cpuMask formats one CPU as a sysfs bitmap, which consists of 32-bit words.
func cpuMask(cpu int) string {
	return fmt.Sprintf("%x", uint32(1)<<(cpu%32)) + strings.Repeat(",00000000", cpu/32)
}

// mountSysfs returns a descriptor for a sysfs that shows the devices of the caller's network namespace. The mount has
// no mount point, and disappears when the descriptor is closed.
func mountSysfs() (int, error) {
	config, err := unix.Fsopen("sysfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, err
	}
	defer unix.Close(config)
	if err := unix.FsconfigCreate(config); err != nil {
		return -1, err
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
}
