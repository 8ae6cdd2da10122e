package job

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// socketVariable makes the test binary act as a wrapper around its arguments.
const socketVariable = "TEST_WRAPPER_SOCKET"

func TestMain(m *testing.M) {
	socket := os.Getenv(socketVariable)
	if socket == "" {
		os.Exit(m.Run())
	}
	o := Options{Command: os.Args[1:], Socket: socket, Nodes: []string{"b", "a", "b"}, Getenv: os.Getenv, Stderr: io.Discard}
	if o.Command[0] == "run" {
		o = scriptOptions(o.Command[1:], socket)
	}
	result, err := Run(context.Background(), o)
	if err != nil {
		panic(err)
	}
	os.Exit(result.Raise())
}

// scriptOptions reads the arguments of rollcall run --script.
func scriptOptions(args []string, socket string) Options {
	o := Options{Script: true, Socket: socket, Getenv: os.Getenv, Stdout: os.Stdout, Stderr: os.Stderr}
	if i := slices.Index(args, "--"); i >= 0 {
		args, o.Command = args[:i], args[i+1:]
	}
	for _, flag := range args {
		fmt.Sscanf(flag, "--min-nodes=%d", &o.MinNodes)
	}
	return o
}

// wrap returns a wrapper around a command, on a node without a daemon.
func wrap(t *testing.T, command ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	self, err := os.Executable()
	check(t, err)
	cmd := exec.CommandContext(ctx, self, command...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), socketVariable+"="+filepath.Join(cmd.Dir, "none.sock"), "TMPDIR="+cmd.Dir)
	return cmd
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startReading starts the wrapper, and returns its output after the command has printed its first line.
func startReading(t *testing.T, cmd *exec.Cmd) *bufio.Reader {
	pipe, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	out := bufio.NewReader(pipe)
	_, err = out.ReadString('\n')
	check(t, err)
	return out
}

func TestWrapperEndsAsItsCommand(t *testing.T) {
	for want, command := range map[string][]string{
		"exit status 0":              {"true"},
		"exit status 42":             {"sh", "-c", "exit 42"},
		"signal: segmentation fault": {"sh", "-c", "ulimit -c 0; kill -SEGV $$"},
		"signal: killed":             {"sh", "-c", "kill -KILL $$"},
		"signal: broken pipe":        {"sh", "-c", "kill -PIPE $$"},
		"exit status 126":            {"/"},
		"exit status 127":            {"no-such-command"},
	} {
		cmd := wrap(t, command...)
		_ = cmd.Run()
		if left, _ := os.ReadDir(cmd.Dir); cmd.ProcessState.String() != want || len(left) > 0 {
			t.Errorf("%q: got %v and the files %v, want %s and no files", command, cmd.ProcessState, left, want)
		}
	}
}

// TestDescriptorsAndEnvironmentPassThrough includes descriptor 3, because MPICH passes its control socket that way.
func TestDescriptorsAndEnvironmentPassThrough(t *testing.T) {
	cmd := wrap(t, "sh", "-c", `cat; cat <&3 >&2; echo $ROLLCALL_JOB_NODES $ROLLCALL_JOB_NNODES $ROLLCALL_JOB_FIRST_NODE; cat $ROLLCALL_JOB_HOSTFILE`)
	r, w, err := os.Pipe()
	check(t, err)
	defer r.Close()
	fmt.Fprintln(w, "extra")
	w.Close()
	cmd.Stdin, cmd.ExtraFiles = strings.NewReader("input\n"), []*os.File{r}
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "input\nextra\nb,a 2 b\nb\na\nb\n" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestSignalsReachTheCommand(t *testing.T) {
	cmd := wrap(t, "sh", "-c", `trap 'echo usr1' USR1; echo ready; while :; do sleep 0.02; done`)
	out := startReading(t, cmd)
	check(t, cmd.Process.Signal(syscall.SIGUSR1))
	if line, err := out.ReadString('\n'); line != "usr1\n" {
		t.Errorf("got %q, %v; want the output of the trap", line, err)
	}
	check(t, cmd.Process.Signal(syscall.SIGTERM))
	if _ = cmd.Wait(); cmd.ProcessState.String() != "signal: terminated" {
		t.Errorf("got %v, want death by SIGTERM", cmd.ProcessState)
	}
}

func TestIgnoredSignalsStayIgnored(t *testing.T) {
	cmd := wrap(t, "sh", "-c", "for s in HUP INT USR1 PIPE 40; do kill -$s $$; done; kill -USR2 $$")
	ignore(cmd, "HUP INT USR1 PIPE 40")
	if _ = cmd.Run(); cmd.ProcessState.ExitCode() != 128+int(syscall.SIGUSR2) {
		t.Errorf("got %v, want death by the only signal that is not ignored", cmd.ProcessState)
	}
}

// ignore runs a command from a shell that ignores signals.
func ignore(cmd *exec.Cmd, signals string) {
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `trap '' ` + signals + `; "$@"; exit`, "sh"}, cmd.Args...)
}

// TestIgnoredSignalReachesCommandThatHandlesIt repeats the signal, because the wrapper ignores it during the start.
func TestIgnoredSignalReachesCommandThatHandlesIt(t *testing.T) {
	cmd := wrap(t, "env", "--default-signal=USR1", "sh", "-c", `trap 'exit 7' USR1; while kill -USR1 $PPID; do sleep 0.02; done`)
	ignore(cmd, "USR1")
	if _ = cmd.Run(); cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("got %v, want the exit code of the trap", cmd.ProcessState)
	}
}

func TestCommandIsFoundWithoutPath(t *testing.T) {
	cmd := wrap(t, "sh", "-c", "true")
	cmd.Env = cmd.Env[len(cmd.Env)-2:]
	check(t, cmd.Run())
}

func TestCommandDiesWithKilledWrapper(t *testing.T) {
	cmd := wrap(t, "sh", "-c", "echo ready; sleep 30 >/dev/null & wait; echo survived")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out := startReading(t, cmd)
	check(t, cmd.Process.Kill())
	if rest, _ := io.ReadAll(out); len(rest) > 0 {
		t.Errorf("the command printed %q", rest)
	}
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	_ = cmd.Wait()
}

// TestTerminalInterruptArrivesOnce stops the wrapper while the command handles Ctrl-C, so that a forwarded copy could
// not merge with the original.
func TestTerminalInterruptArrivesOnce(t *testing.T) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("pseudo-terminals are not available:", err)
	}
	defer master.Close()
	check(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(master.Fd()), unix.TIOCGPTN)
	check(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	check(t, err)
	defer terminal.Close()
	cmd := wrap(t, "sh", "-c", `trap 'echo int' INT; trap 'exit' USR1; read word; echo $word; while :; do sleep 0.02; done`)
	cmd.Stdin, cmd.SysProcAttr = terminal, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	fmt.Fprintln(master, "ready")
	out := startReading(t, cmd)
	check(t, cmd.Process.Signal(syscall.SIGSTOP))
	fmt.Fprint(master, "\x03")
	first, _ := out.ReadString('\n')
	check(t, cmd.Process.Signal(syscall.SIGCONT))
	check(t, cmd.Process.Signal(syscall.SIGUSR1))
	rest, _ := io.ReadAll(out)
	if _ = cmd.Wait(); first+string(rest) != "int\n" {
		t.Errorf("the command printed %q, want one interrupt", first+string(rest))
	}
}
