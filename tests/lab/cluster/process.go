package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/netlab"
)

// process identifies a process. A PID is not enough, because the kernel reuses PIDs.
type process struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // Start is the start time in clock ticks since boot.
}

// errNotRunning means that a process has exited.
var errNotRunning = errors.New("not running")

// identify returns the identity of the running process with the given PID. A process counts as running until its last
// thread exits, because its sockets stay open until then, even if the main thread is already a zombie.
func identify(pid int) (process, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, fmt.Errorf("process %d: %w", pid, errNotRunning)
	}
	// The command name in parentheses can contain any character. After it, field 1 is the state, field 18 the number of
	// threads and field 20 the start time. See proc_pid_stat(5).
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 {
		return process{}, fmt.Errorf("process %d: the stat file has only %d fields", pid, len(fields))
	}
	threads, err := strconv.Atoi(string(fields[17]))
	if err != nil {
		return process{}, fmt.Errorf("process %d: read number of threads: %w", pid, err)
	}
	if gone := fields[0][0] == 'Z' || fields[0][0] == 'X'; gone && threads <= 1 {
		return process{}, fmt.Errorf("process %d: %w", pid, errNotRunning)
	}
	start, err := strconv.ParseUint(string(fields[19]), 10, 64)
	if err != nil {
		return process{}, fmt.Errorf("process %d: read start time: %w", pid, err)
	}
	return process{PID: pid, Start: start}, nil
}

// handle is a pidfd, which always refers to the same process.
type handle int

// open returns a handle for the process, or errNotRunning.
func (p process) open() (handle, error) {
	if p.PID <= 0 {
		return -1, errNotRunning
	}
	fd, err := unix.PidfdOpen(p.PID, 0)
	if err != nil {
		return -1, fmt.Errorf("process %d: %w", p.PID, errNotRunning)
	}
	now, err := identify(p.PID)
	if err != nil || now != p {
		unix.Close(fd)
		return -1, fmt.Errorf("process %d: %w", p.PID, errNotRunning)
	}
	return handle(fd), nil
}

func (h handle) signal(s syscall.Signal) error {
	if err := unix.PidfdSendSignal(int(h), s, nil, 0); err != nil && err != unix.ESRCH {
		return fmt.Errorf("send signal %v: %w", s, err)
	}
	return nil
}

// wait waits until the process has exited.
func (h handle) wait(within time.Duration) error {
	end := time.Now().Add(within)
	for {
		left := time.Until(end)
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(h), Events: unix.POLLIN}}, int(max(left.Milliseconds(), 0)))
		switch {
		case n > 0:
			return nil
		case err != nil && err != unix.EINTR:
			return fmt.Errorf("wait for process: %w", err)
		case left <= 0:
			return fmt.Errorf("the process did not exit within %v", within)
		}
	}
}

func (h handle) close() { unix.Close(int(h)) }

func (n *Node) pidFile() string { return filepath.Join(n.Dir, "pid") }

// process returns the identity of the node's current or most recent daemon.
func (n *Node) process() (process, error) {
	p, err := readPIDFile(n.pidFile())
	if err != nil {
		return p, fmt.Errorf("daemon of %s: %w", n.Name, err)
	}
	return p, nil
}

// readPIDFile returns the process identity that a file contains.
func readPIDFile(file string) (p process, err error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return p, errNotRunning
	}
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	if err != nil {
		return p, fmt.Errorf("read pid file: %w", err)
	}
	return p, nil
}

// openDaemon returns a handle for the node's running daemon.
func (n *Node) openDaemon() (handle, error) {
	p, err := n.process()
	if err != nil {
		return -1, err
	}
	h, err := p.open()
	if err != nil {
		return -1, fmt.Errorf("daemon of %s: %w", n.Name, errNotRunning)
	}
	return h, nil
}

// PID returns the process ID of the node's daemon, or 0 if it is not running.
func (n *Node) PID() int {
	h, err := n.openDaemon()
	if err != nil {
		return 0
	}
	defer h.close()
	p, err := n.process()
	if err != nil {
		return 0
	}
	return p.PID
}

// bootID returns the path of the file that the node's processes see as the kernel's boot_id.
func (n *Node) bootID() string { return filepath.Join(n.Dir, "boot_id") }

