package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/tests/vm/remote"
)

// Options describes a VM.
type Options struct {
	Number    int // Number is 1 to MaxNumber, and must be unique in the network.
	Kernel    *Kernel
	Initramfs string // Initramfs is the path of the initramfs.
	Disk      string // Disk is the path of a disk to boot from, or empty. The VM's writes persist in it.
	Processors,
	Megabytes int // The defaults are 1 CPU and 512 MiB.
	Log string // Log is the path of a file for the console output, or empty.

	Name string // Name is the host name, or empty for n1, n2 and so on.
	// Cards lists the network cards as for QEMU's -device. All connect to the network. The default is one virtio card.
	Cards      []string
	CPU        string // CPU is QEMU's model of the CPU, or empty for the default.
	Parameters string // Parameters holds further words for the kernel's command line.

	// OwnSession starts QEMU in a new session. Linux can divide CPU time by session, so busy VMs then delay this one less.
	OwnSession bool

	// VirtualTime makes the guest's clock count instructions, and skip the time in which the guest is idle. A busy host
	// then slows the guest down without the guest noticing. Such a guest cannot keep time with other machines.
	VirtualTime bool
}

// Machine is a VM that has been started.
type Machine struct {
	Name    string // Name is the host name.
	process *os.Process
	exited  chan struct{} // exited is closed when QEMU has exited.
	err     error         // err describes the exit, and may be read after exited is closed.
	client  *remote.Client
}

// Start starts a VM. It does not wait until the VM is up.
func (n *Network) Start(o Options) (*Machine, error) {
	if o.Number < 1 || o.Number > MaxNumber {
		return nil, fmt.Errorf("VM number %d: must be 1 to %d", o.Number, MaxNumber)
	}
	o.Name = cmp.Or(o.Name, name(o.Number))
	if len(o.Cards) == 0 {
		o.Cards = []string{"virtio-net-pci"}
	}
	var taps []*os.File
	for card := range o.Cards {
		tap, err := n.plug(o.Number, card)
		if err != nil {
			return nil, err
		}
		defer tap.Close()
		taps = append(taps, tap)
	}
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("create the command socket of VM %d: %w", o.Number, err)
	}
	ours, theirs := os.NewFile(uintptr(ends[0]), "machine"), os.NewFile(uintptr(ends[1]), "host")
	defer theirs.Close()

	c := exec.Command(o.Kernel.board().emulator, o.arguments()...)
	c.ExtraFiles = append([]*os.File{theirs}, taps...) // These become the file descriptors from 3 on.
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: o.OwnSession}
	m := &Machine{Name: o.Name, exited: make(chan struct{})}
	started := make(chan error)
	go m.supervise(c, started)
	if err := <-started; err != nil {
		ours.Close()
		return nil, fmt.Errorf("start VM %s: %w", m.Name, err)
	}
	m.client = remote.NewClient(ours)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.machines = append(n.machines, m)
	return m, nil
}

// supervise starts QEMU and waits for it to exit. It stays on one thread, because Pdeathsig kills QEMU when the thread
// that started it exits.
func (m *Machine) supervise(c *exec.Cmd, started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var stderr strings.Builder
	c.Stderr = &stderr
	err := c.Start()
	m.process = c.Process
	started <- err
	if err != nil {
		return
	}
	_ = c.Wait() // ProcessState has the outcome.
	m.err = fmt.Errorf("the VM has exited: %s %s", c.ProcessState, strings.TrimSpace(stderr.String()))
	close(m.exited)
}

// board describes the computer that QEMU emulates.
type board struct{ emulator, machine, cpu, console string }

func (k *Kernel) board() board {
	if k.isARM64 { // The CPU "max" has pointer authentication, which is slow under emulation.
		return board{"qemu-system-aarch64", "virt", "neoverse-n1", "ttyAMA0"}
	}
	return board{"qemu-system-x86_64", "q35", "max", "ttyS0"}
}

// arguments returns QEMU's command line.
func (o *Options) arguments() []string {
	processors, megabytes, log := max(o.Processors, 1), o.Megabytes, "null,id=console"
	if megabytes == 0 {
		megabytes = 512
	}
	if o.Log != "" {
		log = "file,id=console,path=" + o.Log
	}
	// The kernel parameters disable CPU mitigations, which are expensive under emulation and protect nothing in a test.
	// They also end the VM after an oops, which could otherwise hang the guest until the test times out.
	at := netip.PrefixFrom(netip.MustParseAddr(address(o.Number)), 24)
	clock := testbridge.QEMUEmulatedClock()
	if o.VirtualTime {
		clock = "no_timer_check tsc=reliable tsc_early_khz=1000000" // The counter then counts nanoseconds.
	}
	b := o.Kernel.board()
	boot := "console=" + b.console + " quiet oops=panic panic=-1 mitigations=off net.ifnames=0 " + clock + " " +
		testbridge.QEMUAddress(o.Name, at, netip.Addr{})
	args := []string{
		"-machine", b.machine, "-accel", "tcg", "-cpu", cmp.Or(o.CPU, b.cpu), "-nodefaults", "-display", "none", "-no-reboot",
		"-smp", fmt.Sprint(processors), "-m", fmt.Sprint(megabytes),
		"-kernel", o.Kernel.Image(), "-initrd", o.Initramfs,
		"-chardev", "socket,id=command,fd=3", "-device", "virtio-serial-pci",
		"-device", "virtserialport,chardev=command,name=" + Port,
		"-chardev", log, "-serial", "chardev:console",
	}
	for card, model := range o.Cards {
		args = append(args, "-netdev", fmt.Sprintf("tap,id=net%d,fd=%d", card, 4+card),
			"-device", fmt.Sprintf("%s,netdev=net%d,romfile=,mac=%s", model, card, mac(o.Number, card)))
	}
	if o.VirtualTime {
		args = append(args, "-icount", "shift=2,sleep=off") // An instruction takes 4 ns.
	}
	if o.Disk != "" {
		boot += fmt.Sprintf(" %s=/dev/vda", DiskKey)
		args = append(args, "-drive", "if=virtio,format=raw,cache=unsafe,file="+o.Disk)
	}
	return append(args, "-append", boot+" "+o.Parameters)
}

// Run waits until the VM is up, runs a command in it, and returns the command's output. If the exit status is not 0,
// the output includes standard error and the error is a remote.Failure. Canceling ctx ends the wait, but not the
// command.
func (m *Machine) Run(ctx context.Context, args ...string) (string, error) {
	return m.RunCommand(ctx, remote.Command{Args: args})
}

// RunCommand is like Run, but can also supply standard input.
func (m *Machine) RunCommand(ctx context.Context, o remote.Command) (string, error) {
	out, err := m.client.Run(ctx, o)
	if errors.Is(err, remote.ErrDisconnected) {
		select {
		case <-m.exited: // QEMU's exit status is more informative.
			err = fmt.Errorf("%w: %w", err, m.err)
		case <-time.After(time.Second): // QEMU is still running, so only the command server has exited.
		}
	}
	if err != nil {
		return out, fmt.Errorf("%s: %w", m.Name, err)
	}
	return out, nil
}

// Exited returns a channel that is closed when the VM is killed, powers off, reboots or panics.
func (m *Machine) Exited() <-chan struct{} { return m.exited }

// Kill powers the VM off and waits for QEMU to exit.
func (m *Machine) Kill() {
	_ = m.process.Kill() // This fails only if QEMU has already exited.
	<-m.exited
	_ = m.client.Close()
}
