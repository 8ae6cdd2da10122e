package vms

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// bootImage returns an image with the given boot sector.
func bootImage(code string) []byte {
	image := make([]byte, 1<<20)
	copy(image, code)
	copy(image[510:], "\x55\xaa")
	return image
}

// secondStage is a boot sector that runs the code in sector 1024. A guest's writes to its first sectors copy only those
// into its disk, so that code always comes from the image.
const secondStage = "\x31\xc0\x8e\xd8\xbe\x10\x7c\xb4\x42\xcd\x13" + // xor ax,ax; mov ds,ax; mov si,packet; mov ah,0x42; int 0x13
	"\xea\x00\x90\x00\x00" + // jmp 0000:9000
	"\x10\x00\x01\x00\x00\x90\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00" // packet: one sector from LBA 1024 to 0000:9000

// publishImage overwrites the image "os" in place with one that runs code. Only root can read it if private is set.
func (h *host) publishImage(code string, private bool) {
	image, path := bootImage(code), filepath.Join(h.images, "os") // The code may refer to its text in the boot sector.
	copy(image, secondStage)
	copy(image[1024*512:], code)
	h.must(os.WriteFile(path, image, 0o644))
	if private {
		h.must(os.Chmod(path, 0o600))
	}
}

func (h *host) stopAndStart(name string) {
	h.Helper()
	h.rollcall("vc", "stop", name)
	h.awaitCluster("it is off", name, isReleased)
	h.rollcall("vc", "start", name)
}

// TestReplacedImageHarmsNoDisk overwrites and removes the image of a running VM with a local disk, and of a retained disk.
func TestReplacedImageHarmsNoDisk(t *testing.T) {
	t.Run("qemu", func(t *testing.T) { testReplacedImage(t, func(h *host) { h.startVMD() }) })
	t.Run("libvirt", func(t *testing.T) { testReplacedImage(t, func(h *host) { h.startLibvirt().startVMD() }) })
}

func testReplacedImage(t *testing.T, startVMD func(*host)) {
	h := startLabWithoutImages(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}})
	startVMD(h)
	h.publishImage(bootCounter, true)
	h.rollcall("vc", "create", "db", "--image", "os", "--memory", "32M")
	h.awaitOutput("db", "boot 1")
	h.publishImage(acpiGuest, true)
	h.rollcall("vc", "create", "web", "--image", "os", "--memory", "32M")
	h.awaitOutput("web", "up!")
	h.stopAndStart("db")
	if d := h.awaitOutput("db", "boot 2").NewestDisk; d == nil || d.Image != filepath.Join(h.images, "os") {
		t.Errorf("the status does not name the image: %+v", d)
	}

	path := filepath.Join(t.TempDir(), "db.toml")
	h.must(os.WriteFile(path, []byte("name = \"db\"\ncount = 0\n"), 0o644))
	h.rollcall("vc", "apply", path)
	old := h.awaitRetained(h.name)[0]
	h.must(os.Remove(filepath.Join(h.images, "os")))
	h.rollcall("vc", "disks", "restore", old.Name, "--to", "web1")
	h.awaitOutput("web", "boot 3")

	h.rollcall("vc", "disks", "delete", h.awaitRetained(h.name)[0].Name)
	h.poll("only the image of the remaining disk is kept", func() string {
		if kept, _ := filepath.Glob(h.dir + "/vmd/kept-images/*"); len(kept) != 1 {
			return "the store contains " + strings.Join(kept, " ")
		}
		return ""
	})
}

// TestDiskThatCannotBeConvertedGetsItsKeptImage uses an operator's disk, whose header has no room for another name.
func TestDiskThatCannotBeConvertedGetsItsKeptImage(t *testing.T) {
	t.Run("qemu", func(t *testing.T) { testUnconvertedDisk(t, func(h *host) { h.startVMD() }) })
	t.Run("libvirt", func(t *testing.T) { testUnconvertedDisk(t, func(h *host) { h.startLibvirt().startVMD() }) })
}

