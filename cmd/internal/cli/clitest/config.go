package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// WriteFile writes a file into a temporary directory, and returns its path.
func WriteFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Configuration returns the configuration of cn001, with the given key file and interface.
func Configuration(key, device string) string {
	return fmt.Sprintf(`cluster = "tofu"
node = "cn001"
interfaces = [%q]
attach = "socket"
key_file = %q
founders = "cn001"
contacts = ["127.0.0.1:7746"]
rpc = "127.0.0.1:7746"
[[group]]
id = 0
nodes = "cn[001-004]"
`, device, key)
}
