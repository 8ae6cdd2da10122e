//go:build manual

package cli

import "rollcall/cmd/internal/manual"

func init() {
	a := &app{environment: environment{getenv: func(string) string { return "" }}}
	manual.Write(a.root(), "1")
}
