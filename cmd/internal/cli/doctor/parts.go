// Package doctor implements rollcall doctor, which checks whether a host is ready to run the daemon.
//
// doctor.go runs the checks in the order of the output. A part adds its own checks as a [Part].
package doctor

import (
	"context"

	"github.com/spf13/cobra"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
)

// Part holds the checks that one of Rollcall's parts adds. A field is nil if the part has no such check. The checks run
// only if the configuration is valid.
type Part struct {
	// DataPlane checks the data plane that the daemon will use. isKernel is false for the socket data plane.
	DataPlane func(c *config.Config, isKernel bool) []Result
	// Host checks what the part needs on this host. It runs after the checks of the interfaces.
	Host func(c *config.Config) []Result
	// Health checks the current state of this host. It runs last, before doctor asks the daemon.
	Health func(ctx context.Context, c *config.Config) []Result
}

// app is one invocation of rollcall doctor.
type app struct {
	*command.App
	parts []Part
}

// Commands returns rollcall doctor, with the checks of the given parts.
func Commands(shared *command.App, parts ...Part) []*cobra.Command {
	a := &app{App: shared, parts: parts}
	return command.InGroup(command.GroupSetUp, a.doctorCommand())
}

func (a *app) checkPartsOnDataPlane(c *config.Config, isKernel bool) (found []Result) {
	for _, part := range a.parts {
		if part.DataPlane != nil {
			found = append(found, part.DataPlane(c, isKernel)...)
		}
	}
	return found
}

func (a *app) checkPartsOnHost(c *config.Config) (found []Result) {
	for _, part := range a.parts {
		if part.Host != nil {
			found = append(found, part.Host(c)...)
		}
	}
	return found
}

func (a *app) checkHealth(ctx context.Context, c *config.Config) (found []Result) {
	for _, part := range a.parts {
		if part.Health != nil {
			found = append(found, part.Health(ctx, c)...)
		}
	}
	return found
}
