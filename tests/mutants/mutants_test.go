package mutants

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// mutant is a variant of package control, or of rollcall-vmd, in which one rule is disabled. Its name
// describes the faulty behavior.
type mutant struct {
	name    string
	patches []patch
	// check is either a value for the oracle's -check flag, or a package and one of its tests, separated by a space.
	// The package is relative to the tests directory.
	check string
	// breaks is text that the output of the failing check must contain. For the oracle, it is also the only guarantee
	// that is checked.
	breaks  string
	opening string // opening restricts the checks walks, group-walks and search to one opening.
	run     string // run is the file in tests/sim/testdata for the check stored.
	// seeds limits the number of random runs. It should be several times the number that the check needs.
	seeds string
	from  string // from is the first seed. Set it if the seeds from 1 on take long to fail.
	// harmless inverts the expectation: the check must pass. This shows that another rule is sufficient on its own.
	harmless bool
}

// patch replaces a text that must occur exactly once in the file, inside the body of one function. The path of the file
// is relative to control.
type patch struct{ file, old, new string }

// allMutants lists the mutants of all areas.
var allMutants = slices.Concat(
	agreementMutants, leaseMutants, detectionMutants, electionMutants, joinMutants, bootstrapMutants, recoveryMutants,
	hierarchyMutants, distributionMutants, stallMutants, quarantineMutants, largeClusterMutants, vmMutants, diskMutants,
	degradedMutants, lifetimeMutants, founderMutants, headMutants, vmHostMutants, serviceMutants,
	jobMutants,
)

// oracle is the command that checks a mutant if no single test does.
const oracle = "mutants/oracle"

// TestMutants checks that the oracle or the named test detects each mutant. The seeds are the same in every run.
func TestMutants(t *testing.T) {
	must.Suite(t, "long")
	b := newBuilder(t, allMutants)
	for i, m := range allMutants {
		t.Run(strings.ReplaceAll(m.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			run, err := m.command(b)
			if err != nil {
				t.Fatal(err)
			}
			// A property test would otherwise save the mutant's counterexample in the checkout.
			run.Env = append(os.Environ(), "MUTANT="+strconv.Itoa(i+1), "RAPID_NOFAILFILE=true")
			out, err := run.CombinedOutput()
			t.Logf("%s", out)
			var exit *exec.ExitError
			switch caught := errors.As(err, &exit) && exit.ExitCode() == 1; {
			case err != nil && !caught:
				t.Fatal(err)
			case caught && m.harmless:
				t.Errorf("the mutant should be harmless, but violates %s", m.breaks)
			case !caught && !m.harmless:
				t.Error("the check did not detect the mutant")
			case caught && !strings.Contains(string(out), m.breaks):
				t.Errorf("the check failed, but its output does not contain %q", m.breaks)
			}
		})
	}
}

// command returns the command that checks the mutant. It exits with status 1 if it detects a failure.
func (m *mutant) command(b *builder) (*exec.Cmd, error) {
	pkg, test, isTest := strings.Cut(m.check, " ")
	if !isTest {
		pkg = oracle
	}
	program, err := b.program(pkg)
	if err != nil {
		return nil, err
	}
	run := exec.Command(program)
	if isTest {
		run.Dir = filepath.Join("..", pkg)
		run.Args = append(run.Args, "-test.run", "^"+test+"$")
	} else {
		run.Args = append(run.Args, "-check", m.check, "-only", m.breaks, "-opening", m.opening)
	}
	if m.run != "" {
		run.Args = append(run.Args, "-file", filepath.Join("../sim/testdata", m.run))
	}
	if m.from != "" {
		run.Args = append(run.Args, "-from", m.from)
	}
	if m.seeds != "" {
		run.Args = append(run.Args, "-seeds", m.seeds)
	}
	return run, nil
}

// TestMutantsApply checks that every patch matches the current code, and that every mutant names its expected failure.
func TestMutantsApply(t *testing.T) {
	if _, err := merge("../../control", allMutants); err != nil {
		t.Error(err)
	}
	for _, m := range allMutants {
		if m.breaks == "" {
			t.Errorf("mutant %q does not name its expected failure", m.name)
		}
	}
}

// TestStoredRunsHaveMutants checks that a mutant makes each run in tests/sim/testdata fail.
func TestStoredRunsHaveMutants(t *testing.T) {
	files, err := filepath.Glob("../sim/testdata/*.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if !slices.ContainsFunc(allMutants, func(m mutant) bool { return m.run == filepath.Base(file) }) {
			t.Errorf("no mutant shows that %s can fail", file)
		}
	}
}
