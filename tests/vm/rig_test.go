package vm

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

// commandTimeout limits each command in a VM. It is long enough for a busy host.
const commandTimeout = 2 * time.Minute

var kernelImage = flag.String("kernel", "", "run TestKernel and TestDataPlane on the kernel in this `image` file")

// givenKernel takes the place of a series, and selects the kernel that -kernel names.
const givenKernel = "given"

// binaries is the directory of the executables that the VMs get.
var binaries string

func TestMain(m *testing.M) { os.Exit(buildAndRun(m)) }

func buildAndRun(m *testing.M) int {
	if os.Getenv("ROLLCALL_VM") == "" {
		return m.Run() // No test that needs a VM can run.
	}
	dir, err := os.MkdirTemp("", "rollcall-vm-")
	if err == nil {
		defer os.RemoveAll(dir)
		binaries = dir
		err = errors.Join(
			machine.Build(context.Background(), dir, "rollcall/cmd/rollcalld",
				"rollcall/cmd/rollcall", "rollcall/tests/vm/cpuhog", "rollcall/tests/vm/kexec"),
			machine.BuildTest(context.Background(), dir+"/kernel.test", "rollcall/dataplane/kernel"),
			machine.BuildTest(context.Background(), dir+"/fence.test", "rollcall/dataplane/fence"),
			machine.BuildTest(context.Background(), dir+"/prober.test", "rollcall/cmd/internal/health/prober"),
		)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "prepare the commands:", err)
		return 1
	}
	return m.Run()
}

// rig is a network of VMs that are removed at the end of the test.
type rig struct {
	*testing.T
	*machine.Network
	files machine.Files // files lists what every VM contains.
	logs  string        // logs is the directory of the console logs and the initramfs images.
}

// kernelCache returns the directory in which kernels are kept, and puts the test into the suite vm.
func kernelCache(t *testing.T) string {
	t.Helper()
	must.Suite(t, "vm")
	cache := os.Getenv("ROLLCALL_VM")
	if cache == "" {
		t.Fatal("ROLLCALL_VM does not name a directory for the kernels; run: make test-vm")
	}
	return cache
}

// kernelOf fetches a kernel, and puts the test into the suite vm.
func kernelOf(t *testing.T, series string) *machine.Kernel {
	t.Helper()
	cache := kernelCache(t)
	if series == givenKernel {
		k, err := machine.Open(*kernelImage)
		must.Do(t, err)
		return k
	}
	k, err := machine.Fetch(t.Context(), cache, series)
	must.Do(t, err)
	return k
}

// beforeDeadline returns a context that ends in time for the test to show the console of a frozen guest.
func beforeDeadline(t *testing.T) (context.Context, context.CancelFunc) {
	if deadline, ok := t.Deadline(); ok {
		return context.WithDeadline(t.Context(), deadline.Add(-10*time.Second))
	}
	return context.WithCancel(t.Context())
}

// newRig creates a network for VMs that contain the given files.
func newRig(t *testing.T, files machine.Files) *rig {
	t.Helper()
	r := &rig{T: t, files: files, logs: t.TempDir()}
	var err error
	r.Network, err = machine.NewNetwork(fmt.Sprintf("rc-vm%d", os.Getpid()))
	r.must(err)
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			r.showLogs()
		}
	})
	return r
}

// showLogs logs the last console output of each VM.
func (r *rig) showLogs() {
	const most = 4000
	logs, _ := filepath.Glob(r.logs + "/n*")
	for _, log := range logs {
		output, _ := os.ReadFile(log)
		r.Logf("the console of %s:\n%s", filepath.Base(log), output[max(0, len(output)-most):])
	}
}

func (r *rig) must(err error) {
	r.Helper()
	must.Do(r, err)
}

// bootFiles returns a kernel and the path of its initramfs, which the first call builds.
func (r *rig) bootFiles(series string) (kernel *machine.Kernel, initramfs string) {
	r.Helper()
	kernel, initramfs = kernelOf(r.T, series), filepath.Join(r.logs, "initramfs-"+series)
	if _, err := os.Stat(initramfs); err != nil {
		r.must(kernel.Initramfs(r.Context(), initramfs, r.files))
	}
	return kernel, initramfs
}

// boot starts a VM with a kernel of the given series. The first command that is run in it waits until it is up.
func (r *rig) boot(number int, series string) *machine.Machine {
	r.Helper()
	kernel, initramfs := r.bootFiles(series)
	m, err := r.Start(machine.Options{
		Number: number, Kernel: kernel, Initramfs: initramfs, Log: filepath.Join(r.logs, fmt.Sprintf("n%d", number)),
	})
	r.must(err)
	return m
}

// run runs a command that must succeed within commandTimeout, and returns its output.
func (r *rig) run(t *testing.T, m *machine.Machine, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), commandTimeout, fmt.Errorf("timed out after %v", commandTimeout))
	defer cancel()
	out, err := m.Run(ctx, args...)
	if err != nil {
		t.Error(err)
	}
	return out
}

// runOnAll runs a command on several VMs concurrently.
func (r *rig) runOnAll(machines []*machine.Machine, args ...string) {
	r.Helper()
	var wg sync.WaitGroup
	for _, m := range machines {
		wg.Go(func() { r.run(r.T, m, args...) })
	}
	wg.Wait()
	if r.Failed() {
		r.FailNow()
	}
}

// rollcallJSON runs a rollcall command in a VM and decodes its JSON output.
func rollcallJSON[T any](t *testing.T, r *rig, m *machine.Machine, args ...string) T {
	t.Helper()
	answers := decodeAll[T](t, r.run(t, m, append([]string{"rollcall", "-o", "json"}, args...)...))
	if len(answers) != 1 {
		t.Fatalf("%s: rollcall %s printed %d documents, want 1", m.Name, strings.Join(args, " "), len(answers))
	}
	return answers[0]
}

// decodeAll decodes a sequence of JSON values.
func decodeAll[T any](t *testing.T, output string) []T {
	t.Helper()
	var all []T
	for d := json.NewDecoder(strings.NewReader(output)); ; {
		var next T
		switch err := d.Decode(&next); {
		case errors.Is(err, io.EOF):
			return all
		case err != nil:
			t.Fatalf("%v in: %s", err, output)
		}
		all = append(all, next)
	}
}
