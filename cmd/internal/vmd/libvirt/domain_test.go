package libvirt

import (
	"net"
	"strings"
	"testing"

	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/tests/must"
)

// TestDescribe has names that mean something in XML come out as they are.
func TestDescribe(t *testing.T) {
	const strange = `/images/</kernel><init>&amp;"',file=x` + "\n ü"
	o := &qemu.Options{
		Name: "mpi1", User: 7, Kernel: strange, Initrd: "initramfs", Disk: strange, Seed: "seed", Command: strange, Processors: 2, Megabytes: 512,
		MAC: net.HardwareAddr{2, 0x76, 10, 78, 0, 1}, MTU: 1450, Accelerator: qemu.Emulated,
	}
	text, err := describe("/dir/mpi1.8", idOf("/dir/mpi1.8"), o, "vm8")
	must.Do(t, err)
	var d xml.Domain
	must.Do(t, d.Unmarshal(text))
	if d.OS.Kernel != strange || !strings.HasSuffix(d.OS.Cmdline, strange) || d.OS.Init != "" || d.OS.Initrd != "/dir/mpi1.8/initramfs" {
		t.Errorf("it boots %+v", d.OS)
	}
	if s := d.Devices.Disks; len(s) != 2 || s[0].Source.File.File != strange || s[1].Source.File.File != "/dir/mpi1.8/seed" || s[1].ReadOnly == nil {
		t.Errorf("its disks: %+v", s)
	}
	if i := d.Devices.Interfaces; len(i) != 1 || *i[0].Target != (xml.DomainInterfaceTarget{Dev: "vm8", Managed: "no"}) || i[0].MAC.Address != "02:76:0a:4e:00:01" || i[0].MTU.Size != 1450 {
		t.Errorf("its network card: %+v", i)
	}
	if l := d.SecLabel; len(l) != 1 || l[0].Label != "+7:+7" {
		t.Errorf("its user: %+v", l)
	}
}

// TestID: a machine is the same one after a restart, and no other one is.
func TestID(t *testing.T) {
	one, other := idOf("/dir/mpi1.8"), idOf("/dir/mpi1.9")
	if one == other || one != idOf("/dir/mpi1.8") {
		t.Errorf("%x and %x", one, other)
	}
	if one[6]>>4 != 8 || one[8]>>6 != 2 {
		t.Errorf("%x is no UUID of version 8", one)
	}
}
