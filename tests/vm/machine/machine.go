package machine

import (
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

// Options say what a machine is like.
type Options struct {
	Number    int // 1 to MaxNumber, unlike any other's of the network
	Kernel    *Kernel
	Initramfs string // file
	Disk      string // file, if it boots from one; what the machine writes stays there
	Processors,
	Megabytes int // 0: 1 and 512
	Log string // file to which its console goes; "": none

	// VirtualTime makes the guest's clock count instructions, and skip the time in which the guest is idle. A busy host
	// then slows the guest down without the guest noticing. Such a guest cannot keep time with other machines.
	VirtualTime bool
}

// Machine is one that was started.
type Machine struct {
	Name    string // n1, n2, …
	process *os.Process
	over    chan struct{} // closed when it has ended
	err     error         // then: how
	client  *remote.Client
}

// Start starts a machine, and does not wait until it is up.
func (n *Network) Start(o Options) (*Machine, error) {
	if o.Number < 1 || o.Number > MaxNumber {
		return nil, fmt.Errorf("machine %d: must be 1 to %d", o.Number, MaxNumber)
	}
	tap, err := n.plug(o.Number)
	if err != nil {
		return nil, err
	}
	defer tap.Close()
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("make connection to machine %d: %w", o.Number, err)
	}
	ours, theirs := os.NewFile(uintptr(ends[0]), "machine"), os.NewFile(uintptr(ends[1]), "host")
	defer theirs.Close()

	c := exec.Command("qemu-system-x86_64", o.arguments()...)
	c.ExtraFiles = []*os.File{tap, theirs} // 3 and 4
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	m := &Machine{Name: name(o.Number), over: make(chan struct{})}
	started := make(chan error)
	go m.supervise(c, started)
	if err := <-started; err != nil {
		ours.Close()
		return nil, fmt.Errorf("start machine %s: %w", m.Name, err)
	}
	m.client = remote.NewClient(ours)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.machines = append(n.machines, m)
	return m, nil
}

// supervise starts a machine and waits for its end, on one thread: the machine is killed when that ends.
func (m *Machine) supervise(c *exec.Cmd, started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var said strings.Builder
	c.Stderr = &said
	err := c.Start()
	m.process = c.Process
	started <- err
	if err != nil {
		return
	}
	_ = c.Wait() // what it returns is in the state
	m.err = fmt.Errorf("machine has ended: %s %s", c.ProcessState, strings.TrimSpace(said.String()))
	close(m.over)
}

// arguments are those of qemu.
func (o *Options) arguments() []string {
	processors, megabytes, log := max(o.Processors, 1), o.Megabytes, "null,id=console"
	if megabytes == 0 {
		megabytes = 512
	}
	if o.Log != "" {
		log = "file,id=console,path=" + o.Log
	}
	// Mitigations cost an emulated processor much, and protect nobody here.
	at := netip.PrefixFrom(netip.MustParseAddr(address(o.Number)), 24)
	clock := testbridge.QEMUEmulatedClock()
	if o.VirtualTime {
		clock = "no_timer_check tsc=reliable tsc_early_khz=1000000" // The counter then counts nanoseconds.
	}
	boot := "console=ttyS0 quiet panic=-1 mitigations=off net.ifnames=0 " + clock + " " +
		testbridge.QEMUAddress(name(o.Number), at, netip.Addr{})
	args := []string{
		"-machine", "q35", "-accel", "tcg", "-cpu", "max", "-nodefaults", "-display", "none", "-no-reboot",
		"-smp", fmt.Sprint(processors), "-m", fmt.Sprint(megabytes),
		"-kernel", o.Kernel.Image(), "-initrd", o.Initramfs,
		"-netdev", "tap,id=net,fd=3", "-device", "virtio-net-pci,netdev=net,romfile=,mac=" + mac(o.Number).String(),
		"-chardev", "socket,id=command,fd=4", "-device", "virtio-serial-pci",
		"-device", "virtserialport,chardev=command,name=" + Port,
		"-chardev", log, "-serial", "chardev:console",
	}
	if o.VirtualTime {
		args = append(args, "-icount", "shift=2,sleep=off") // An instruction takes 4 ns.
	}
	if o.Disk != "" {
		boot += fmt.Sprintf(" %s=/dev/vda", DiskKey)
		args = append(args, "-drive", "if=virtio,format=raw,cache=unsafe,file="+o.Disk)
	}
	return append(args, "-append", boot)
}

// Run runs a command in the machine and gives what it wrote, errors as well. It waits until the machine is up. A
// command that ends with another status than 0 is a remote.Failure. When the context ends first, so does the wait,
// not the command.
func (m *Machine) Run(ctx context.Context, args ...string) (string, error) {
	return m.Order(ctx, remote.Order{Args: args})
}

// Order is Run for a command that reads something.
func (m *Machine) Order(ctx context.Context, o remote.Order) (string, error) {
	out, err := m.client.Run(ctx, o)
	if errors.Is(err, remote.ErrGone) {
		select {
		case <-m.over: // which tells more
			err = fmt.Errorf("%w: %w", err, m.err)
		case <-time.After(time.Second): // only the guest has ended
		}
	}
	if err != nil {
		return out, fmt.Errorf("%s: %w", m.Name, err)
	}
	return out, nil
}

// Over is closed when the machine has ended: by Kill, because it switched itself off or restarted, or because
// its kernel panicked.
func (m *Machine) Over() <-chan struct{} { return m.over }

// Kill takes the power away from the machine, and waits for its end.
func (m *Machine) Kill() {
	_ = m.process.Kill() // fails only if it has ended
	<-m.over
	_ = m.client.Close()
}
