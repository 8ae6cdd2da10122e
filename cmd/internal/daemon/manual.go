//go:build manual

package daemon

import (
	"fmt"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/packaging/manual"
)

func init() {
	if len(os.Args) == 2 { // Otherwise manual.Write reports the usage error.
		dir := os.Args[1]
		example, err := os.ReadFile("cmd/internal/packaging/rollcall.toml")
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "rollcall.toml.5"), []byte(manual.Configuration(string(example))), 0o644)
		}
		if err == nil {
			err = manual.CopyDocs(".", dir)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	manual.Write(command(), "8")
}
