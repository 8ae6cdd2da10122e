package jobs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// Primes is the correct result of the job: the number of primes below 1,000,000.
	Primes = 78498
	// HeldStep is the step that the job repeats until Release is called.
	HeldStep = 60
	// LastCheckpoint is the step at which a job continues if it is restarted while it is held.
	LastCheckpoint = 50

	waitTimeout  = 2 * time.Minute
	pollInterval = 20 * time.Millisecond
)

// Job is the working directory of one job, which its ranks share. The directory contains the program "app", and the
// file "hosts", which lists all nodes of the lab.
type Job struct {
	Dir string
	// Env holds additional variables for the scripts that Start runs.
	Env []string
	// AsRoot makes Start run its scripts as root, even if the runtime is unprivileged.
	AsRoot bool

	site *Site
}

// NewJob creates the directory of a job. The job will not advance beyond HeldStep until Release is called.
func (s *Site) NewJob() (*Job, error) {
	dir, err := os.MkdirTemp(s.Dir, "job-")
	if err != nil {
		return nil, err
	}
	j := &Job{Dir: dir, site: s}
	return j, errors.Join(j.Write("hold", ""), j.Write("events", ""), j.Write("output", ""), j.Write("hosts", strings.Join(s.Names(), "\n")+"\n"),
		os.Symlink("../programs/app", j.Path("app")), os.Symlink("../programs/train.py", j.Path("train.py")), s.giveToUser(dir))
}

// Path returns the path of a file in the job's directory.
func (j *Job) Path(name string) string { return filepath.Join(j.Dir, name) }

// Write creates a file in the job's directory.
func (j *Job) Write(name, text string) error {
	return errors.Join(os.WriteFile(j.Path(name), []byte(text), 0o644), j.site.giveToUser(j.Path(name)))
}

// Release allows the job to finish.
func (j *Job) Release() error { return os.Remove(j.Path("hold")) }

// Printed returns what the job's scripts have written to their standard output and standard error.
func (j *Job) Printed() string {
	text, _ := os.ReadFile(j.Path("output")) // The file was created by NewJob.
	return string(text)
}

// Script is a shell script that runs on a node.
type Script struct {
	*exec.Cmd
	job    *Job
	exited chan struct{}
}

// Start runs a shell script on a node, in the job's directory.
func (j *Job) Start(node, script string) (*Script, error) {
	output, err := os.OpenFile(j.Path("output"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	s := &Script{Cmd: exec.Command("/bin/bash", "-c", script), job: j, exited: make(chan struct{})}
	s.Dir, s.Env, s.Stdout, s.Stderr = j.Dir, slices.Concat(j.site.env, j.Env), output, output
	user := j.site.user
	if j.AsRoot {
		user = nil
	}
	if err := j.site.startAs(user, node, s.Cmd); err != nil {
		return nil, err
	}
	go func() {
		defer close(s.exited)
		_ = s.Wait() // ExitCode reports the result.
	}()
	return s, nil
}

// Running reports whether the script has not exited yet.
func (s *Script) Running() bool {
	select {
	case <-s.exited:
		return false
	default:
		return true
	}
}

// ExitCode waits until the script exits, and returns its exit code.
func (s *Script) ExitCode() (int, error) {
	if err := s.job.Until("the job script exits", func() bool { return !s.Running() }); err != nil {
		return 0, err
	}
	return s.ProcessState.ExitCode(), nil
}

// Until waits until ok returns true. The error includes what, which describes the condition.
func (j *Job) Until(what string, ok func() bool) error {
	for deadline := time.Now().Add(waitTimeout); !ok(); time.Sleep(pollInterval) {
		if err := j.site.ctx.Err(); err != nil {
			return fmt.Errorf("wait until %s: %w", what, err)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v waiting until %s; output of the job:\n%s", waitTimeout, what, j.Printed())
		}
	}
	return nil
}

// AwaitHeld waits until ranks on all the given nodes have reached HeldStep.
func (j *Job) AwaitHeld(nodes ...string) error {
	return j.Until("the job computes on all its nodes", func() bool {
		held := slices.DeleteFunc(j.Events().Of(Step), func(e Event) bool { return e.Value != HeldStep })
		return slices.Equal(held.Nodes(), nodes)
	})
}

// CheckResult returns an error unless the job has reported exactly one result, and that result is correct.
func (j *Job) CheckResult() error {
	if results := j.Events().Of(Result); len(results) != 1 || results[0].Value != Primes {
		return fmt.Errorf("the job reported the results %v, but should have reported %d once; output of the job:\n%s", results, Primes, j.Printed())
	}
	return nil
}
