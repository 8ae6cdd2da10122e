package qemu

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"

	"rollcall/cmd/internal/vm/image"
)

// Options describes a VM. Relative paths refer to the VM's directory, and Start gives those files to User.
type Options struct {
	Name string // Name must satisfy rules.ValidName.
	// User is the UID and GID under which QEMU runs. It must be dedicated to this VM, because the guest is untrusted.
	User      uint32
	Kernel    string // Kernel is a world-readable kernel to boot. If it is empty, the disk's boot loader runs.
	Initrd    string // Initrd is the initramfs for Kernel, or empty.
	Command   string // Command is appended to the kernel parameters that this package sets.
	Disk      string // Disk is a qcow2 file, or empty.
	Seed      string // Seed is a file that the guest sees as an additional read-only disk, or empty.
	CPUs      int
	Megabytes int
	Padded    bool // Padded adds a little memory, to avoid the bug that migrate_padding.go describes.
	MAC       net.HardwareAddr
	MTU       int // MTU is the MTU of the network interface if that is below 1500, and otherwise 0.

	// Image, if not empty, is opened instead of the image that Disk names. It has the format ImageFormat.
	Image       string
	ImageFormat image.Format

	// DirectIO makes QEMU bypass the host's page cache for Disk. A network file system reports that it is full only
	// when the cache is flushed. The cached writes are lost by then, so QEMU fails every later flush until it exits
	// (handle_aiocb_flush in its block/file-posix.c).
	DirectIO bool

	// Type is a machine type as returned by Machine.MachineType. Empty selects the newest q35 version.
	Type string
	// From, if not nil, carries an incoming live migration. The VM then does not boot, and stays paused until Continue.
	From *os.File

	// CPUFeatures, if not nil, lists exactly the CPU features that the guest must see, as Machine.CPUFeatures does.
	CPUFeatures []string
	// hiddenFeatures lists the features of the host's CPU that the guest must not see.
	hiddenFeatures []string

	Accelerator Accelerator
	// OnSpawn, if not nil, is called with the ID of the new process before that process executes QEMU.
	OnSpawn func(pid int)
}

// QEMU inherits these file descriptors.
const (
	monitorFD  = 3
	tapFD      = 4
	operatorFD = 5
	fromFD     = 6
)

// consoleSize is how many bytes of console output are kept. It exceeds the length of a kernel panic message.
const consoleSize = 64 << 10

// arguments returns QEMU's command line. Each file name is a separate argument or a JSON string, so QEMU does not
// interpret any characters in it.
func (o *Options) arguments() []string {
	args := []string{
		"-name", o.Name, "-nodefaults", "-no-user-config", "-display", "none",
		"-accel", string(o.Accelerator), "-cpu", o.cpuArgument(),
		"-smp", strconv.Itoa(o.CPUs), "-m", o.memoryArgument(),
		"-device", "virtio-rng-pci",
		"-chardev", fmt.Sprintf("ringbuf,id=console,size=%d", consoleSize), "-serial", "chardev:console",
		"-chardev", fmt.Sprintf("socket,id=monitor,fd=%d,server=on,wait=off", monitorFD), "-mon", "chardev=monitor,mode=control",
		"-chardev", fmt.Sprintf("socket,id=operator,fd=%d,server=on,wait=off", operatorFD), "-mon", "chardev=operator,mode=control",
		// QEMU stays alive after the guest powers off or reboots, so that the console output can still be read. See
		// also Machine.Unsupervise.
		"-action", "reboot=shutdown,shutdown=pause",
		"-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
	}
	machineType := cmp.Or(o.Type, "q35")
	if o.From != nil {
		args = append(args, "-S", "-incoming", "defer")
	}
	if o.Kernel != "" {
		args = append(args, "-machine", machineType, "-kernel", o.Kernel, "-append", o.CommandLine())
	} else {
		// Send the output of the firmware and the boot loader to the serial console.
		args = append(args, "-machine", machineType+",graphics=off")
	}
	if o.Initrd != "" {
		args = append(args, "-initrd", o.Initrd)
	}
	if o.Disk != "" {
		disk := blockNode(image.QCOW2, o.Disk, false, o.DirectIO)
		if o.Image != "" {
			disk["backing"] = blockNode(o.ImageFormat, o.Image, true, false)
		}
		args = append(args, drive("disk", disk)...)
	}
	if o.Seed != "" {
		args = append(args, drive("seed", blockNode(image.Raw, o.Seed, true, false))...)
	}
	if o.MAC != nil {
		card := map[string]any{"driver": "virtio-net-pci", "netdev": "net", "romfile": "", "mac": o.MAC.String()}
		if o.MTU != 0 {
			card["host_mtu"] = o.MTU
		}
		args = append(args, "-netdev", fmt.Sprintf("tap,id=net,fd=%d", tapFD), "-device", toJSON(card))
	}
	return args
}

// CommandLine returns the complete command line of the guest's kernel.
func (o *Options) CommandLine() string {
	clock := ""
	if o.Accelerator == Emulated {
		clock = EmulatedClock()
	}
	return "console=ttyS0 panic=-1 net.ifnames=0 " + clock + " " + o.Command
}

// blockNode returns QEMU's description of a disk file. Blocks that the guest discards are freed on the host.
func blockNode(format image.Format, path string, readOnly, direct bool) map[string]any {
	file := map[string]any{"driver": "file", "filename": path, "read-only": readOnly, "discard": "unmap", "cache": map[string]any{"direct": direct}}
	return map[string]any{"driver": format, "file": file, "read-only": readOnly, "discard": "unmap"}
}

// drive returns the arguments that add a result of blockNode as a virtio disk. A failed write pauses the VM. By default,
// QEMU does that only for ENOSPC, and passes an exceeded quota on to the guest.
func drive(name string, node map[string]any) []string {
	node["node-name"] = name
	return []string{
		"-blockdev", toJSON(node),
		"-device", toJSON(map[string]any{"driver": "virtio-blk-pci", "drive": name, "werror": "stop"}),
	}
}

func toJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic("encode a QEMU argument: " + err.Error()) // The callers pass only strings, numbers and booleans.
	}
	return string(text)
}

// Address returns the ip= kernel parameter that sets a guest's host name and network configuration. The format is
// defined in the kernel's admin-guide/nfs/nfsroot, and is understood by initramfs-tools, dracut and
// systemd-network-generator. It holds at most two name servers.
func Address(name string, addr netip.Prefix, gateway netip.Addr, nameservers ...netip.Addr) string {
	accel := ""
	if gateway.IsValid() {
		accel = gateway.String()
	}
	text := fmt.Sprintf("ip=%s::%s:%s:%s:eth0:off", addr.Addr(), accel, net.IP(net.CIDRMask(addr.Bits(), addr.Addr().BitLen())), name)
	for _, server := range nameservers[:min(len(nameservers), 2)] {
		text += ":" + server.String()
	}
	return text
}
