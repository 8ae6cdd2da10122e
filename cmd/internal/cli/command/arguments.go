package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/host/names"
)

// Exactly requires n arguments.
func Exactly(n int) cobra.PositionalArgs { return Arguments(n, n) }

// AtMost allows up to n arguments.
func AtMost(n int) cobra.PositionalArgs { return Arguments(0, n) }

// Arguments requires lo to hi arguments. Its error shows the usage.
func Arguments(lo, hi int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) >= lo && len(args) <= hi {
			return nil
		}
		if c.HasSubCommands() {
			return fmt.Errorf("unknown command %q%s %s --help lists the commands", args[0], cmp.Or(suggestCommand(c, args[0]), ":"), c.CommandPath())
		}
		return fmt.Errorf("wrong number of arguments (%d); usage: %s", len(args), c.UseLine())
	}
}

// suggestCommand returns a "did you mean" suffix for a misspelled command, or for the name that other tools use for it.
func suggestCommand(c *cobra.Command, word string) string {
	var all []string
	for _, known := range c.Commands() {
		if slices.Contains(known.SuggestFor, word) {
			word = known.Name()
		}
		all = append(all, known.Name())
	}
	return names.Suggest(word, all)
}

// OptionalName returns the optional argument, or "" if there is none. An empty argument is an error, because it usually
// comes from a script whose variable is unset.
func OptionalName(args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case args[0] == "":
		return "", errors.New("the name is empty; give a name, or omit the argument to select this node or its group")
	}
	return args[0], nil
}
