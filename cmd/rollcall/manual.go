//go:build manual

package main

import (
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/packaging/manual"
)

func init() { manual.Write(command.Tree(commands), "1") }