// newBoot gives the node a new boot ID. It replaces the file, so processes of the previous boot keep the old ID.
func (n *Node) newBoot() error {
	if err := os.Remove(n.bootID()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove boot ID: %w", err)
	}
	// The ID has the kernel's format, because libraries such as UCX parse it.
	var b [16]byte
	rand.Read(b[:])
	id := fmt.Appendf(nil, "%x-%x-%x-%x-%x\n", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
	if err := os.WriteFile(n.bootID(), id, 0o444); err != nil {
		return fmt.Errorf("write boot ID: %w", err)
	}
	return nil
}

// ensureBootID gives the node a boot ID if it has none yet.
func (n *Node) ensureBootID() error {
	if exists(n.bootID()) {
		return nil
	}
	return n.newBoot()
}

// spawn starts the node's daemon in its namespace.
func (c *Cluster) spawn(n *Node) error {
	if pid := n.PID(); pid != 0 {
		return fmt.Errorf("the daemon is already running as process %d", pid)
	}
	if err := os.RemoveAll(n.offFile()); err != nil {
		return fmt.Errorf("mark the node as powered on: %w", err)
	}
	c.noteChange()
	n.starts.Add(1)
	d, err := c.launch(n, n.binary, n.Log())
	if err != nil {
		return err
	}
	p, err := identify(d.Process.Pid)
	if err == nil && c.options.Priority > 0 {
		err = testbridge.RoundRobin(c.options.Priority).ApplyToPID(p.PID)
	}
	if err == nil {
		err = writeJSON(n.pidFile(), p)
	}
	if err != nil {
		d.Process.Kill()
		testbridge.Reap(d)
		return n.startupError()
	}
	go testbridge.Reap(d) // Avoid leaving a zombie.
	return nil
}

// launch starts a program in the node's namespace and passes it the node's configuration file.
func (c *Cluster) launch(n *Node, program, log string) (*exec.Cmd, error) {
	logFile, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	defer logFile.Close()
	d := exec.Command(program, "--config", n.Config())
	d.Dir, d.Env = "/", append(os.Environ(), n.EnvMarker())
	if c.options.Programs != "" {
		d.Env = append(d.Env, "PATH="+c.options.Programs+":"+os.Getenv("PATH"))
	}
	d.Stdout, d.Stderr = logFile, logFile
	d.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if c.options.DieWithParent {
		d.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	if err := n.ensureBootID(); err != nil {
		return nil, err
	}
	if err := c.network.StartBooted(n.Name, netlab.Boot{ID: n.bootID(), Hosts: hostsFile(n.Lab)}, d); err != nil {
		return nil, fmt.Errorf("start %s: %w", program, err)
	}
	return d, nil
}

// waitForAPI waits until the node's daemon answers a status request. It fails if the daemon exits first.
func (n *Node) waitForAPI(ctx context.Context) error {
	h, err := n.openDaemon()
	if err != nil {
		return n.startupError()
	}
	defer h.close()
	const pollInterval = 20 * time.Millisecond // Poll, because there is no event to wait for.
	for client := n.Client(); ; {
		_, err := client.Status(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("the daemon does not answer at %s: %w; last log line: %s", n.Socket(), context.Cause(ctx), n.LogTail(1))
		case h.wait(pollInterval) == nil:
			return n.startupError()
		}
	}
}

// startupError returns the error for a daemon that exited during startup.
func (n *Node) startupError() error {
	return fmt.Errorf("the daemon exited during startup; last log line: %s", n.LogTail(1))
}

// LogTail returns the last lines of the daemon's log.
func (n *Node) LogTail(lines int) string {
	b, err := os.ReadFile(n.Log())
	if err != nil {
		return err.Error()
	}
	all := bytes.Split(bytes.TrimRight(b, "\n"), []byte("\n"))
	return string(bytes.Join(all[max(0, len(all)-lines):], []byte("\n")))
}

// Daemon returns the state of the node's daemon:
//
//   - "running"
//   - "stopped": it has received SIGSTOP.
//   - "ended": it has exited, but its BPF programs may still reply.
//   - "off": only the node's files remain.
func (n *Node) Daemon() string {
	pid := n.PID()
	if pid == 0 {
		for _, left := range []string{n.PinDir(), n.Registers()} {
			if _, err := os.Stat(left); err == nil {
				return "ended"
			}
		}
		return "off"
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return "ended"
	}
	if state := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])[0]; state[0] == 'T' {
		return "stopped"
	}
	return "running"
}
