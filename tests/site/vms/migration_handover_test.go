package vms

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/view/publish"
)

// holdAtHandover starts a migration, and returns its number when both hosts have the paused guest. The destination's
// rollcalld is stopped, so that it cannot ask for the VM until release is called.
func (l *migrationLab) holdAtHandover() (number uint64, release func()) {
	l.Helper()
	l.limitMigration(crawlRate)
	number, destination := l.beginMove(), l.to
	l.awaitRound(1)
	l.must(l.lab.Signal(syscall.SIGSTOP, destination))
	l.limitMigration(fullRate)
	l.poll("the destination has the guest", func() string {
		if record, _ := os.ReadFile(l.vmFile(destination, "migration")); !strings.Contains(string(record), `"received"`) {
			return "its record is " + string(record)
		}
		return ""
	})
	return number, func() { l.must(l.lab.Signal(syscall.SIGCONT, destination)) }
}

// lockDisk takes the locks of a QEMU process that uses the VM's disk and shares it with no other.
func (l *migrationLab) lockDisk() (unlock func() error) {
	l.Helper()
	disks, err := filepath.Glob(filepath.Join(filepath.Dir(l.images), "disks", "*", "db1.1.qcow2"))
	if err != nil || len(disks) != 1 {
		l.Fatalf("find the disk: %v, %v", disks, err)
	}
	f, err := os.Open(disks[0])
	l.must(err)
	l.must(unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 100, Len: 200}))
	return f.Close
}

// TestHandoverKeepsGuest makes the destination fail in four ways while both hosts have the paused guest.
func TestHandoverKeepsGuest(t *testing.T) {
	l := startMigrationLab(t)

	t.Log("the destination's rollcall-vmd restarts")
	number, release := l.holdAtHandover()
	l.must(l.lab.StopVMD(l.to))
	l.must(l.lab.StartVMD(l.to))
	release()
	l.awaitOutcome(number) // The source asks to keep the VM while the destination asks for it, and either may win.
	l.expectSameGuest()

	t.Log("the destination's QEMU is killed")
	number, release = l.holdAtHandover()
	var process struct{ PID int }
	text, err := os.ReadFile(l.vmFile(l.to, "process"))
	l.must(err)
	l.must(json.Unmarshal(text, &process))
	l.must(syscall.Kill(process.PID, syscall.SIGKILL))
	release()
	l.expectOutcome(number, publish.MigrationStayed, publish.MigrationDestinationFailed)
	l.expectSameGuest()

	t.Log("the destination gets the VM, but cannot open its disk")
	number, release = l.holdAtHandover()
	unlock := l.lockDisk()
	release()
	l.await("the destination has given the VM back", func(m *publish.VirtualMachine) bool { return m.Host == l.from && m.Ordered == number+1 })
	l.must(unlock())
	l.expectOutcome(number, publish.MigrationStayed, publish.MigrationDestinationFailed)
	l.expectSameGuest()

	t.Log("the destination crashes")
	number, _ = l.holdAtHandover()
	l.must(l.lab.Kill(l.to))
	l.expectOutcome(number, publish.MigrationStayed, "")
	l.expectSameGuest()
}
