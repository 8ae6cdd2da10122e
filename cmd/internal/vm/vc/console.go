package vc

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/publish"
)

func (a *app) vcConsoleCommand() *cobra.Command {
	leave, log := leaveKey(']'), false
	c := &cobra.Command{
		Use:        "console VM",
		SuggestFor: []string{"terminal", "log", "logs", "tty", "attach"},
		Short:      "Connect to the serial console of a VM",
		Long: `Connect to the serial console of a VM on any host, starting with its recent output. Press Ctrl+] to
disconnect. The session also ends if the VM stops or moves to another host. Several users can be
connected at the same time. The output includes that of the previous run if the VM has exited by
itself, and remains available if the VM has failed.

Only root and the group named by consoles in [virtual] may use it, because console access can give
full control of the VM. If standard input is not a terminal, the command keeps printing after the
input ends, until the VM stops or --timeout expires.`,
		Example:           "  rollcall vc console mpi3\n  rollcall vc console mpi3 --log | grep -i error",
		Args:              command.Exactly(1),
		ValidArgsFunction: command.Positional(a.completeVMs),
		RunE: func(c *cobra.Command, args []string) error {
			if a.Output != command.OutputTable {
				return errors.New("console has only one output format; remove -o")
			}
			ctx, cancel := a.WithOptionalTimeout(c.Context())
			defer cancel()
			return a.vcConsole(ctx, args[0], leave, log)
		},
	}
	c.Flags().Var(&leave, "leave-key", "disconnect with Ctrl and this `KEY`")
	c.Flags().BoolVar(&log, "log", false, "print the recent console output and exit")
	return c
}

func (a *app) vcConsole(ctx context.Context, name string, leave leaveKey, log bool) error {
	console, err := a.Client().Console(ctx, name)
	if err != nil {
		return err
	}
	defer console.Close()
	defer context.AfterFunc(ctx, func() { console.Close() })()
	printed := bufio.NewReader(console)
	before, err := printed.ReadString(publish.ConsoleNow)
	if err != nil {
		return fmt.Errorf("console of %s: %w", name, errors.Join(context.Cause(ctx), err))
	}
	before = strings.TrimSuffix(before, string(rune(publish.ConsoleNow)))
	if log {
		_, err = io.WriteString(a.Stdout, before)
		return err
	}
	if _, err = io.WriteString(a.Stdout, before); err != nil {
		return err
	}
	switch left, err := a.relayConsole(console, printed, leave); {
	case ctx.Err() == context.DeadlineExceeded:
		return fmt.Errorf("console of %s: %w after %v", name, publish.ErrTimeout, a.Timeout)
	case ctx.Err() != nil || err != nil:
		return cmp.Or(ctx.Err(), err)
	case !left:
		a.Note("the console of %s has closed; rollcall vc show %s shows the VM's state", name, name)
	}
	return nil
}

// relayConsole copies the console's output to standard output and the user's input to the console, until the console
// closes or the user disconnects.
func (a *app) relayConsole(console io.ReadWriteCloser, printed io.Reader, leave leaveKey) (left bool, err error) {
	gone := make(chan struct{})
	terminal, ok := a.Stdin.(*os.File)
	if ok && term.IsTerminal(int(terminal.Fd())) {
		a.Note("\nCtrl+%s leaves this console", &leave)
		saved, err := term.MakeRaw(int(terminal.Fd()))
		if err != nil {
			return false, fmt.Errorf("use the terminal: %w", err)
		}
		defer a.Note("") // Start the next output on a new line.
		defer func() { _ = term.Restore(int(terminal.Fd()), saved) }()
		go func() {
			copyUntilKey(console, terminal, leave.code())
			close(gone)
			console.Close()
		}()
	} else if a.Stdin != nil {
		go func() { _, _ = io.Copy(console, a.Stdin) }()
	}
	_, err = io.Copy(a.Stdout, printed)
	select {
	case <-gone:
		return true, nil
	default:
		return false, err
	}
}

// copyUntilKey copies input until it reads the leave key or the input ends.
func copyUntilKey(to io.Writer, typed io.Reader, leave byte) {
	b := make([]byte, 1<<10)
	for {
		n, err := typed.Read(b)
		keys, _, disconnect := bytes.Cut(b[:n], []byte{leave})
		if _, lost := to.Write(keys); disconnect || err != nil || lost != nil {
			return
		}
	}
}

// leaveKey is the key that disconnects from a console when it is pressed with Ctrl.
type leaveKey byte

// code returns the byte that a terminal sends for the key.
func (k *leaveKey) code() byte { return byte(*k) & 0x1f }

// Set implements pflag.Value. It also accepts the notation ^], which other tools use.
func (k *leaveKey) Set(s string) error {
	s = strings.ToUpper(s)
	if len(s) == 2 && s[0] == '^' {
		s = s[1:]
	}
	if len(s) != 1 || s[0] < 'A' || s[0] > '_' {
		return fmt.Errorf("%.80q: give a letter, or one of [ \\ ] ^ _", s)
	}
	*k = leaveKey(s[0])
	return nil
}

// String implements pflag.Value.
func (k *leaveKey) String() string { return string(rune(*k)) }

// Type implements pflag.Value.
func (k *leaveKey) Type() string { return "key" }
