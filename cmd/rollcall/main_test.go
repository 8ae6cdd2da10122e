package main

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestInterruptedCommandFails checks that an interrupted command exits with an error, so that a script does not
// continue.
func TestInterruptedCommandFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, args := range [][]string{{"wait", "cn004", "alive"}, {"leave"}, {"vc", "stop", "mpi"}, {"view"}} {
		if r := invoke(ctx, clitest.Start(t).Socket, args...); r.Code != command.ExitError || !strings.Contains(r.Stderr, "interrupted") {
			t.Errorf("%v: %v", args, r)
		}
	}
}

func TestMain(m *testing.M) {
	// Parallel tests spend most of their time waiting for a command's timeout.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

func invoke(ctx context.Context, socket string, args ...string) clitest.Result {
	return clitest.Invoke(ctx, commands, socket, args...)
}

// A named pipe stands for a file that takes long to read or to parse.
func TestSignalEndsCommandThatReadsAFile(t *testing.T) {
	for _, line := range []string{"config check", "config generate --from slurm-topology", "doctor --config", "ping cn1 --config"} {
		pipe := filepath.Join(t.TempDir(), "pipe")
		must.Do(t, syscall.Mkfifo(pipe, 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan bool, 1)
		go func() {
			r := invoke(ctx, "/nowhere", append(strings.Fields(line), pipe)...)
			ended <- r.Code != command.ExitOK && strings.Contains(r.Stderr, command.ErrInterrupted.Error())
		}()
		writer, err := os.OpenFile(pipe, os.O_WRONLY, 0) // This returns once the command has opened the pipe.
		must.Do(t, err)
		cancel()
		select {
		case interrupted := <-ended:
			if !interrupted {
				t.Errorf("%s does not report the interruption", line)
			}
		case <-time.After(20 * time.Second):
			t.Errorf("%s ignores the signal", line)
		}
		writer.Close()
	}
}

// TestExpectDownDrainsOnlyHosts checks that expect down --drain drains only the nodes that are VM hosts.
func TestExpectDownDrainsOnlyHosts(t *testing.T) {
	f := clitest.Start(t)
	f.Hosts = []publish.VirtualHost{{Name: "cn001"}, {Name: "cn002"}}
	for nodes, want := range map[string]string{
		"cn[001,003]": "requested: drain \"cn001\" 0\nexit 1\n",
		"cn003":       "forced: false\nexit 0\n",
	} {
		text := invoke(t.Context(), f.Socket, "expect", "down", nodes, "--for", "2h", "--reason", "DIMMs", "--drain").String()
		if !strings.HasSuffix(text, want) {
			t.Errorf("%s: got %q, want %q", nodes, text, want)
		}
	}
}
