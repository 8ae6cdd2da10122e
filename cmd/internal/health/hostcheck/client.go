package hostcheck

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/quiet"
)

// serviceVariable names the socket on which systemd starts a worker for each connection. Such a worker is outside the
// daemon's sandbox, which would falsify the site's checks, and outside its control group, which systemd must empty
// before it can restart the daemon. Without the variable, workers are children of the daemon.
const serviceVariable = "ROLLCALL_CHECK_SOCKET"

// request asks a worker to run a check. The zero value asks it to kill the program that it is running. Requests and
// replies are JSON. During an upgrade, the two sides can belong to different releases.
type request struct {
	check
	List     string `json:"List,omitempty"` // List is Options.Programs for the kinds Start and Program.
	CPUs     string `json:"CPUs,omitempty"` // CPUs lists the CPUs on which the daemon runs.
	LockFile string `json:"LockFile,omitempty"`
}

// reply is the result of a check, unless PID is set. A worker sends such a notice when it starts, and before it kills a
// program, which may never die.
type reply struct {
	PID    int    `json:"PID,omitempty"`
	Output string `json:"Output,omitempty"` // Output is the last line of the program that is being killed.

	Error   string `json:"Error,omitempty"`   // Error is empty if the check passed.
	Removed bool   `json:"Removed,omitempty"` // Removed is true if the program was deleted since the last listing.
	listing
}

// worker is the daemon's handle on a worker process, which is started on demand.
type worker struct {
	lockFile string

	conn    net.Conn // conn is nil if there is no process.
	pid     int      // pid is 0 until it is known.
	output  string   // output is the last line of the program that was killed.
	pending []byte   // pending holds received bytes that are not yet a complete reply.
}

// run returns the result of one check. If the check exceeds its time limit, run calls onHang and continues to wait.
func (w *worker) run(ctx context.Context, q request, timeout time.Duration, onHang func(output string)) (r reply, err error) {
	if err := ctx.Err(); err != nil {
		return r, err
	}
	if w.conn == nil {
		if err := w.start(); err != nil {
			return r, err
		}
	}
	conn := w.conn
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	q.CPUs, q.LockFile = cpuset.Affinity().String(), w.lockFile
	if err = json.NewEncoder(w.conn).Encode(q); err == nil {
		r, err = w.await(newDeadline(timeout))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r, err = w.kill(onHang)
	}
	if err != nil {
		w.close()
		return r, fmt.Errorf("the worker process of the check exited: %w", err)
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

// kill makes the worker kill its program, calls onHang with the program's last output, and waits for the result.
func (w *worker) kill(onHang func(output string)) (reply, error) {
	w.output = ""
	_ = json.NewEncoder(w.conn).Encode(request{}) // If the worker has exited, receive fails too.
	r, err := w.receive(time.Now().Add(outputDelay))
	if onHang(w.output); errors.Is(err, os.ErrDeadlineExceeded) {
		return w.receive(time.Time{})
	}
	return r, err
}

// await waits for the result of a check until d has expired.
//
// A check can sleep because it depends on another task that waits for a CPU, such as a kernel thread that completes its
// I/O. After a step in which the check slept, await therefore wakes the worker with a blank line. If tasks of normal
// priority get no CPU, the worker then stays runnable, and the following steps do not count.
func (w *worker) await(d *deadline) (reply, error) {
	for {
		r, err := w.receive(time.Now().Add(d.step))
		if !errors.Is(err, os.ErrDeadlineExceeded) || d.expiresAfterStep(w.pid) {
			return r, err
		}
		if d.slept {
			_, _ = w.conn.Write([]byte("\n")) // If the worker has exited, receive fails too.
		}
	}
}

func (w *worker) start() (err error) {
	path := os.Getenv(serviceVariable)
	if path == "" || os.Geteuid() != 0 { // Only root may connect.
		if err := w.startChild(); err != nil {
			return fmt.Errorf("start the worker process of the check: %w", err)
		}
	} else if w.conn, err = net.DialTimeout("unix", path, time.Second); err != nil {
		return fmt.Errorf("cannot run: %w; run: systemctl restart rollcall-check.socket", err)
	}
	return nil
}

func (w *worker) startChild() error {
	if !canBecomeWorker {
		return errors.New("this executable contains no worker")
	}
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "worker"), os.NewFile(uintptr(pair[1]), "daemon")
	defer ours.Close()
	defer theirs.Close()
	c := workerCommand()
	c.Stdin = theirs
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // The scheduler may favor the daemon's session as a whole.
	if err := c.Start(); err != nil {
		return err
	}
	go c.Process.Wait() // schedule.Reap would keep a thread at another priority, which the daemon warns about.
	w.pid = c.Process.Pid
	w.conn, err = net.FileConn(ours)
	return err
}

// workerCommand returns a command that runs this binary as a worker, even if an upgrade has replaced the file.
func workerCommand() *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: []string{workerName}, Dir: "/", Env: []string{"GOMAXPROCS=1"}}
}

// close disconnects from the worker, which then kills its program and exits as soon as the kernel lets it.
func (w *worker) close() {
	if w.conn != nil {
		w.conn.Close()
	}
	w.conn, w.pid, w.pending = nil, 0, nil
}

// replyMax is the maximum length of a reply, in bytes.
const replyMax = 256 << 10

// receive returns the next result of a check. A zero limit means that it waits indefinitely.
func (w *worker) receive(limit time.Time) (reply, error) {
	if !limit.IsZero() {
		defer w.conn.SetReadDeadline(time.Time{})
		// If the connection is closed, Read fails too.
		defer quiet.AfterFunc(time.Until(limit), func() { _ = w.conn.SetReadDeadline(limit) })()
	}
	for {
		line, rest, complete := bytes.Cut(w.pending, []byte("\n"))
		if complete {
			var r reply
			w.pending = rest
			if err := json.Unmarshal(line, &r); err != nil || r.PID == 0 {
				return r, err
			}
			w.pid, w.output = r.PID, r.Output
			continue
		}
		if len(line) > replyMax {
			return reply{}, io.ErrShortBuffer
		}
		var chunk [512]byte
		n, err := quiet.Reader(w.conn).Read(chunk[:])
		if err != nil {
			return reply{}, err
		}
		w.pending = append(w.pending, chunk[:n]...)
	}
}
