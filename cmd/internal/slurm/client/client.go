// Package client runs Slurm's commands, without a shell. It holds their timeouts and environments, and turns their
// failures into errors.
//
// [Run] serves everything that concerns a job, and is safe inside the wrapper, which reaps all its children. [Scontrol]
// serves the requests about nodes of rollcall slurm sync, whose answers can be large. The package starts no job step,
// because the wrapper supervises those itself.
package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/proctree"
)

const (
	// RunTimeout limits each command of Run. It exceeds Slurm's default MessageTimeout.
	RunTimeout = 15 * time.Second
	// scontrolTimeout limits each command of Scontrol. scontrol normally gives up sooner if slurmctld does not answer.
	scontrolTimeout = 2 * time.Minute
	// exitTimeout is how long the pipes of Scontrol may stay open after scontrol exits or is canceled.
	exitTimeout = 10 * time.Second
	// stderrMax limits the bytes of scontrol's error message that Scontrol reports.
	stderrMax = 300
)

// ErrFailed marks the errors of Run for commands that were started.
var ErrFailed = errors.New("failed")

// Run returns the output of a command. It accepts the exit code 1 if the command has printed an answer and no error,
// because scontrol reports a missing step or node in that way. Any other failure is an error.
func Run(ctx context.Context, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, RunTimeout)
	defer cancel()
	path, err := proctree.LookPath(argv[0])
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, path, argv[1:]...)
	// The first variables filter the results. With the last, scontrol writes files when it resizes a job.
	cmd.Env = WithoutPrefixes(os.Environ(), "SQUEUE_", "SINFO_", "SCANCEL_", "SLURM_JOBID=")
	stdout, stderr, err := capture(cmd)
	exit, _ := errors.AsType[proctree.ExitError](err)
	switch {
	case err == nil:
		return stdout, nil
	case stderr != "":
		return "", fmt.Errorf("%s %w: %w: %.200s", argv[0], ErrFailed, err, strings.TrimSpace(stderr))
	case exit.ExitStatus() == 1 && stdout != "":
		return stdout, nil
	}
	return "", fmt.Errorf("%s %w: %w", argv[0], ErrFailed, err)
}

// IsUnanswered reports whether an error of Run may mean that the request has not reached slurmctld.
func IsUnanswered(err error) bool {
	return errors.Is(err, ErrFailed) && !strings.Contains(err.Error(), "Invalid job id")
}

// WithoutPrefixes deletes the entries of env that start with one of the prefixes, and returns the rest.
func WithoutPrefixes(env []string, prefixes ...string) []string {
	return slices.DeleteFunc(env, func(entry string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(entry, prefix) })
	})
}

// Scontrol runs scontrol, and passes its output to read. Unlike Run, it accepts only the exit code 0.
func Scontrol(ctx context.Context, read func(io.Reader) error, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, scontrolTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, "scontrol", args...)
	c.Env = append(os.Environ(), "LC_ALL=C", "SLURM_TIME_FORMAT=standard")
	c.WaitDelay = exitTimeout
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if errors.Is(err, exec.ErrNotFound) {
		return errors.New("no scontrol in the PATH; install Slurm's client commands on this host, or link scontrol into /usr/local/bin")
	}
	if err != nil {
		return fmt.Errorf("run scontrol: %w", err)
	}
	readErr := read(out)
	_, _ = io.Copy(io.Discard, out)
	if err := c.Wait(); err != nil {
		return fmt.Errorf("scontrol %s: %w%s", args[0], err, errorSuffix(stderr.String()))
	}
	return readErr
}

// errorSuffix formats the last line of scontrol's standard error. Earlier lines often repeat the same message.
func errorSuffix(stderr string) string {
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	last := lines[len(lines)-1]
	switch {
	case last == "":
		return ""
	case strings.Contains(last, "denied"):
		last += "; run this as root or as Slurm's SlurmUser"
	}
	return fmt.Sprintf(": %.*s", stderrMax, last)
}
