package hooks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/schedule"
	"rollcall/view"
)

// runnerName is how the daemon's program is called where it is to run hooks.
const runnerName = "rollcalld-hooks"

// order has the runner tell programs of a change, one after another. A report is how one of them did.
type order struct {
	Programs []string
	Change   *Change
	Groups   groupNames // the groups that changed since the previous order to the same runner
	Socket   string
	Timeout  time.Duration // for each

	top *view.Group // in the daemon, the state of the whole cluster; nil if there is no view
}

type report struct {
	Program string
	Failure string // empty: it exited with 0
	Output  string // how it began
	Took    time.Duration
}

const (
	outputMax = 4 << 10         // bytes that are told of what a program says
	farewell  = 2 * time.Second // from asking a program to end until it is killed
)

// runner is the process that runs programs, for as long as the daemon runs.
type runner struct {
	process *exec.Cmd
	orders  io.WriteCloser
	reports io.ReadCloser
	known   *view.Group // the state of the cluster in the last order; nil before the first
}

// run has an order carried out, by a new runner where there is none, and returns when all programs have ended or ctx
// has. Ended is told of each.
func (r *runner) run(ctx context.Context, o *order, ended func(*report)) error {
	if r.give(o) != nil { // the last one was killed
		r.end()
		if err := r.give(o); err != nil {
			return fmt.Errorf("start what runs hooks: %w", err)
		}
	}
	reports := r.reports
	defer context.AfterFunc(ctx, func() { reports.Close() })()
	in := json.NewDecoder(reports)
	for range o.Programs {
		var told report
		if err := in.Decode(&told); err != nil {
			r.end()
			return fmt.Errorf("what runs hooks has ended: %w", err)
		}
		ended(&told)
	}
	return nil
}

func (r *runner) give(o *order) error {
	if r.process == nil {
		if err := r.start(); err != nil {
			return err
		}
	}
	o.Groups, r.known = changedGroups(r.known, o.top), o.top
	return json.NewEncoder(r.orders).Encode(o)
}

func (r *runner) start() (err error) {
	c := exec.Command("/proc/self/exe") // the same program, though another may be installed by now
	c.Args, c.Dir, c.Env, c.Stderr = []string{runnerName}, "/", []string{}, os.Stderr
	if r.orders, err = c.StdinPipe(); err != nil {
		return err
	}
	if r.reports, err = c.StdoutPipe(); err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	r.process = c
	return nil
}

// end lets the runner go: it ends by itself, after the program that runs.
func (r *runner) end() {
	if r.process == nil {
		return
	}
	r.orders.Close()
	r.reports.Close()
	go r.process.Wait()
	*r = runner{}
}

// BecomeRunner makes the runner of a process that was started as one, and does not return then. Call it first of all.
func BecomeRunner() {
	if os.Args[0] != runnerName {
		return
	}
	if err := serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve carries out orders until there are no more.
func serve(orders io.Reader, reports io.Writer) error {
	if err := schedule.Nice(0).Process(); err != nil {
		return err
	}
	// Files that the daemon was started with are none of the programs' business.
	if err := unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC); err != nil {
		return fmt.Errorf("close files of the daemon: %w", err)
	}
	// Where it is not allowed, memory runs out as it may.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("0"), 0)
	in, out := json.NewDecoder(orders), json.NewEncoder(reports)
	members := groupNames{}
	for {
		var o order
		if err := in.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read what hook to run: %w", err)
		}
		input, err := json.Marshal(o.Change)
		if err != nil {
			return fmt.Errorf("describe a change: %w", err)
		}
		maps.Copy(members, o.Groups)
		environment := o.environment(members.all())
		for _, program := range o.Programs {
			if err := out.Encode(o.tell(program, environment, append(input, '\n'))); err != nil {
				return nil // the daemon is gone
			}
		}
	}
}

// tell runs a program, in a process group of its own.
func (o *order) tell(program string, environment []string, input []byte) report {
	ctx, cancel := context.WithTimeout(context.Background(), o.Timeout)
	defer cancel()
	var said beginning
	c := exec.CommandContext(ctx, program)
	c.Dir, c.Env, c.Stdin, c.Stdout, c.Stderr = "/", environment, bytes.NewReader(input), &said, &said
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGTERM) }
	c.WaitDelay = farewell
	began := time.Now()
	err := c.Run()
	r := report{Program: program, Output: strings.TrimSpace(strings.ToValidUTF8(string(said), "?")), Took: time.Since(began)}
	switch {
	case errors.Is(err, exec.ErrWaitDelay): // what it left running may go on
	case ctx.Err() != nil && c.Process != nil:
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		r.Failure = fmt.Sprintf("it took longer than %v", o.Timeout)
	case errors.Is(err, syscall.ENOEXEC):
		r.Failure = err.Error() + ": let a script begin with #!/bin/sh"
	case err != nil:
		r.Failure = err.Error()
	}
	return r
}

// beginning keeps the first bytes that are written, and takes the rest.
type beginning []byte

func (b *beginning) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), outputMax-len(*b))]...)
	return len(p), nil
}
