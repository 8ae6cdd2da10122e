package labtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"rollcall/tests/lab/cluster"
)

var prebuilt = flag.String("commands", "", "run the commands in this `directory` instead of building them")

var dir string // dir holds the commands. It exists while Main runs the tests.

// Main provides a directory for the commands, runs the tests, and exits with their status. TestMain must call it,
// unless the tests run in a guest that has the commands in its PATH.
func Main(runTests func() int) {
	var err error
	if dir, err = os.MkdirTemp("", "rollcall-commands-"); err != nil {
		fmt.Fprintln(os.Stderr, "create a directory for the commands:", err)
		os.Exit(1)
	}
	status := 1
	err = collectRaces()
	if err == nil {
		status = runTests()
		err = races.take() // A process may have outlived its test.
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		status = 1
	}
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, "remove the commands:", err)
		status = 1
	}
	os.Exit(status)
}

// Dir returns the directory of the commands, which is empty until Compile or Prepare has been called.
func Dir() string {
	if dir == "" {
		panic("TestMain must call labtest.Main")
	}
	return dir
}

// Command returns the path of rollcall, rollcalld or rollcall-vmd.
func Command(name string) string { return filepath.Join(Dir(), name) }

// Compile builds the commands at its first call, and allows all users to run them.
var Compile = sync.OnceValue(func() (err error) {
	if *prebuilt != "" && cluster.DetectsRaces() {
		return errors.New("ROLLCALL_RACE=1 requires building the commands: omit -commands")
	}
	if *prebuilt != "" {
		err = os.CopyFS(Dir(), os.DirFS(*prebuilt))
	} else {
		err = cluster.Compile(Dir(), "rollcall/cmd/rollcalld", "rollcall/cmd/rollcall", "rollcall/cmd/rollcall-vmd")
	}
	if err != nil {
		return err
	}
	if out, err := exec.Command("chmod", "-R", "a+rX", Dir()).CombinedOutput(); err != nil {
		return fmt.Errorf("allow all users to run the commands: %w\n%s", err, out)
	}
	return nil
})
