package guard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/host/unixconn"
	"rollcall/cmd/internal/job/handoff"
)

// ErrPlanEnded is the guard's answer to a rank whose start of the job is over.
var ErrPlanEnded = errors.New("this start of the job has ended")

// Admission is the connection of an inner wrapper to the guard that has admitted its rank.
type Admission struct {
	conn net.Conn
	job  *handoff.Handoff
}

// Join waits until the node's guard admits the calling rank, which takes as long as the job is paused. It marks the
// process if that is to become the rank. A guard that it starts uses the daemon at the socket.
func Join(ctx context.Context, job *handoff.Handoff, socket string) (*Admission, error) {
	conn, err := dial(job, socket)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	a := &Admission{conn: conn, job: job}
	tag, err := a.ask()
	if err == nil && job.Replace {
		if err = proctree.SetTag(tag); err == nil {
			_, err = a.ask()
		}
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return a, nil
}

// ask returns the tag of the current plan's ranks.
func (a *Admission) ask() (tag uint64, err error) {
	fmt.Fprintln(a.conn, a.job.Restarts) // A guard that has exited may still have left an answer.
	switch {
	case readNumber(a.conn, &tag) != nil:
		return 0, fmt.Errorf("the guard has exited; check that this node can connect to the launcher at %v", a.job.Addresses)
	case tag == 0:
		return 0, ErrPlanEnded
	}
	return tag, nil
}

// HasEndedRank reports whether the guard has ended the rank. It accepts a nil receiver, which stands for no guard.
func (a *Admission) HasEndedRank() bool {
	if a == nil {
		return false
	}
	_ = a.conn.SetDeadline(time.Now().Add(contactTimeout))
	_, err := a.ask()
	return errors.Is(err, ErrPlanEnded)
}

// dial connects to the job's guard on this node, and starts the guard if there is none. Without the job's
// secret, it can only wait for a guard that is about to start.
func dial(h *handoff.Handoff, socket string) (conn *net.UnixConn, err error) {
	address := entranceAddress(h)
	for began := time.Now(); time.Since(began) < contactTimeout; time.Sleep(10 * time.Millisecond) {
		conn, err = net.DialUnix("unix", nil, address)
		if err == nil && isOwnUser(conn) {
			return conn, nil
		} else if err == nil {
			unixconn.Release(conn)
			return nil, fmt.Errorf("another user holds the socket %s", address)
		} else if h.SecretErr != nil {
			return nil, h.SecretErr
		} else if h.Secret == "" && !h.GuardsStartLate && errors.Is(err, syscall.ECONNREFUSED) {
			return nil, errors.New("no guard runs in its namespaces; put rollcall run outside the container")
		} else if h.Secret == "" {
			continue
		}
		if entrance, err := net.ListenUnix("unix", address); err == nil { // Only one rank succeeds.
			if err := startGuard(socket, entrance); err != nil {
				return nil, fmt.Errorf("start the guard: %w", err)
			}
		}
	}
	return nil, err
}

// startGuard starts a guard through an intermediate process, so that the rank's program does not inherit a child.
func startGuard(socket string, entrance *net.UnixListener) error {
	defer entrance.Close()
	f, err := entrance.File()
	if err != nil {
		return err
	}
	defer f.Close()
	return guardProcess(socket, detachMode, f).Run()
}

// detach starts the guard in a session of its own. The guard must not hold the rank's descriptors, because a
// launcher waits until they are closed.
func detach(socket string) error {
	descriptors, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return errors.Join(errors.New("a guard needs /proc"), err)
	}
	for _, d := range descriptors {
		if fd, err := strconv.Atoi(d.Name()); err == nil {
			syscall.CloseOnExec(fd)
		}
	}
	return guardProcess(socket, rankMode, os.NewFile(entranceDescriptor, "entrance")).Start()
}

func guardProcess(socket, mode string, entrance *os.File) *exec.Cmd {
	argv := handoff.OwnCommand(socket, Command, mode)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{entrance}, &syscall.SysProcAttr{Setsid: true}
	return cmd
}
