package cli

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/control/rules"
	"rollcall/view/publish"
)

// versions is the JSON output of `rollcall version`.
type versions struct {
	Command publish.VersionDocument  `json:"command"`
	Daemon  *publish.VersionDocument `json:"daemon"` // Daemon is null if the daemon is unreachable.
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Show the versions of this command and of the daemon",
		Long:    "Show the versions of this command and of the daemon. An unreachable daemon is not an error.",
		Example: "  rollcall version\n  rollcall version -o json",
		Args:    command.Exactly(0),
		PreRunE: a.NoNodeset,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := a.WithTimeout(c.Context())
			defer cancel()
			v := versions{Command: publish.VersionDocument{
				Version: version.String(), Go: runtime.Version(), Schema: publish.Schema,
				Wire: [2]int{rules.WireVersion, rules.WireVersion},
			}}
			daemon, err := a.Client().Version(ctx)
			if err != nil && !errors.Is(err, publish.ErrUnreachable) {
				return err
			}
			v.Daemon = daemon
			if a.Output == command.OutputJSON {
				return a.JSON(v)
			}
			lines := [][2]string{{"rollcall", describeVersion(&v.Command)}, {"rollcalld", "unreachable at " + a.Socket}}
			if daemon != nil {
				lines[1][1] = describeVersion(daemon)
			}
			return a.Pairs(lines)
		},
	}
}

func describeVersion(v *publish.VersionDocument) string {
	s := fmt.Sprintf("%s, wire %d-%d, %s", v.Version, v.Wire[0], v.Wire[1], v.Go)
	if v.Kernel != "" {
		s += ", Linux " + v.Kernel
	}
	return s
}
