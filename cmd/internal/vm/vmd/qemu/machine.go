// Package qemu runs VMs as qemu-system-x86_64 processes and controls them through QMP, the QEMU Machine Protocol. Start
// reading at machine.go.
//
// A VM outlives the process that started it. Adopt finds it again through its directory, which contains the monitor
// socket and a record of the QEMU process. If the guest powers off or panics, QEMU stays alive until Kill, so that the
// last console output can be read.
//
// User-supplied values reach QEMU only as separate arguments or as JSON strings, so they cannot inject options.
package qemu

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/internal/vm/hypervisor"
)

// DirMax is the maximum length in bytes of the path of a VM's directory. It follows from the limit on Unix socket
// paths.
const DirMax = 107 - len("/"+monitorFile)

// OperatorFile is a second QMP socket in the VM's directory. Root can use it to pause the VM or to take a snapshot.
const OperatorFile = "qmp"

// These files are in the VM's directory.
const (
	monitorFile = "monitor"
	consoleFile = "console" // consoleFile holds the console output that has been collected so far.
	logFile     = "said"    // logFile holds QEMU's own standard output and standard error.
)

// These timeouts allow QEMU on a busy host enough time to answer a command and to exit.
const (
	commandTimeout = 30 * time.Second
	exitTimeout    = 10 * time.Second
)

// adoptTimeout is how long Adopt waits for QEMU's first answer. It is short, because no VM is managed in the meantime.
const adoptTimeout = 3 * time.Second

// Machine is a VM whose QEMU process this process has started or adopted.
type Machine struct {
	dir           string
	process       process
	monitor       *monitor
	ended         chan struct{}
	markEnded     func()      // markEnded closes ended, and may be called more than once.
	internalError atomic.Bool // internalError is set if QEMU has stopped the VM because of an internal error.
	Pauses

	consoleLock chan struct{} // consoleLock is a semaphore that guards consoleConn and consoleFile.
	consoleConn *consoleConn  // consoleConn is nil if the console has no viewers.
}

// Start starts a VM. Its directory must exist, be searchable by all users, and belong to no other VM. If the VM has a
// network interface, QEMU inherits tap.
func Start(ctx context.Context, dir string, o Options, tap *os.File) (*Machine, error) {
	m, err := startWithCPUFeatures(ctx, dir, o, tap)
	if err != nil {
		return nil, fmt.Errorf("start VM %s: %w", o.Name, err)
	}
	return m, nil
}

// Chown makes o.User the owner of the initrd, the disk and the seed, if they are in the VM's directory.
func (o *Options) Chown(dir string) error {
	for _, file := range []string{o.Initrd, o.Disk, o.Seed} {
		if file != "" && !filepath.IsAbs(file) {
			if err := os.Chown(filepath.Join(dir, file), int(o.User), int(o.User)); err != nil {
				return err
			}
		}
	}
	return nil
}

// gateScript waits for a line of input and then executes QEMU. start sends that line only after it has recorded the
// process. If start crashes earlier, the shell exits, so there is never a QEMU process that Adopt cannot find.
const gateScript = `read -r go && exec "$@" </dev/null`

func start(ctx context.Context, dir string, o Options, tap *os.File) (*Machine, error) {
	if err := o.Chown(dir); err != nil {
		return nil, err
	}
	socket, err := listen(filepath.Join(dir, monitorFile))
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	operator, err := listen(filepath.Join(dir, OperatorFile))
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	if err := os.Remove(filepath.Join(dir, consoleFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	output, err := os.Create(filepath.Join(dir, logFile))
	if err != nil {
		return nil, err
	}
	defer output.Close()

	program, err := hypervisor.Program()
	if err != nil {
		return nil, err
	}
	c := exec.Command("/bin/sh", append([]string{"-c", gateScript, "sh", program}, o.arguments()...)...)
	c.Dir, c.Stdout, c.Stderr = dir, output, output
	// These become monitorFD, tapFD, operatorFD and fromFD.
	c.ExtraFiles = []*os.File{socket, tap, operator, o.From}
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: o.User, Gid: o.User, Groups: o.Accelerator.Groups()}}
	stdin, err := c.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := c.Start(); err != nil {
		return nil, err
	}
	// If the listener stayed open here, connecting would succeed and then hang after an early exit of QEMU.
	socket.Close()
	if o.OnSpawn != nil {
		o.OnSpawn(c.Process.Pid)
	}
	p, err := identify(c.Process.Pid)
	if err == nil {
		err = p.save(dir)
	}
	if err == nil {
		_, err = stdin.Write([]byte("\n"))
	}
	if err != nil {
		return nil, errors.Join(err, c.Process.Kill(), c.Wait())
	}
	go func() { _ = c.Wait() }() // Reap the process. The monitor connection detects its exit.
	m, err := attach(ctx, dir, p)
	if err != nil {
		if qemuLog, _ := os.ReadFile(output.Name()); len(bytes.TrimSpace(qemuLog)) > 0 {
			err = errors.New(string(bytes.TrimSpace(qemuLog)))
		}
		return nil, errors.Join(err, p.kill(exitTimeout))
	}
	return m, nil
}

