//go:build manual

package cli

import "rollcall/cmd/internal/packaging/manual"

func init() { manual.Write(Command(), "1") }
