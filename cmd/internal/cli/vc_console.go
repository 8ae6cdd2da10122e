package cli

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

	"rollcall/view/publish"
)

func (a *app) vcConsoleCommand() *cobra.Command {
	leave, log := leaveKey(']'), false
	c := &cobra.Command{
		Use:        "console MACHINE",
		SuggestFor: []string{"terminal", "log", "logs", "tty", "attach"},
		Short:      "Use the serial console of a virtual machine",
		Long: `Show what a virtual machine printed last at its serial console and what it prints from now on, and
type there, whichever host runs it. Ctrl+] leaves the console. It ends when the machine ends or
moves to another host. Several may use it at once.

It is for root, and for members of the group that the key consoles of [virtual] names: whoever has
a machine's console may come to own the machine. In a script it goes on when its input ends, until
the machine does or the time given with -t.`,
		Example:           "  rollcall vc console mpi3\n  rollcall vc console mpi3 --log | grep -i error",
		Args:              exactly(1),
		ValidArgsFunction: inTurn(a.offerMachines),
		RunE: func(c *cobra.Command, args []string) error {
			if a.output != outputTable {
				return errors.New("console has one form of output: leave -o out")
			}
			ctx, cancel := a.late(c.Context())
			defer cancel()
			return a.vcConsole(ctx, args[0], leave, log)
		},
	}
	c.Flags().Var(&leave, "leave-key", "`key` that leaves the console together with Ctrl")
	c.Flags().BoolVar(&log, "log", false, "print what the machine printed last, and end")
	return c
}

func (a *app) vcConsole(ctx context.Context, name string, leave leaveKey, log bool) error {
	console, err := a.client().Console(ctx, name)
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
		_, err = io.WriteString(a.stdout, before)
		return err
	}
	if _, err = io.WriteString(a.stdout, before); err != nil {
		return err
	}
	switch left, err := a.speak(console, printed, leave); {
	case ctx.Err() == context.DeadlineExceeded:
		return fmt.Errorf("console of %s: %w after %v", name, publish.ErrTimeout, a.timeout)
	case ctx.Err() != nil || err != nil:
		return cmp.Or(ctx.Err(), err)
	case !left:
		a.note("the console of %s has ended; rollcall vc show %s tells how it fares", name, name)
	}
	return nil
}

// speak shows what is printed, and passes on what is typed, until the console ends or the user has left it.
func (a *app) speak(console io.ReadWriteCloser, printed io.Reader, leave leaveKey) (left bool, err error) {
	gone := make(chan struct{})
	terminal, ok := a.stdin.(*os.File)
	if ok && term.IsTerminal(int(terminal.Fd())) {
		a.note("\nCtrl+%s leaves this console", &leave)
		was, err := term.MakeRaw(int(terminal.Fd()))
		if err != nil {
			return false, fmt.Errorf("use the terminal: %w", err)
		}
		defer a.note("") // what comes next begins a line
		defer func() { _ = term.Restore(int(terminal.Fd()), was) }()
		go func() {
			typeUntil(console, terminal, leave.code())
			close(gone)
			console.Close()
		}()
	} else if a.stdin != nil {
		go func() { _, _ = io.Copy(console, a.stdin) }()
	}
	_, err = io.Copy(a.stdout, printed)
	select {
	case <-gone:
		return true, nil
	default:
		return false, err
	}
}

// typeUntil passes on what is typed until the key comes that leaves, or nothing more.
func typeUntil(to io.Writer, typed io.Reader, leave byte) {
	b := make([]byte, 1<<10)
	for {
		n, err := typed.Read(b)
		keys, _, over := bytes.Cut(b[:n], []byte{leave})
		if _, lost := to.Write(keys); over || err != nil || lost != nil {
			return
		}
	}
}

// leaveKey is a key that means something else together with Ctrl.
type leaveKey byte

// code is what a terminal sends for it.
func (k *leaveKey) code() byte { return byte(*k) & 0x1f }

// Set implements pflag.Value. Other tools write ^].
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
