// Package qemu runs virtual machines as processes of qemu-system-x86_64, by its monitor protocol QMP.
//
// A machine outlives the process that started it: Adopt finds it again by its folder, where its monitor's socket is and
// a note of which process it is. One that switched itself off, or whose kernel panicked, stays as it is until Kill, so
// that what its console said last can be read.
//
// What users wrote reaches qemu as whole arguments or as JSON, where no character has a meaning.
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

	"rollcall/cmd/internal/hypervisor"
)

// FolderMax is how many bytes the path of a machine's folder may have: a unix socket's path is short.
const FolderMax = 107 - len("/"+monitorFile)

// OperatorFile in a machine's folder is a monitor that root may use, to pause the machine or for a snapshot.
const OperatorFile = "qmp"

// Files of a machine's folder.
const (
	monitorFile = "monitor"
	consoleFile = "console" // what the machine said, as far as it was asked for
	saidFile    = "said"    // by qemu itself
)

// What qemu may take on a busy host, until it answers and until it has ended.
const (
	answerTime = 30 * time.Second
	endTime    = 10 * time.Second
)

// Machine is one whose process was there when this one began to look after it.
type Machine struct {
	folder  string
	process process
	monitor *monitor
	ended   chan struct{}
	end     func()      // closes it
	broken  atomic.Bool // qemu cannot run it any further
	Pauses

	hearing chan struct{} // has room for who hears the console
	line    *line         // nil: nobody looks at it
}

// Start starts a machine, whose folder must be there and have no other; everybody may pass through it. It inherits the
// tap device, if it has a network card.
func Start(ctx context.Context, folder string, o Options, tap *os.File) (*Machine, error) {
	m, err := start(ctx, folder, o, tap)
	if err != nil {
		return nil, fmt.Errorf("start machine %s: %w", o.Name, err)
	}
	return m, nil
}

// Own gives the machine's user those files that are in its folder.
func (o *Options) Own(folder string) error {
	for _, file := range []string{o.Initrd, o.Disk, o.Seed} {
		if file != "" && !filepath.IsAbs(file) {
			if err := os.Chown(filepath.Join(folder, file), int(o.User), int(o.User)); err != nil {
				return err
			}
		}
	}
	return nil
}

// gate is a shell that becomes qemu when it is told to: by then it is noted who it is. If this process is killed before
// that, the shell ends, and nothing is left that nobody would find.
const gate = `read -r go && exec "$@" </dev/null`

func start(ctx context.Context, folder string, o Options, tap *os.File) (*Machine, error) {
	if err := o.Own(folder); err != nil {
		return nil, err
	}
	socket, err := listen(filepath.Join(folder, monitorFile))
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	operator, err := listen(filepath.Join(folder, OperatorFile))
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	if err := os.Remove(filepath.Join(folder, consoleFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	said, err := os.Create(filepath.Join(folder, saidFile))
	if err != nil {
		return nil, err
	}
	defer said.Close()

	program, err := hypervisor.Program()
	if err != nil {
		return nil, err
	}
	c := exec.Command("/bin/sh", append([]string{"-c", gate, "sh", program}, o.arguments()...)...)
	c.Dir, c.Stdout, c.Stderr = folder, said, said
	c.ExtraFiles = []*os.File{socket, tap, operator, o.From} // monitorFD, tapFD, operatorFD, fromFD
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: o.User, Gid: o.User, Groups: o.Accelerator.Groups()}}
	opening, err := c.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := c.Start(); err != nil {
		return nil, err
	}
	socket.Close() // with it open here, nobody would notice that qemu has ended before it answers
	if o.Began != nil {
		o.Began(c.Process.Pid)
	}
	p, err := identify(c.Process.Pid)
	if err == nil {
		err = p.note(folder)
	}
	if err == nil {
		_, err = opening.Write([]byte("\n"))
	}
	if err != nil {
		return nil, errors.Join(err, c.Process.Kill(), c.Wait())
	}
	go func() { _ = c.Wait() }() // its end is seen by the monitor
	m, err := attach(ctx, folder, p)
	if err != nil {
		if words, _ := os.ReadFile(said.Name()); len(bytes.TrimSpace(words)) > 0 {
			err = errors.New(string(bytes.TrimSpace(words)))
		}
		return nil, errors.Join(err, p.kill(endTime))
	}
	return m, nil
}

// listen makes the monitor's socket before qemu is there, so that nobody has to wait for it.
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

// ErrNone is what Adopt answers for a folder whose machine's process is no more.
var ErrNone = errors.New("no machine runs there")

