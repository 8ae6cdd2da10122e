package libvirt

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/tests/must"
)

// startLookalike starts an idle process of the given user, with the given program name and the arguments of m's QEMU.
func startLookalike(t *testing.T, m *Machine, program string, user uint32) (pid int) {
	dir := t.TempDir()
	must.Do(t, os.Chmod(filepath.Dir(dir), 0o711))
	must.Do(t, os.Symlink("/bin/sh", filepath.Join(dir, program)))
	c := exec.Command(filepath.Join(dir, program), "-c", "echo; read line", "-name", "guest="+m.domain.Name, "-uuid", formatUUID(m.domain.UUID))
	c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	_, err := c.StdinPipe()
	must.Do(t, err)
	ready, err := c.StdoutPipe()
	must.Do(t, err)
	must.Do(t, c.Start())
	t.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
	_, err = ready.Read(make([]byte, 1))
	must.Do(t, err)
	return c.Process.Pid
}

func TestOnlyProcessesOfTheVMsUserCount(t *testing.T) {
	must.NeedRoot(t, "to start processes as other users")
	const vmUser, otherUser = 0x7fff0008, 0x7fff0009
	runs := func(pid int) bool { line, _ := os.ReadFile(vmhost.ProcDir(pid) + "/cmdline"); return len(line) > 0 }
	m := new(Host).newMachine(t.TempDir(), "lookalike1", vmUser)
	foreign := startLookalike(t, m, "qemu-system-x86_64", otherUser)
	if !m.hasLeftNoTrace("absent0") {
		t.Error("another user's process passes for the VM")
	}
	own := startLookalike(t, m, "kvm", vmUser)
	if m.hasLeftNoTrace("absent0") {
		t.Error("the VM's process is not found")
	}
	if must.Do(t, m.killProcesses()); runs(own) || !runs(foreign) {
		t.Errorf("the VM's process runs: %v; the other user's process runs: %v", runs(own), runs(foreign))
	}
}
