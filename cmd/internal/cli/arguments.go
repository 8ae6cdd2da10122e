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

	"rollcall/cmd/internal/names"
	"rollcall/view"
	"rollcall/view/publish"
)

// exactly wants n arguments.
func exactly(n int) cobra.PositionalArgs { return arguments(n, n) }

// atMost wants n arguments or fewer.
func atMost(n int) cobra.PositionalArgs { return arguments(0, n) }

// arguments wants lo to hi of them, and tells the usage where there are more or fewer.
func arguments(lo, hi int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) >= lo && len(args) <= hi {
			return nil
		}
		if c.HasSubCommands() {
			return fmt.Errorf("unknown command %q%s %s --help lists them", args[0], cmp.Or(like(c, args[0]), ":"), c.CommandPath())
		}
		return fmt.Errorf("wrong number of arguments (%d); usage: %s", len(args), c.UseLine())
	}
}

// like asks for the command that a word may stand for: one misspelt, or what other tools call it.
func like(c *cobra.Command, word string) string {
	var all []string
	for _, known := range c.Commands() {
		if slices.Contains(known.SuggestFor, word) {
			word = known.Name()
		}
		all = append(all, known.Name())
	}
	return names.Suggest(word, all)
}

// optional is the argument that may be left out. One that is given and empty is a script's that found no name.
func optional(args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case args[0] == "":
		return "", errors.New("an empty name: give one, or leave it out for this node's own")
	}
	return args[0], nil
}

// completeTime is how long the daemon may take to answer who presses tab.
const completeTime = 500 * time.Millisecond

// candidatesMax bounds the words that are offered; shells take seconds over more.
const candidatesMax = 1000

// completer offers the words that an argument or flag may be.
type completer = cobra.CompletionFunc

// oneOf offers a word of a list.
func oneOf(words ...string) completer {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// someOf offers further words of a list, separated by commas.
func someOf(words ...string) completer {
	return func(_ *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return further(typed, words), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// further is what was typed up to the last comma, with each of the words that may come next.
func further(typed string, words []string) (list []cobra.Completion) {
	before := typed[:strings.LastIndexByte(typed, ',')+1]
	had := strings.Split(before, ",")
	for _, w := range starting(typed[len(before):], words) {
		if !slices.Contains(had, w) {
			list = append(list, before+w)
		}
	}
	return list
}

// starting are the words that start with what was typed; none where there are too many.
func starting(typed string, words []string) (list []cobra.Completion) {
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

// inTurn offers for each argument what its completer does, and nothing after the last.
func inTurn(each ...completer) completer {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= len(each) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return each[len(args)](c, args, typed)
	}
}

// files leaves it to the shell to offer files.
func files(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

// offerNode offers the nodes that the daemon knows.
func (a *app) offerNode(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return starting(typed, a.nodes(c)), cobra.ShellCompDirectiveNoFileComp
}

// offerNodes offers a node, or further ones; of those in some states alone where states are given.
func (a *app) offerNodes(in ...view.State) completer {
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return further(typed, a.nodes(c, in...)), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// nodes are those that the daemon knows. One that cannot be reached offers none.
func (a *app) nodes(c *cobra.Command, in ...view.State) (names []string) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTime)
	defer cancel()
	d, err := a.client().View(ctx)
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

// offerGroup offers the groups of the cluster.
func (a *app) offerGroup(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTime)
	defer cancel()
	var names []string
	if d, err := a.client().Tree(ctx); err == nil {
		for _, g := range d.Groups {
			names = append(names, publish.GroupLabel(g.Name, g.Group))
		}
	}
	return starting(typed, names), cobra.ShellCompDirectiveNoFileComp
}

// completes has a flag's value completed.
func completes(c *cobra.Command, flag string, by completer) {
	if err := c.RegisterFlagCompletionFunc(flag, by); err != nil {
		panic(err) // no such flag
	}
}

func (a *app) completionCommand() *cobra.Command {
	return &cobra.Command{
		Use:                   "completion bash|zsh|fish",
		Short:                 "Write the completion script of a shell",
		Long:                  "Write a script that completes rollcall's commands and flags in the named shell.",
		Example:               "  rollcall completion bash > /etc/bash_completion.d/rollcall",
		Args:                  exactly(1),
		ValidArgsFunction:     inTurn(oneOf("bash", "zsh", "fish")),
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
			return fmt.Errorf("shell %q: give bash, zsh or fish", args[0])
		},
	}
}
