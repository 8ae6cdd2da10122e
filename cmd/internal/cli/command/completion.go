package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rollcall/view"
	"rollcall/view/publish"
)

// CompletionTimeout limits how long shell completion waits for the daemon.
const CompletionTimeout = 500 * time.Millisecond

// candidatesMax limits the number of completions, because shells take seconds to handle more.
const candidatesMax = 1000

// completer returns the shell completions of an argument or flag.
type completer = cobra.CompletionFunc

// OneOf completes one of the given words.
func OneOf(words ...string) completer {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// SomeOf completes a comma-separated list of the given words.
func SomeOf(words ...string) completer {
	return func(_ *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return CompleteList(typed, words), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// CompleteList completes the last item of a comma-separated list with the words that the list does not contain yet.
func CompleteList(typed string, words []string) (list []cobra.Completion) {
	before := typed[:strings.LastIndexByte(typed, ',')+1]
	had := strings.Split(before, ",")
	for _, w := range WithPrefix(typed[len(before):], words) {
		if !slices.Contains(had, w) {
			list = append(list, before+w)
		}
	}
	return list
}

// WithPrefix returns the words that start with typed, or nothing if there are more than candidatesMax.
func WithPrefix(typed string, words []string) (list []cobra.Completion) {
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

// Positional uses one completer for each argument, and completes nothing after the last.
func Positional(each ...completer) completer {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) >= len(each) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return each[len(args)](c, args, typed)
	}
}

// Files lets the shell complete file names.
func Files(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

// CompleteNode completes the name of one node.
func (a *App) CompleteNode(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return WithPrefix(typed, a.nodeNames(c)), cobra.ShellCompDirectiveNoFileComp
}

// CompleteNodes completes a list of nodes. If states are given, it offers only nodes in those states.
func (a *App) CompleteNodes(in ...view.State) completer {
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return CompleteList(typed, a.nodeNames(c, in...)), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// nodeNames returns the nodes that the daemon knows, optionally only those in the given states. It returns nothing if
// the daemon is unreachable.
func (a *App) nodeNames(c *cobra.Command, in ...view.State) (names []string) {
	ctx, cancel := context.WithTimeout(c.Context(), CompletionTimeout)
	defer cancel()
	daemon := a.Client()
	if in != nil {
		daemon = a.Inquirer()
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

// CompleteGroup completes the name of a group.
func (a *App) CompleteGroup(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), CompletionTimeout)
	defer cancel()
	var names []string
	if d, err := a.Client().Tree(ctx); err == nil {
		for _, g := range d.Groups {
			names = append(names, publish.GroupLabel(g.Name, g.Group))
		}
	}
	return WithPrefix(typed, names), cobra.ShellCompDirectiveNoFileComp
}

// CompleteFlag registers the completer of a flag's value.
func CompleteFlag(c *cobra.Command, flag string, by completer) {
	if err := c.RegisterFlagCompletionFunc(flag, by); err != nil {
		panic(err) // The flag does not exist.
	}
}

func (a *App) completionCommand() *cobra.Command {
	return &cobra.Command{
		Use:                   "completion bash|zsh|fish",
		Short:                 "Print a shell completion script",
		Long:                  "Print a script that makes the given shell complete commands, flags, nodes, groups and states.",
		Example:               "  rollcall completion bash > /etc/bash_completion.d/rollcall",
		Args:                  Exactly(1),
		ValidArgsFunction:     Positional(OneOf("bash", "zsh", "fish")),
		DisableFlagsInUseLine: true,
		RunE: func(c *cobra.Command, args []string) error {
			switch args[0] {
			case "bash":
				return c.Root().GenBashCompletionV2(a.Stdout, true)
			case "zsh":
				return c.Root().GenZshCompletion(a.Stdout)
			case "fish":
				return c.Root().GenFishCompletion(a.Stdout, true)
			}
			return fmt.Errorf("unknown shell %q; use bash, zsh or fish", args[0])
		},
	}
}
