// Testreport runs tests, and ends each run with the numbers of tests that passed, failed, were skipped, were retried
// and were inconclusive. It names all but the passed tests, with their reasons. The Makefile and .ci/run call it:
//
//	tests/testreport/testreport.sh layer NAME COMMAND...
//	tests/testreport/testreport.sh run NAME COMMAND...
//	tests/testreport/testreport.sh summary DIRECTORY
//	tests/testreport/testreport.sh part NAME COMMAND...
//	tests/testreport/testreport.sh gate DIRECTORY
//	tests/testreport/testreport.sh select SUITE
//
// A layer is one command that prints the events of `go test -json`. Testreport prints the layer's progress, and the
// output of the tests that fail. If the command has the argument -v, it prints all output.
//
// A run is a command that starts several layers, which store their results in the directory ROLLCALL_RESULTS. Only the
// outermost run prints a summary, and a layer outside any run prints its own. A caller that sets ROLLCALL_RESULTS
// itself prints the summary with the third form. Such a caller may group layers into parts. A part that runs tests
// fails if none of them passes. The form gate is a summary that also fails each test which has run in none of its
// suites. The form select prints the packages and the flag -run for the tests that declare a suite with must.Suite.
//
// Tests report repeated attempts and the kinds of their skips in the attributes that package must defines. A test with
// subtests counts as its subtests, and also as itself if it has an outcome of its own.
//
// A layer fails if a test fails or never finishes, if a package does not build, or if no test runs. Two variables make
// it stricter. ROLLCALL_FORBID_SKIPS=1 forbids all skips but those of must.Suite and must.SkipForHost, and
// ROLLCALL_FORBID_INCONCLUSIVE=1 forbids inconclusive tests.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

const resultsVariable = "ROLLCALL_RESULTS"

// errFailed reports a failure that the output has already explained.
var errFailed = errors.New("the run failed")

// runner holds the settings of one invocation.
type runner struct {
	out      io.Writer
	policy   policy
	results  string        // results is the directory of the enclosing run, or empty if there is none.
	interval time.Duration // interval is the time between two progress lines.
}

func main() {
	r := runner{
		out:      os.Stdout,
		results:  os.Getenv(resultsVariable),
		interval: 20 * time.Second,
		policy: policy{
			forbidSkips:        os.Getenv("ROLLCALL_FORBID_SKIPS") == "1",
			forbidInconclusive: os.Getenv("ROLLCALL_FORBID_INCONCLUSIVE") == "1",
		},
	}
	err := r.dispatch(os.Args[1:])
	if err == nil {
		return
	}
	if !errors.Is(err, errFailed) {
		fmt.Fprintln(os.Stderr, "testreport:", err)
	}
	os.Exit(1)
}

func (r runner) dispatch(args []string) error {
	switch {
	case len(args) >= 3 && args[0] == "layer":
		return r.layer(args[1], args[2:])
	case len(args) >= 3 && args[0] == "run":
		return r.run(args[1], args[2:])
	case len(args) >= 3 && args[0] == "part" && r.results != "":
		return r.part(args[1], args[2:])
	case len(args) == 2 && (args[0] == "summary" || args[0] == "gate"):
		results, err := loadResults(args[1])
		if err != nil {
			return err
		}
		if args[0] == "gate" {
			results = withGate(results)
		}
		return r.summarize(results)
	case len(args) == 2 && args[0] == "select":
		selection, err := selectSuite(os.DirFS("."), args[1])
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(r.out, strings.Join(selection, " "))
		return err
	}
	return errors.New("usage: testreport layer|run NAME COMMAND... | part NAME COMMAND... (inside a run) | summary|gate DIRECTORY | select SUITE")
}
