package libvirt

import (
	"fmt"
	"path/filepath"
	"uuid"

	rpc "github.com/digitalocean/go-libvirt"
	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

// domainXML returns the libvirt domain definition of a VM. User-supplied values are escaped.
func domainXML(dir string, id rpc.UUID, o *qemu.Options, device string) (string, error) {
	kind, cpuMode := "kvm", "host-passthrough"
	if o.Accelerator == qemu.Emulated {
		kind, cpuMode = "qemu", "maximum"
	}
	group := o.User
	if groups := o.Accelerator.Groups(); len(groups) > 0 {
		group = groups[0] // For a user ID without a passwd entry, libvirt sets only one group.
	}
	d := xml.Domain{
		Type: kind, Name: o.Name, UUID: formatUUID(id),
		Description: "Managed by Rollcall, which restarts this VM if it exits. To stop it, run: rollcall vc stop " + o.Name,
		Memory:      &xml.DomainMemory{Value: uint(o.Megabytes), Unit: "MiB"},
		VCPU:        &xml.DomainVCPU{Value: uint(o.CPUs)},
		CPU:         &xml.DomainCPU{Mode: cpuMode},
		Features:    &xml.DomainFeatureList{ACPI: &xml.DomainFeature{}, APIC: &xml.DomainFeatureAPIC{}},
		OS:          &xml.DomainOS{Type: &xml.DomainOSType{Type: "hvm", Arch: "x86_64", Machine: "q35"}},
		OnPoweroff:  "destroy", OnReboot: "destroy", OnCrash: "destroy", // Only rollcall-vmd may restart the VM.
		Devices: &xml.DomainDeviceList{
			Controllers: []xml.DomainController{{Type: "usb", Model: "none"}},
			MemBalloon:  &xml.DomainMemBalloon{Model: "none"},
			RNGs: []xml.DomainRNG{{
				Model: "virtio", Backend: &xml.DomainRNGBackend{Random: &xml.DomainRNGBackendRandom{Device: "/dev/urandom"}},
			}},
			Serials: []xml.DomainSerial{{
				// The pty serves virsh console as well as Machine.Console.
				Source: &xml.DomainChardevSource{Pty: &xml.DomainChardevSourcePty{}},
				Log:    &xml.DomainChardevLog{File: filepath.Join(dir, consoleFile), Append: "off"},
			}},
		},
		// The guest is untrusted, so QEMU runs as a dedicated user. That user already owns the files that it needs.
		SecLabel: []xml.DomainSecLabel{{Type: "static", Model: "dac", Relabel: "no", Label: fmt.Sprintf("+%d:+%d", o.User, group)}},
	}
	if o.Kernel != "" {
		d.OS.Kernel, d.OS.Initrd, d.OS.Cmdline = absPath(dir, o.Kernel), absPath(dir, o.Initrd), o.CommandLine()
	} else {
		// Send the output of the firmware and the boot loader to the serial console.
		d.OS.BIOS = &xml.DomainBIOS{UseSerial: "yes"}
	}
	if o.Disk != "" {
		own := disk("vda", "qcow2", absPath(dir, o.Disk), false)
		own.Driver.ErrorPolicy, own.Driver.RErrorPolicy = "stop", "report" // Any failed write pauses the VM.
		if o.DirectIO {
			own.Driver.Cache = "none"
		}
		if o.Image != "" {
			own.BackingStore = &xml.DomainDiskBackingStore{
				Format: &xml.DomainDiskFormat{Type: string(o.ImageFormat)},
				Source: &xml.DomainDiskSource{File: &xml.DomainDiskSourceFile{File: o.Image}},
			}
		}
		d.Devices.Disks = append(d.Devices.Disks, own)
	}
	if o.Seed != "" {
		d.Devices.Disks = append(d.Devices.Disks, disk("vdb", "raw", absPath(dir, o.Seed), true))
	}
	if device != "" {
		d.Devices.Interfaces = []xml.DomainInterface{{
			Source: &xml.DomainInterfaceSource{Ethernet: &xml.DomainInterfaceSourceEthernet{}},
			Target: &xml.DomainInterfaceTarget{Dev: device, Managed: "no"},
			MAC:    &xml.DomainInterfaceMAC{Address: o.MAC.String()},
			Model:  &xml.DomainInterfaceModel{Type: "virtio"},
			ROM:    &xml.DomainROM{Enabled: "no"},
			// The guest's virtio_net driver refuses XDP programs if these offloads are enabled.
			Driver: &xml.DomainInterfaceDriver{Guest: &xml.DomainInterfaceDriverGuest{CSum: "off", TSO4: "off", TSO6: "off", ECN: "off", UFO: "off"}},
		}}
		if o.MTU != 0 {
			d.Devices.Interfaces[0].MTU = &xml.DomainInterfaceMTU{Size: uint(o.MTU)}
		}
	}
	text, err := d.Marshal()
	if err != nil {
		return "", fmt.Errorf("build the libvirt domain XML of VM %s: %w", o.Name, err)
	}
	return text, nil
}

func formatUUID(id rpc.UUID) string { return uuid.UUID(id).String() }

// absPath resolves path relative to the VM's directory. Empty and absolute paths are returned unchanged.
func absPath(dir, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func disk(name, format, path string, readOnly bool) xml.DomainDisk {
	d := xml.DomainDisk{
		Device: "disk", Driver: &xml.DomainDiskDriver{Name: "qemu", Type: format, Discard: "unmap"},
		Source: &xml.DomainDiskSource{File: &xml.DomainDiskSourceFile{File: path}},
		Target: &xml.DomainDiskTarget{Dev: name, Bus: "virtio"},
	}
	if readOnly {
		d.ReadOnly = &xml.DomainDiskReadOnly{}
	}
	return d
}
