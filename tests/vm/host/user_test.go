package host

import (
	"errors"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// asNobody calls f on a thread of the user nobody. The thread ends afterwards.
func asNobody(f func() error) error {
	const nobody = 65534
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, nobody, nobody, nobody); errno != 0 {
			done <- errno
			return
		}
		done <- f()
	}()
	return <-done
}

var errNoPages = errors.New("the daemon sent no descriptors")

// extendLease takes the descriptors that readers get, and stores a lease of 1,000 hours from a socket filter.
func extendLease(socket string) error {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: publish.ViewSocket(socket)})
	if err != nil {
		return err
	}
	defer c.Close()
	control := make([]byte, unix.CmsgSpace(8))
	_, size, _, _, err := c.ReadMsgUnix(make([]byte, 24), control)
	messages, _ := unix.ParseSocketControlMessage(control[:size])
	if len(messages) == 0 {
		return errors.Join(errNoPages, err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return err
	}
	filter, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SocketFilter, License: "BSD", Instructions: asm.Instructions{
		asm.LoadMapPtr(asm.R1, fds[1]),
		asm.StoreImm(asm.RFP, -4, 0, asm.Word),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, -4),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "out"),
		asm.LoadImm(asm.R1, int64(1000*time.Hour), asm.DWord),
		asm.StoreMem(asm.R0, int16(unsafe.Offsetof(rules.Register{}.LeaseUntil)), asm.R1, asm.DWord),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("out"),
		asm.Return(),
	}})
	if err != nil {
		return err
	}
	defer filter.Close()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := unix.SetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_ATTACH_BPF, filter.FD()); err != nil {
		return err
	}
	_, err = unix.Write(pair[1], []byte{0})
	return err
}

// An ordinary user gets the register only while the kernel refuses that user's programs.
func TestUserCannotWriteWithBPF(t *testing.T) {
	r := start(t, 1, "tc", "")
	socket := r.Nodes()[0].Socket()
	setUnprivilegedBPFDisabled := func(value string) {
		must.Do(t, os.WriteFile("/proc/sys/kernel/unprivileged_bpf_disabled", []byte(value), 0))
	}
	defer setUnprivilegedBPFDisabled("2")
	write := func() error { return extendLease(socket) }
	open := func() error { _, err := publish.Open(socket); return err }

	setUnprivilegedBPFDisabled("2")
	if err := asNobody(write); !errors.Is(err, unix.EPERM) {
		t.Errorf("with unprivileged BPF disabled, the write gives: %v", err)
	}
	must.Do(t, asNobody(open))

	setUnprivilegedBPFDisabled("0")
	if err := asNobody(write); !errors.Is(err, errNoPages) {
		t.Errorf("with unprivileged BPF enabled, the write gives: %v", err)
	}
	if err := asNobody(open); err == nil || !strings.Contains(err.Error(), "kernel.unprivileged_bpf_disabled") {
		t.Errorf("with unprivileged BPF enabled, Open gives: %v", err)
	}
	must.Do(t, r.Restart(r.Names()...))
	r.settled()
	r.awaitWarning("kernel.unprivileged_bpf_disabled")
	reader, err := publish.Open(socket)
	must.Do(t, err)
	defer reader.Close()
	if lease := reader.Lease(); lease > time.Minute {
		t.Errorf("root sees a lease of %v", lease)
	}

	if must.Do(t, write()); reader.Lease() < time.Hour {
		t.Error("the program does not work even for root, so this test proves nothing")
	}
}
