package e2e

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

const python = "/usr/bin/python3"

// startPython starts a program with the module on a node. The returned function waits until the program has printed a
// text.
func (r *jobRig) startPython(node string, args ...string) (expect func(string)) {
	r.Helper()
	module, err := filepath.Abs("../../view/python")
	r.must(err)
	log, err := os.CreateTemp(r.dir, "log.")
	r.must(err)
	defer log.Close()
	cmd := exec.Command(python, append([]string{"-B"}, args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+module, "PATH="+labtest.Dir()), log, log
	r.must(r.StartOn(node, cmd))
	go func() { _ = cmd.Wait() }() // Removing the cluster ends the program.
	output := func() string { return r.read(filepath.Base(log.Name())) }
	r.Cleanup(func() {
		if r.Failed() {
			r.Logf("output of Python on %s:\n%s", node, output())
		}
	})
	return func(text string) {
		r.Helper()
		r.await("Python on "+node+" prints "+text, func() bool { return strings.Contains(output(), text) })
	}
}

// TestPythonProgramsAgreeOnSurvivors crashes n05 and then n04 within one grace period. Two programs are blocked on
// the second rail of n05, which the name service does not know, and the daemon of one has restarted. The third program
// is the manual's.
func TestPythonProgramsAgreeOnSurvivors(t *testing.T) {
	_, err := exec.LookPath(python)
	must.Need(t, "needs Python", err)
	page, err := os.ReadFile("../../docs/programs.md")
	must.Do(t, err)
	manual := string(regexp.MustCompile("(?s)```python\n(.*?)```").FindSubmatch(page)[1])
	for name, reboots := range map[string]bool{"n04 stays down": false, "n04 reboots after the first loss": true} {
		t.Run(name, func(t *testing.T) {
			r := startJobRig(t, cluster.Options{Nodes: 5, Rails: 2, Extra: `grace_period = "4s"`})
			n05, err := r.named("n01").Client().Node(r.waitContext(), "n05")
			r.must(err)
			address := netip.MustParseAddrPort(n05.Addresses[1]).Addr().String()
			const server = "import socket, time; s = socket.create_server(('', 9000)); print('ready', flush=True); time.sleep(600)"
			r.startPython("n05", "-c", server)("ready")
			survivor := append([]string{"testdata/survivor.py", address}, r.Names()...)
			expectN01, expectN02 := r.startPython("n01", survivor...), r.startPython("n02", survivor...)
			expectManual := r.startPython("n03", append([]string{"-c", manual}, r.Names()...)...)
			expectN01("blocked with 5 members True\n")
			expectN02("blocked with 5 members True\n")
			expectManual("watching in epoch")
			r.must(r.Restart("n02"))
			r.agreed(r.Names()...)

			_, err = r.Crash("n05")
			r.must(err)
			time.Sleep(time.Second) // The nodes must leave the view, and be lost, at different times.
			_, err = r.Crash("n04")
			r.must(err)
			if expectN01("freed\n"); reboots {
				r.must(r.Clear("n04"))
				r.must(r.Boot("n04"))
			}
			expectN01("freed\nthe survivors are n01 n02 n03\n")
			expectN02("freed\nthe survivors are n01 n02 n03\n")
			expectManual("n04 is lost\n")
			expectManual("n05 is lost\n")

			r.must(r.Cut(netlab.Closed, "n03"))
			r.until("n03 has no valid view", []string{"n03"}, func(s cluster.NodeState) bool { return s.View != nil && !s.View.Valid })
			r.startPython("n03", "-c", "import rollcall; print(rollcall.valid(timeout=0), rollcall.read_view().valid)")("False False\n")
		})
	}
}