// listen creates a monitor socket before QEMU starts, so that clients need not wait for the socket to appear.
func listen(path string) (*os.File, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	l.SetUnlinkOnClose(false)
	return l.File()
}

// ErrNotRunning is returned by Adopt if the directory has no running VM.
var ErrNotRunning = errors.New("the VM is not running")

// Adopt takes over a VM that an earlier process started.
func Adopt(ctx context.Context, dir string) (*Machine, error) {
	p, err := loadProcess(dir)
	if err != nil {
		return nil, fmt.Errorf("adopt the VM in %s: %w", dir, err)
	}
	if running, err := p.isRunning(); err != nil {
		return nil, fmt.Errorf("adopt the VM in %s: %w", dir, err)
	} else if !running {
		return nil, ErrNotRunning
	}
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	m, err := attach(ctx, dir, p)
	if errors.Is(err, errDisconnected) || errors.Is(err, syscall.ECONNREFUSED) { // QEMU is exiting.
		if err = p.kill(exitTimeout); err == nil || errors.Is(err, ErrExiting) {
			return nil, ErrNotRunning
		}
	}
	if m != nil {
		go func() { _ = m.setActions(context.Background(), "shutdown", "pause") }() // This undoes Unsupervise.
	}
	// QEMU hangs, for example on unreachable storage, and may recover.
	if errors.Is(err, context.DeadlineExceeded) && m != nil {
		return m, nil
	}
	if err != nil {
		return nil, fmt.Errorf("adopt the VM in %s: %w", dir, err)
	}
	return m, nil
}

// attach connects to the monitor of a running QEMU process. If QEMU does not answer in time, attach returns both a
// Machine and an error. The pending commands then complete when QEMU recovers.
func attach(ctx context.Context, dir string, p process) (*Machine, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("QEMU is not responding: %w", context.DeadlineExceeded))
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", filepath.Join(dir, monitorFile))
	if err != nil {
		return nil, err
	}
	m := &Machine{dir: dir, process: p, ended: make(chan struct{}), consoleLock: make(chan struct{}, 1)}
	m.markEnded = sync.OnceFunc(func() { close(m.ended) })
	if m.monitor, err = newMonitor(ctx, conn, m.handleEvent); m.monitor == nil {
		return nil, err
	}
	go func() {
		<-m.monitor.closed
		m.markEnded()
	}()
	if err != nil {
		go m.refresh(context.WithoutCancel(ctx))
		return m, err
	}
	m.refresh(ctx)
	return m, nil
}

func (m *Machine) handleEvent(name string) {
	switch name {
	case "SHUTDOWN":
		m.markEnded()
	case "STOP":
		select {
		case <-m.ended: // This STOP follows a shutdown and is not a pause.
		default:
			m.SetPaused(true)
			// QEMU also sends STOP after an internal error. The query needs its own goroutine, because this one reads
			// the response.
			go m.refresh(context.Background())
		}
	case "RESUME":
		m.SetPaused(false)
	}
}

// refresh marks the VM as ended if QEMU is alive but the guest cannot continue.
func (m *Machine) refresh(ctx context.Context) {
	if alive, err := m.isAlive(ctx); err == nil && !alive {
		m.markEnded()
	}
}