func testUnconvertedDisk(t *testing.T, startVMD func(*host)) {
	h := startLabWithoutImages(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}})
	startVMD(h)
	h.publishImage(bootCounter, false)
	h.rollcall("vc", "create", "db", "--image", "os", "--memory", "32M")
	h.awaitOutput("db", "boot 1")
	h.awaitCluster("its disk is recorded", "db", func(c *publish.VirtualCluster) bool { return c.Machines[0].NewestDisk != nil })
	h.rollcall("vc", "stop", "db")
	h.awaitCluster("it is off", "db", isReleased)
	h.mustRun("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=2k", "-F", "raw", "-b", h.images+"/os", h.dir+"/vmd/db1.1/disk.qcow2")
	h.rollcall("vc", "start", "db")
	h.poll("the disk is accepted", func() string {
		if out, err := h.run(labtest.Command("rollcall"), "vc", "disks", "accept", "db1"); err != nil {
			return out
		}
		return ""
	})
	h.awaitOutput("db", "boot 1")
	h.publishImage(acpiGuest, false)
	h.stopAndStart("db")
	h.awaitOutput("db", "boot 2")
}

// startSharedImageLab starts a lab with two hosts and shared storage, in which db1 has booted once. prepare may change
// the hosts before their rollcall-vmd starts.
func startSharedImageLab(t *testing.T, prepare func(*cluster.Node)) *migrationLab {
	l := &migrationLab{host: startLabWithoutImages(t, cluster.Options{Nodes: 3, VMHosts: []string{"n02", "n03"}, Disks: true})}
	for _, n := range l.lab.Nodes()[1:] {
		prepare(n)
	}
	l.startVMD("n02", "n03")
	l.publishImage(bootCounter, false)
	l.rollcall("vc", "create", "db", "--image", "os", "--memory", "32M")
	l.locate(new(l.awaitOutput("db", "boot 1")))
	return l
}

// migrate moves db1 to the other host.
func (l *migrationLab) migrate() {
	l.Helper()
	l.expectOutcome(l.beginMove(), publish.MigrationMoved, "")
	l.locate(l.vm())
}

func TestOtherHostsFindTheKeptImage(t *testing.T) {
	l := startSharedImageLab(t, func(*cluster.Node) {})
	l.publishImage(acpiGuest, false)
	l.migrate()
	l.must(l.lab.Kill(l.from))
	if m := l.awaitOutput("db", "boot 2"); m.Host != l.to {
		t.Errorf("the VM has not failed over: %+v", m)
	}
}

// TestUpgradeKeepsTheImagesOfRunningGuests replaces the image of a guest that the previous release has started. The
// guest then migrates and restarts, and finally runs under the previous release again.
func TestUpgradeKeepsTheImagesOfRunningGuests(t *testing.T) {
	must.Suite(t, "vms-debian13")
	l := startSharedImageLab(t, func(n *cluster.Node) { n.SetBinary(*previous + "/rollcalld") })
	install := func(daemon string) {
		for _, n := range l.lab.Nodes()[1:] {
			n.SetBinary(daemon) // This also selects rollcall-vmd.
			l.must(l.lab.StopVMD(n.Name))
			l.must(l.lab.StartVMD(n.Name))
		}
	}
	install(labtest.Command("rollcalld"))
	l.poll("the image is kept", func() string {
		if kept, _ := filepath.Glob(filepath.Dir(l.images) + "/disks/*/kept-images/*.[0-9a-f]*/0"); kept == nil {
			return "it is not"
		}
		return ""
	})
	l.awaitSharedStorage([]string{"n02", "n03"})
	l.must(os.Remove(filepath.Join(l.images, "os")))
	l.publishImage(acpiGuest, false)
	l.migrate()
	if nodes := l.qmp(`"execute":"query-named-block-nodes"`); !strings.Contains(nodes, "/kept-images/") {
		t.Errorf("the destination has not opened the kept image: %s", nodes)
	}
	l.stopAndStart("db")
	l.awaitOutput("db", "boot 2")
	install(*previous + "/rollcalld")
	l.stopAndStart("db")
	l.awaitOutput("db", "boot 3")
}
