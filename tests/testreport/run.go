package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// outputGrace limits the wait for the output of processes that outlive their command.
const outputGrace = 5 * time.Second

// run runs a command that starts layers, and prints their summary unless another run encloses this one.
func (r runner) run(name string, command []string) error {
	c := exec.Command(command[0], command[1:]...)
	c.Stdout = r.out
	c.Stderr = os.Stderr
	if r.results != "" {
		if err := execute(c); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}
	results, exit, err := collect(c)
	if err != nil {
		return err
	}
	if r.policy.verdict(results) == nil { // Otherwise the results explain why the command failed.
		results = withExit(results, name, exit)
	}
	return r.summarize(results)
}

// part runs one part of the enclosing run, and passes its results on. A part that runs tests fails if none of them
// passes. A part may also run no tests, and then only its exit status counts.
func (r runner) part(name string, command []string) error {
	file, err := reserveResults(r.results, name)
	if err != nil {
		return err
	}
	defer file.Close()
	c := exec.Command(command[0], command[1:]...)
	c.Stdout = r.out
	c.Stderr = os.Stderr
	results, exit, err := collect(c)
	if err != nil {
		return err
	}
	switch {
	case r.policy.verdict(results) != nil: // The results explain why the part failed.
	case exit != nil:
		results = withExit(results, name, exit)
	case len(results) > 0 && count(results, passed) == 0:
		results = append(results, result{Package: name, Outcome: failed, Reason: "no test passed"})
	}
	if err := storeResults(file.Name(), results); err != nil {
		return err
	}
	return r.policy.verdict(results)
}

// collect runs a command with a new directory for results. It returns the results of the command's layers, and the
// command's own error as exit.
func collect(c *exec.Cmd) (results []result, exit, err error) {
	dir, err := os.MkdirTemp("", "rollcall-results-")
	if err != nil {
		return nil, nil, fmt.Errorf("create a directory for the results: %w", err)
	}
	defer os.RemoveAll(dir)
	c.Env = append(os.Environ(), resultsVariable+"="+dir)
	exit = execute(c)
	results, err = loadResults(dir)
	return results, exit, err
}

// layer runs a command that prints the events of go test. It stores or prints the results.
func (r runner) layer(name string, command []string) error {
	if r.results == "" {
		return r.summarize(r.follow(name, command))
	}
	file, err := reserveResults(r.results, name)
	if err != nil {
		return err
	}
	defer file.Close()
	results := r.follow(name, command)
	if err := storeResults(file.Name(), results); err != nil {
		return err
	}
	return r.policy.verdict(results)
}

// follow runs the command of a layer, prints its progress, and returns its results.
func (r runner) follow(name string, command []string) []result {
	fmt.Fprintf(r.out, "== %s\n", name)
	began := time.Now()
	seconds := func() int { return int(time.Since(began).Seconds()) }

	// With -v, go test would use a format that reports a test before its subtests, and that tests can imitate.
	args := slices.DeleteFunc(slices.Clone(command[1:]), func(arg string) bool { return arg == "-v" })
	reader, writer := io.Pipe()
	c := exec.Command(command[0], args...)
	c.Stdout = writer
	c.Stderr = writer
	var exit error
	go func() {
		exit = execute(c)
		writer.Close()
	}()

	s := newStream(r.out, slices.Contains(command, "-v"))
	lines := readLines(reader)
	ticker := time.NewTicker(r.interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			fmt.Fprintf(r.out, "== %s: running for %d s%s\n", name, seconds(), s.progress())
		case line, open := <-lines:
			if open {
				s.handleLine(line)
				continue
			}
			results := withExit(s.end(), name, exit)
			fmt.Fprintf(r.out, "== %s took %d s\n", name, seconds())
			for i := range results {
				results[i].Layer = name
				results[i] = r.policy.judgeSkip(results[i])
			}
			return results
		}
	}
}

// readLines sends the lines of r, including an incomplete last line, and then closes the channel.
func readLines(r io.Reader) <-chan string {
	lines := make(chan string)
	go func() {
		defer close(lines)
		buffered := bufio.NewReader(r)
		for {
			line, err := buffered.ReadString('\n')
			if line != "" {
				lines <- line
			}
			if err != nil {
				return
			}
		}
	}()
	return lines
}

// execute runs a command, and outlives it if a signal ends the run, so that the results so far can be reported. The
// terminal sends SIGINT to the command too, so only the other signals are forwarded.
func execute(c *exec.Cmd) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	c.WaitDelay = outputGrace
	if err := c.Start(); err != nil {
		return err
	}
	done := make(chan error)
	go func() { done <- c.Wait() }()
	for {
		select {
		case err := <-done:
			return err
		case s := <-signals:
			if s != syscall.SIGINT {
				_ = c.Process.Signal(s) // The command may have exited already.
			}
		}
	}
}

// withExit adds a failure if a command failed although no test did, or if it ran no test.
func withExit(results []result, command string, exit error) []result {
	switch {
	case count(results, failed) > 0:
		return results
	case exit != nil:
		return append(results, result{Package: command, Outcome: failed, Reason: "the command failed: " + exit.Error()})
	case len(results) == count(results, leftOut):
		return []result{{Package: command, Outcome: failed, Reason: "no test ran"}}
	}
	return results
}