// Adopt looks after a machine that an earlier process started.
func Adopt(ctx context.Context, folder string) (*Machine, error) {
	p, err := noted(folder)
	if err != nil {
		return nil, fmt.Errorf("adopt the machine in %s: %w", folder, err)
	}
	fd, err := p.open()
	if err != nil {
		return nil, ErrNone
	}
	syscall.Close(fd)
	m, err := attach(ctx, folder, p)
	if errors.Is(err, errGone) || errors.Is(err, syscall.ECONNREFUSED) { // it is about to end
		if err = p.kill(endTime); err == nil {
			return nil, ErrNone
		}
	}
	if errors.Is(err, context.DeadlineExceeded) && m != nil { // it hangs, as on a disk that is away, and may go on
		return m, nil
	}
	if err != nil {
		return nil, fmt.Errorf("adopt the machine in %s: %w", folder, err)
	}
	return m, nil
}

// attach connects to the monitor of a process that is there. If that does not answer in time, there is a machine and an
// error: what it was asked waits for it.
func attach(ctx context.Context, folder string, p process) (*Machine, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, answerTime, fmt.Errorf("qemu does not answer: %w", context.DeadlineExceeded))
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", filepath.Join(folder, monitorFile))
	if err != nil {
		return nil, err
	}
	m := &Machine{folder: folder, process: p, ended: make(chan struct{}), hearing: make(chan struct{}, 1)}
	m.end = sync.OnceFunc(func() { close(m.ended) })
	if m.monitor, err = attend(ctx, conn, m.event); m.monitor == nil {
		return nil, err
	}
	go func() {
		<-m.monitor.over
		m.end()
	}()
	if err != nil {
		go m.look(context.WithoutCancel(ctx))
		return m, err
	}
	m.look(ctx)
	return m, nil
}

func (m *Machine) event(name string) {
	switch name {
	case "SHUTDOWN":
		m.end()
	case "STOP":
		select {
		case <-m.ended: // it stops for good then
		default:
			m.Hear(true)
			go m.look(context.Background()) // qemu stops what it cannot run, too; this one reads the answer
		}
	case "RESUME":
		m.Hear(false)
	}
}

// look notices that the machine does not go on, although its process is there.
func (m *Machine) look(ctx context.Context) {
	if runs, err := m.runs(ctx); err == nil && !runs {
		m.end()
	}
}

// What qemu says of machines that stand still, in its words.
const (
	wordFull   = "io-error"       // something could not be written to a disk; it is tried again when the machine goes on
	WordBroken = "internal-error" // it can only be started anew
)

// status is how a machine fares.
type status struct {
	Word    string `json:"status"`
	Running bool   `json:"running"`
}

// runs asks whether it goes on, or at least could.
func (m *Machine) runs(ctx context.Context) (bool, error) {
	var now status
	err := m.monitor.do(ctx, "query-status", nil, &now)
	m.broken.Store(now.Word == WordBroken)
	runs := now.Word != "shutdown" && now.Word != "guest-panicked" && now.Word != WordBroken
	m.learn(err == nil && runs && !now.Running)
	return runs, err
}

// Full reports whether the machine stands still because there was no room to write to its disk.
func (m *Machine) Full(ctx context.Context) bool {
	var now status
	return m.monitor.do(ctx, "query-status", nil, &now) == nil && now.Word == wordFull
}

// Continue has a machine go on that stands still.
func (m *Machine) Continue(ctx context.Context) error { return m.monitor.do(ctx, "cont", nil, nil) }

// Ended is closed when the machine has switched itself off, restarted or panicked, or when its process is gone.
func (m *Machine) Ended() <-chan struct{} { return m.ended }

// Said gives what the machine's console said last, or qemu itself if that is gone and has a reason.
func (m *Machine) Said(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	said, err := m.heard(ctx)
	if own, _ := os.ReadFile(filepath.Join(m.folder, saidFile)); err != nil && len(own) > 0 {
		said = own
	}
	if m.broken.Load() {
		own, _ := os.ReadFile(filepath.Join(m.folder, saidFile)) // its first line says why, and then come all registers
		reason, _, _ := bytes.Cut(own, []byte("\n"))
		said = fmt.Appendf(said, "\nqemu cannot run it any further: %s", cmp.Or(string(reason), WordBroken))
	}
	return strings.ToValidUTF8(string(said), "?")
}

// Kill takes the power away from the machine, and waits for its end.
func (m *Machine) Kill() error { return m.process.kill(endTime) }

// Pauses are those of a machine, whoever gives the order: by a monitor of their own, or for a snapshot.
type Pauses struct {
	mu     sync.Mutex
	paused bool
	heard  bool // of one, or that one ended: that is newer than what was asked before
	follow func(paused bool)
}

// Hear takes that the machine was paused, or goes on.
func (p *Pauses) Hear(paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard = true
	if p.paused != paused {
		p.paused = paused
		if p.follow != nil {
			p.follow(paused)
		}
	}
}

// learn takes an answer to whether the machine is paused, unless something was heard meanwhile.
func (p *Pauses) learn(paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.heard {
		p.paused = paused
	}
}

// FollowPauses calls f with whether the machine is paused, at once and each time that this changes.
func (p *Pauses) FollowPauses(f func(paused bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.follow = f
	f(p.paused)
}
