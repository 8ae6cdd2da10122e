package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/host/names"
	"rollcall/view"
	"rollcall/view/publish"
)

// exactly requires n arguments.
func exactly(n int) cobra.PositionalArgs { return arguments(n, n) }

// atMost allows up to n arguments.
func atMost(n int) cobra.PositionalArgs { return arguments(0, n) }

// arguments requires lo to hi arguments. Its error shows the usage.
func arguments(lo, hi int) cobra.PositionalArgs {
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

// optionalName returns the optional argument, or "" if there is none. An empty argument is an error, because it usually
// comes from a script whose variable is unset.
func optionalName(args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case args[0] == "":
		return "", errors.New("the name is empty; give a name, or omit the argument to select this node or its group")
	}
	return args[0], nil
}

// completionTimeout limits how long shell completion waits for the daemon.
const completionTimeout = 500 * time.Millisecond

// candidatesMax limits the number of completions, because shells take seconds to handle more.
const candidatesMax = 1000

// completer returns the shell completions of an argument or flag.
type completer = cobra.CompletionFunc

// oneOf completes one of the given words.
func oneOf(words ...string) completer {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// someOf completes a comma-separated list of the given words.
func someOf(words ...string) completer {
	return func(_ *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return completeList(typed, words), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// completeList completes the last item of a comma-separated list with the words that the list does not contain yet.
func completeList(typed string, words []string) (list []cobra.Completion) {
	before := typed[:strings.LastIndexByte(typed, ',')+1]
	had := strings.Split(before, ",")
	for _, w := range withPrefix(typed[len(before):], words) {
		if !slices.Contains(had, w) {
			list = append(list, before+w)
		}
	}
	return list
}

// withPrefix returns the words that start with typed, or nothing if there are more than candidatesMax.
func withPrefix(typed string, words []string) (list []cobra.Completion) {
	for _, w := range words {
		if strings.HasPrefix(w, typed) {
			list = append(list, w)
		}
	}
	if len(list) > candidatesMax {
		return nil
	}
	return list
}

// positional uses one completer for each argument, and completes nothing after the last.
func positional(each ...completer) completer {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= len(each) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return each[len(args)](c, args, typed)
	}
}

// files lets the shell complete file names.
func files(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

// completeNode completes the name of one node.
func (a *app) completeNode(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return withPrefix(typed, a.nodeNames(c)), cobra.ShellCompDirectiveNoFileComp
}

// completeNodes completes a list of nodes. If states are given, it offers only nodes in those states.
func (a *app) completeNodes(in ...view.State) completer {
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return completeList(typed, a.nodeNames(c, in...)), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// nodeNames returns the nodes that the daemon knows, optionally only those in the given states. It returns nothing if
// the daemon is unreachable.
func (a *app) nodeNames(c *cobra.Command, in ...view.State) (names []string) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	daemon := a.client()
	if in != nil {
		daemon = a.inquirer()
	}
	d, err := daemon.View(ctx)
	if err != nil {
		return nil
	}
	for _, m := range d.Members {
		if in == nil || slices.Contains(in, m.State) {
			names = append(names, m.Name)
		}
	}
	return names
}

// completeGroup completes the name of a group.
func (a *app) completeGroup(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()
	var names []string
	if d, err := a.client().Tree(ctx); err == nil {
		for _, g := range d.Groups {
			names = append(names, publish.GroupLabel(g.Name, g.Group))
		}
	}
	return withPrefix(typed, names), cobra.ShellCompDirectiveNoFileComp
}

// completeFlag registers the completer of a flag's value.
func completeFlag(c *cobra.Command, flag string, by completer) {
	if err := c.RegisterFlagCompletionFunc(flag, by); err != nil {
		panic(err) // The flag does not exist.
	}
}

func (a *app) completionCommand() *cobra.Command {
	return &cobra.Command{
		Use:                   "completion bash|zsh|fish",
		Short:                 "Print a shell completion script",
		Long:                  "Print a script that makes the given shell complete commands, flags, nodes, groups and states.",
		Example:               "  rollcall completion bash > /etc/bash_completion.d/rollcall",
		Args:                  exactly(1),
		ValidArgsFunction:     positional(oneOf("bash", "zsh", "fish")),
		DisableFlagsInUseLine: true,
		RunE: func(c *cobra.Command, args []string) error {
			switch args[0] {
			case "bash":
				return c.Root().GenBashCompletionV2(a.stdout, true)
			case "zsh":
				return c.Root().GenZshCompletion(a.stdout)
			case "fish":
				return c.Root().GenFishCompletion(a.stdout, true)
			}
			return fmt.Errorf("unknown shell %q; use bash, zsh or fish", args[0])
		},
	}
}
