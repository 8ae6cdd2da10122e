package hooks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/schedule"
	"rollcall/view"
)

// runnerName is the argv[0] with which the daemon starts its own executable as the runner.
const runnerName = "rollcalld-hooks"

// job asks the runner to run the programs for one change, sequentially. The runner sends one report per program.
type job struct {
	Programs []string      `json:"Programs"`
	Change   *Change       `json:"Change"`
	Groups   groupNames    `json:"Groups"` // the groups that changed since the previous job of the same runner
	Socket   string        `json:"Socket"`
	Timeout  time.Duration `json:"Timeout"` // the time limit for each program

	top *view.Group // in the daemon, the state of the whole cluster; nil if there is no view
}

type report struct {
	Program string        `json:"Program"`
	Failure string        `json:"Failure"` // empty if the program exited with status 0
	Output  string        `json:"Output"`  // the start of its standard output and standard error
	Took    time.Duration `json:"Took"`
}

const (
	outputMax = 4 << 10         // the number of output bytes that are logged
	killDelay = 2 * time.Second // the time between SIGTERM and SIGKILL
)

// runner is the daemon's handle on the runner process. The process starts with the first job and lives as long as the
// daemon.
type runner struct {
	process *exec.Cmd
	jobs    io.WriteCloser
	reports io.ReadCloser
	known   *view.Group // the state of the cluster in the last job; nil before the first
}

// run sends a job to the runner, which it starts if necessary. It calls ended for each program, and returns when all
// have finished or ctx ends.
func (r *runner) run(ctx context.Context, o *job, ended func(*report)) error {
	if r.send(o) != nil { // The previous runner was killed.
		r.stop()
		if err := r.send(o); err != nil {
			return fmt.Errorf("start the hook runner: %w", err)
		}
	}
	reports := r.reports
	defer context.AfterFunc(ctx, func() { reports.Close() })()
	in := json.NewDecoder(reports)
	for range o.Programs {
		var result report
		if err := in.Decode(&result); err != nil {
			r.stop()
			return fmt.Errorf("the hook runner exited: %w", err)
		}
		ended(&result)
	}
	return nil
}

func (r *runner) send(o *job) error {
	if r.process == nil {
		if err := r.start(); err != nil {
			return err
		}
	}
	o.Groups, r.known = changedGroups(r.known, o.top), o.top
	return json.NewEncoder(r.jobs).Encode(o)
}

func (r *runner) start() (err error) {
	c := exec.Command("/proc/self/exe") // This is the running binary, even if an upgrade has replaced the file.
	c.Args, c.Dir, c.Env, c.Stderr = []string{runnerName}, "/", []string{"GOMAXPROCS=1"}, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // The scheduler may favor the daemon's session as a whole.
	if r.jobs, err = c.StdinPipe(); err != nil {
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

// stop closes the pipes to the runner. The runner exits when its current program has finished.
func (r *runner) stop() {
	if r.process == nil {
		return
	}
	r.jobs.Close()
	r.reports.Close()
	go r.process.Wait()
	*r = runner{}
}

// BecomeRunner runs the runner and exits if this process was started as one. Otherwise it returns immediately. It must
// be the first call in main.
func BecomeRunner() {
	if os.Args[0] != runnerName {
		return
	}
	err := schedule.BecomeOrdinary()
	if err == nil {
		err = serve(os.Stdin, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve executes jobs until its input ends.
func serve(jobs io.Reader, reports io.Writer) error {
	in, out := json.NewDecoder(jobs), json.NewEncoder(reports)
	members := groupNames{}
	for {
		var o job
		if err := in.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the next hook job: %w", err)
		}
		input, err := json.Marshal(o.Change)
		if err != nil {
			return fmt.Errorf("encode the change: %w", err)
		}
		maps.Copy(members, o.Groups)
		environment := o.environment(members.all())
		for _, program := range o.Programs {
			if err := out.Encode(o.execute(program, environment, append(input, '\n'))); err != nil {
				return nil // The daemon has exited.
			}
		}
	}
}

// execute runs one program in a process group of its own.
func (j *job) execute(program string, environment []string, input []byte) report {
	ctx, cancel := context.WithTimeout(context.Background(), j.Timeout)
	defer cancel()
	var output prefixBuffer
	c := exec.CommandContext(ctx, program)
	c.Dir, c.Env, c.Stdin, c.Stdout, c.Stderr = "/", environment, bytes.NewReader(input), &output, &output
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGTERM) }
	c.WaitDelay = killDelay
	began := time.Now()
	err := c.Run()
	r := report{Program: program, Output: strings.TrimSpace(strings.ToValidUTF8(string(output), "?")), Took: time.Since(began)}
	switch {
	case errors.Is(err, exec.ErrWaitDelay): // The hook has exited, and its background processes may continue.
	case ctx.Err() != nil && c.Process != nil:
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		r.Failure = fmt.Sprintf("timed out after %v", j.Timeout)
	case errors.Is(err, syscall.ENOEXEC):
		r.Failure = err.Error() + "; a script must start with a line such as #!/bin/sh"
	case err != nil:
		r.Failure = err.Error()
	}
	return r
}

// prefixBuffer keeps the first outputMax bytes that are written to it, and discards the rest.
type prefixBuffer []byte

func (b *prefixBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), outputMax-len(*b))]...)
	return len(p), nil
}
