package qemu

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
)

// Options say what a machine is like. Files whose paths do not begin with / are in its folder, and become the user's.
type Options struct {
	Name       string // one that control.ValidName takes
	User       uint32 // number of a user that has nothing else: qemu runs as that, since its guest is a stranger
	Kernel     string // file that is booted, and everybody may read; empty: the disk's boot loader is
	Initrd     string // for the kernel; empty: none
	Command    string // the kernel's command line, beside what this package needs there
	Disk       string // file in the format qcow2; empty: none
	Seed       string // file that the machine finds as another disk, and cannot change; empty: none
	Processors int
	Megabytes  int
	MAC        net.HardwareAddr
	MTU        int // of its network card, where that is less than an Ethernet's usual 1500; else 0

	Type string   // of machine, as Machine.Type has it; empty: the newest that this host's qemu has
	From *os.File // where all of a machine comes from that stands still until Continue; nil: it boots

	Accelerator Accelerator
	Began       func(pid int) // called before the process is qemu; nil: nobody
}

// Descriptors that a machine inherits.
const (
	monitorFD  = 3
	tapFD      = 4
	operatorFD = 5
	fromFD     = 6
)

// consoleSize is how much of what a machine said is kept: more than a kernel says that panics.
const consoleSize = 64 << 10

// arguments are those of qemu. Files are named by arguments of their own, which qemu takes as they are.
func (o *Options) arguments() []string {
	processor := "host"
	if o.Accelerator == Emulated {
		processor = "max"
	}
	args := []string{
		"-name", o.Name, "-nodefaults", "-no-user-config", "-display", "none",
		"-accel", string(o.Accelerator), "-cpu", processor,
		"-smp", strconv.Itoa(o.Processors), "-m", strconv.Itoa(o.Megabytes),
		"-device", "virtio-rng-pci",
		"-chardev", fmt.Sprintf("ringbuf,id=console,size=%d", consoleSize), "-serial", "chardev:console",
		"-chardev", fmt.Sprintf("socket,id=monitor,fd=%d,server=on,wait=off", monitorFD), "-mon", "chardev=monitor,mode=control",
		"-chardev", fmt.Sprintf("socket,id=operator,fd=%d,server=on,wait=off", operatorFD), "-mon", "chardev=operator,mode=control",
		// It stays when it has switched itself off, for its last words. A restart is one by the host.
		"-action", "reboot=shutdown,shutdown=pause",
		"-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
	}
	kind := cmp.Or(o.Type, "q35")
	if o.From != nil {
		args = append(args, "-S", "-incoming", "defer")
	}
	if o.Kernel != "" {
		args = append(args, "-machine", kind, "-kernel", o.Kernel, "-append", o.CommandLine())
	} else {
		args = append(args, "-machine", kind+",graphics=off") // boot loaders speak to the console
	}
	if o.Initrd != "" {
		args = append(args, "-initrd", o.Initrd)
	}
	if o.Disk != "" {
		args = append(args, drive("disk", "qcow2", o.Disk, false)...)
	}
	if o.Seed != "" {
		args = append(args, drive("seed", "raw", o.Seed, true)...)
	}
	if o.MAC != nil {
		card := map[string]any{"driver": "virtio-net-pci", "netdev": "net", "romfile": "", "mac": o.MAC.String()}
		if o.MTU != 0 {
			card["host_mtu"] = o.MTU
		}
		args = append(args, "-netdev", fmt.Sprintf("tap,id=net,fd=%d", tapFD), "-device", inJSON(card))
	}
	return args
}

// CommandLine is the whole one of the machine's kernel.
func (o *Options) CommandLine() string {
	clock := ""
	if o.Accelerator == Emulated {
		clock = EmulatedClock()
	}
	return "console=ttyS0 panic=-1 net.ifnames=0 " + clock + " " + o.Command
}

// drive gives a machine its next one. Space that the machine frees is the host's again.
func drive(name, format, path string, fixed bool) []string {
	file := map[string]any{"driver": "file", "filename": path, "read-only": fixed, "discard": "unmap"}
	return []string{
		"-blockdev", inJSON(map[string]any{"node-name": name, "driver": format, "file": file, "read-only": fixed, "discard": "unmap"}),
		"-device", inJSON(map[string]any{"driver": "virtio-blk-pci", "drive": name}),
	}
}

func inJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic("write an argument of qemu: " + err.Error()) // strings and numbers only
	}
	return string(text)
}

// Address tells a machine on its kernel's command line who it is, in the form of the kernel's documentation
// (admin-guide/nfs/nfsroot), which initramfs-tools, dracut and systemd-network-generator understand. That has room for
// two name servers.
func Address(name string, at netip.Prefix, gateway netip.Addr, nameservers ...netip.Addr) string {
	by := ""
	if gateway.IsValid() {
		by = gateway.String()
	}
	text := fmt.Sprintf("ip=%s::%s:%s:%s:eth0:off", at.Addr(), by, net.IP(net.CIDRMask(at.Bits(), at.Addr().BitLen())), name)
	for _, server := range nameservers[:min(len(nameservers), 2)] {
		text += ":" + server.String()
	}
	return text
}
