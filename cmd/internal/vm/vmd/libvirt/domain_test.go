package libvirt

import (
	"net"
	"strings"
	"testing"

	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
)

// TestDomainXMLEscapesValues checks that values with XML metacharacters survive a round trip.
func TestDomainXMLEscapesValues(t *testing.T) {
	const special = `/images/</kernel><init>&amp;"',file=x` + "\n ü"
	o := &qemu.Options{
		Name: "mpi1", User: 7, Kernel: special, Initrd: "initramfs", Disk: special, Seed: "seed", Command: special, CPUs: 2, Megabytes: 512,
		MAC: net.HardwareAddr{2, 0x76, 10, 78, 0, 1}, MTU: 1450, Accelerator: qemu.Emulated, DirectIO: true,
	}
	text, err := domainXML("/dir/mpi1.8", uuidOf("/dir/mpi1.8"), o, "vm8")
	must.Do(t, err)
	var d xml.Domain
	must.Do(t, d.Unmarshal(text))
	if d.OS.Kernel != special || !strings.HasSuffix(d.OS.Cmdline, special) || d.OS.Init != "" || d.OS.Initrd != "/dir/mpi1.8/initramfs" {
		t.Errorf("unexpected boot settings: %+v", d.OS)
	}
	if s := d.Devices.Disks; len(s) != 2 || s[0].Source.File.File != special || s[1].Source.File.File != "/dir/mpi1.8/seed" || s[1].ReadOnly == nil {
		t.Errorf("unexpected disks: %+v", s)
	}
	if driver := d.Devices.Disks[0].Driver; driver.ErrorPolicy != "stop" || driver.Cache != "none" {
		t.Errorf("unexpected driver of the VM's disk: %+v", driver)
	}
	i := d.Devices.Interfaces
	if len(i) != 1 || *i[0].Target != (xml.DomainInterfaceTarget{Dev: "vm8", Managed: "no"}) ||
		i[0].MAC.Address != "02:76:0a:4e:00:01" || i[0].MTU.Size != 1450 {
		t.Errorf("unexpected network interfaces: %+v", i)
	}
	if l := d.SecLabel; len(l) != 1 || l[0].Label != "+7:+7" {
		t.Errorf("unexpected security label: %+v", l)
	}
}

// TestUUIDIsStableAndUnique checks that a directory always yields the same UUID, and another directory a different one.
func TestUUIDIsStableAndUnique(t *testing.T) {
	one, other := uuidOf("/dir/mpi1.8"), uuidOf("/dir/mpi1.9")
	if one == other || one != uuidOf("/dir/mpi1.8") {
		t.Errorf("%x and %x", one, other)
	}
	if one[6]>>4 != 8 || one[8]>>6 != 2 {
		t.Errorf("%x is not a version 8 UUID", one)
	}
}