// These are QMP run states of a stopped VM.
const (
	// statusIOError means that a disk write failed. QEMU retries it when the VM resumes.
	statusIOError       = "io-error"
	StatusInternalError = "internal-error" // StatusInternalError means that the VM cannot continue and must be restarted.
)

// status is the result of the query-status command.
type status struct {
	State   string `json:"status"`
	Running bool   `json:"running"`
}

// isAlive reports whether the guest is running or can be resumed.
func (m *Machine) isAlive(ctx context.Context) (bool, error) {
	var now status
	err := m.monitor.do(ctx, "query-status", nil, &now)
	if now.State == StatusInternalError { // The answer to an earlier query may be handled later, and must not undo this.
		m.internalError.Store(true)
	}
	alive := now.State != "shutdown" && now.State != "guest-panicked" && now.State != StatusInternalError
	m.setInitial(err == nil && alive && !now.Running)
	return alive, err
}

// DiskFull reports whether the VM is paused because of an I/O error, which usually means that the file system is full.
func (m *Machine) DiskFull(ctx context.Context) bool {
	var now status
	return m.monitor.do(ctx, "query-status", nil, &now) == nil && now.State == statusIOError
}

// Resume resumes a paused VM.
func (m *Machine) Resume(ctx context.Context) error { return m.monitor.do(ctx, "cont", nil, nil) }

// PressPowerButton sends the guest the ACPI event that asks it to shut down.
func (m *Machine) PressPowerButton(ctx context.Context) error {
	return m.monitor.do(ctx, "system_powerdown", nil, nil)
}

// Unsupervise lets the guest reboot by itself, and makes QEMU exit if the guest powers off, until the next Adopt.
// Otherwise QEMU would keep a halted guest, which looks like a running one from the outside.
func (m *Machine) Unsupervise(ctx context.Context) error {
	return m.setActions(ctx, "reset", "poweroff")
}

func (m *Machine) setActions(ctx context.Context, reboot, shutdown string) error {
	return m.monitor.do(ctx, "set-action", map[string]any{"reboot": reboot, "shutdown": shutdown}, nil)
}

// Ended returns a channel that is closed when the guest powers off, reboots or panics, or when QEMU exits.
func (m *Machine) Ended() <-chan struct{} { return m.ended }

// ConsoleOutput returns the VM's most recent console output. If the console cannot be read and QEMU has printed a
// message of its own, it returns that message instead.
func (m *Machine) ConsoleOutput(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	output, err := m.readOutput(ctx)
	if qemuLog, _ := os.ReadFile(filepath.Join(m.dir, logFile)); err != nil && len(qemuLog) > 0 {
		output = qemuLog
	}
	if m.internalError.Load() {
		// The first line has the reason. A dump of the CPU registers follows.
		qemuLog, _ := os.ReadFile(filepath.Join(m.dir, logFile))
		reason, _, _ := bytes.Cut(qemuLog, []byte("\n"))
		output = fmt.Appendf(output, "\nQEMU stopped the VM after an internal error: %s", cmp.Or(string(reason), StatusInternalError))
	}
	return strings.ToValidUTF8(string(output), "?")
}

// Kill powers the VM off and waits for QEMU to exit.
func (m *Machine) Kill() error { return m.process.kill(exitTimeout) }

// Pauses tracks whether a VM is paused, regardless of what paused it. The libvirt driver uses it too.
type Pauses struct {
	mu     sync.Mutex
	paused bool
	// sawEvent is set once SetPaused has been called. Events take precedence over query results, which may be older.
	sawEvent bool
	follow   func(paused bool)
}

// SetPaused records that the VM was paused or resumed.
func (p *Pauses) SetPaused(paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sawEvent = true
	if p.paused != paused {
		p.paused = paused
		if p.follow != nil {
			p.follow(paused)
		}
	}
}

// setInitial records the result of a status query, unless an event has already been seen.
func (p *Pauses) setInitial(paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.sawEvent && p.paused != paused {
		p.paused = paused
		if p.follow != nil { // QEMU hung when it was adopted, and has answered only now.
			p.follow(paused)
		}
	}
}

// FollowPauses calls f immediately with whether the VM is paused, and again after every change.
func (p *Pauses) FollowPauses(f func(paused bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.follow = f
	f(p.paused)
}
