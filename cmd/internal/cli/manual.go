//go:build manual

package cli

import "rollcall/cmd/internal/manual"

func init() { manual.Write(Command(), "1") }
