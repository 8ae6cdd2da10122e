package libvirt

import (
	"fmt"
	"path/filepath"

	rpc "github.com/digitalocean/go-libvirt"
	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vmd/qemu"
)

// describe gives the XML of a machine's domain. What users wrote is text in it, whatever it has.
func describe(folder string, id rpc.UUID, o *qemu.Options, device string) (string, error) {
	kind, processor := "kvm", "host-passthrough"
	if o.Accelerator == qemu.Emulated {
		kind, processor = "qemu", "maximum"
	}
	group := o.User
	if further := o.Accelerator.Groups(); len(further) > 0 {
		group = further[0] // libvirt gives a user without a name no more than one
	}
	d := xml.Domain{
		Type: kind, Name: o.Name, UUID: fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]),
		Description: "A machine of Rollcall, which starts it again when it ends. To stop it: rollcall vc stop " + o.Name,
		Memory:      &xml.DomainMemory{Value: uint(o.Megabytes), Unit: "MiB"},
		VCPU:        &xml.DomainVCPU{Value: uint(o.Processors)},
		CPU:         &xml.DomainCPU{Mode: processor},
		Features:    &xml.DomainFeatureList{ACPI: &xml.DomainFeature{}, APIC: &xml.DomainFeatureAPIC{}},
		OS:          &xml.DomainOS{Type: &xml.DomainOSType{Type: "hvm", Arch: "x86_64", Machine: "q35"}},
		OnPoweroff:  "destroy", OnReboot: "destroy", OnCrash: "destroy", // started again by us alone
		Devices: &xml.DomainDeviceList{
			Controllers: []xml.DomainController{{Type: "usb", Model: "none"}},
			MemBalloon:  &xml.DomainMemBalloon{Model: "none"},
			RNGs:        []xml.DomainRNG{{Model: "virtio", Backend: &xml.DomainRNGBackend{Random: &xml.DomainRNGBackendRandom{Device: "/dev/urandom"}}}},
			Serials: []xml.DomainSerial{{
				Source: &xml.DomainChardevSource{Pty: &xml.DomainChardevSourcePty{}}, // for virsh console
				Log:    &xml.DomainChardevLog{File: filepath.Join(folder, consoleFile), Append: "off"},
			}},
		},
		// The guest is a stranger, with a user that has nothing else. What it needs of files is that user's already.
		SecLabel: []xml.DomainSecLabel{{Type: "static", Model: "dac", Relabel: "no", Label: fmt.Sprintf("+%d:+%d", o.User, group)}},
	}
	if o.Kernel != "" {
		d.OS.Kernel, d.OS.Initrd, d.OS.Cmdline = within(folder, o.Kernel), within(folder, o.Initrd), o.CommandLine()
	} else {
		d.OS.BIOS = &xml.DomainBIOS{UseSerial: "yes"} // boot loaders speak to the console
	}
	if o.Disk != "" {
		d.Devices.Disks = append(d.Devices.Disks, disk("vda", "qcow2", within(folder, o.Disk), false))
	}
	if o.Seed != "" {
		d.Devices.Disks = append(d.Devices.Disks, disk("vdb", "raw", within(folder, o.Seed), true))
	}
	if device != "" {
		d.Devices.Interfaces = []xml.DomainInterface{{
			Source: &xml.DomainInterfaceSource{Ethernet: &xml.DomainInterfaceSourceEthernet{}},
			Target: &xml.DomainInterfaceTarget{Dev: device, Managed: "no"},
			MAC:    &xml.DomainInterfaceMAC{Address: o.MAC.String()},
			Model:  &xml.DomainInterfaceModel{Type: "virtio"},
			ROM:    &xml.DomainROM{Enabled: "no"},
			// A guest's driver refuses XDP beside these.
			Driver: &xml.DomainInterfaceDriver{Guest: &xml.DomainInterfaceDriverGuest{CSum: "off", TSO4: "off", TSO6: "off", ECN: "off", UFO: "off"}},
		}}
		if o.MTU != 0 {
			d.Devices.Interfaces[0].MTU = &xml.DomainInterfaceMTU{Size: uint(o.MTU)}
		}
	}
	text, err := d.Marshal()
	if err != nil {
		return "", fmt.Errorf("describe machine %s to libvirt: %w", o.Name, err)
	}
	return text, nil
}

// within gives the whole path of a file that may be named by its place in a folder.
func within(folder, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(folder, path)
}

func disk(name, format, path string, fixed bool) xml.DomainDisk {
	d := xml.DomainDisk{
		Device: "disk", Driver: &xml.DomainDiskDriver{Name: "qemu", Type: format, Discard: "unmap"},
		Source: &xml.DomainDiskSource{File: &xml.DomainDiskSourceFile{File: path}},
		Target: &xml.DomainDiskTarget{Dev: name, Bus: "virtio"},
	}
	if fixed {
		d.ReadOnly = &xml.DomainDiskReadOnly{}
	}
	return d
}
