package vms

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// waitTimeout limits each command and each wait. It is long enough for a busy host.
const waitTimeout = 3 * time.Minute

// service is the script that each VM runs. It sends frames from a spoofed address, echoes each line that is typed at
// the console, and runs rollcalld.
const service = `#!/bin/sh
ip address add 10.79.0.99/24 dev eth0
ping -c 1 -W 1 -I 10.79.0.99 10.79.0.254
ip address del 10.79.0.99/24 dev eth0
while read -r line; do echo "heard $line"; done </dev/ttyS0 >/dev/ttyS0 &
exec rollcalld --http :7747
`

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == standInName {
		fmt.Fprintln(os.Stderr, runStandIn(os.Args[1:]))
		os.Exit(1)
	}
	labtest.Main(m.Run)
}

// standInDir returns a directory in which the users of VMs find this program under standInName.
var standInDir = sync.OnceValues(func() (string, error) {
	dir := filepath.Join(labtest.Dir(), "stand-in")
	self, err := os.ReadFile("/proc/self/exe")
	return dir, errors.Join(err, os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, standInName), self, 0o755))
})

// host is the first node of a lab. Commands run in its network namespace.
type host struct {
	*testing.T
	*netlab.Network
	lab    *cluster.Cluster
	name   string
	dir    string // dir contains the node's files.
	images string // images is the directory of the files that VMs may boot.
}

// startHost starts a lab with a single node, which is a VM host.
func startHost(t *testing.T) *host {
	t.Helper()
	return startLab(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}})
}

// startLab starts a lab with the given options, waits for its daemons, and returns its first node.
func startLab(t *testing.T, o cluster.Options) *host {
	t.Helper()
	h := buildLab(t, o)
	labtest.Start(t, h.lab)
	h.must(kernel(t).Node(t.Context(), h.images, service))
	return h
}

// startLabWithoutImages is like startLab, but provides no kernel and no initramfs for VMs. Its guests take little CPU
// time, so the test runs in parallel with others.
func startLabWithoutImages(t *testing.T, o cluster.Options) *host {
	t.Helper()
	t.Parallel()
	h := buildLab(t, o)
	labtest.Start(t, h.lab)
	return h
}

// buildLab creates a lab without starting it, and returns its first node. No VM may survive the lab.
func buildLab(t *testing.T, o cluster.Options) *host {
	t.Helper()
	must.Suite(t, "site", "vms-debian13")
	// With the lab's default interval, a stall of this host for 50 ms could remove a node, and so restart its VMs.
	o.Interval = cmp.Or(o.Interval, 100*time.Millisecond)
	lab, err := cluster.Build(labtest.Prepare(t, o))
	must.Do(t, err)
	first := lab.Nodes()[0]
	t.Cleanup(func() {
		labtest.Remove(t, lab)
		if left := guestsBelow(filepath.Dir(first.Dir)); left != nil {
			t.Errorf("the VMs %v have outlived their lab", left)
		}
	})
	must.Do(t, os.MkdirAll(lab.Images(), 0o755))
	return &host{T: t, Network: lab.Network(), lab: lab, name: first.Name, dir: first.Dir, images: lab.Images()}
}

// kernel returns the kernel for the VMs.
func kernel(t *testing.T) *machine.Kernel {
	t.Helper()
	cache := os.Getenv("ROLLCALL_VM")
	if cache == "" {
		cache = t.TempDir()
	}
	k, err := machine.Fetch(t.Context(), cache, "6.1")
	must.Do(t, err)
	return k
}

func (h *host) must(err error) {
	h.Helper()
	must.Do(h, err)
}

// run runs a command in the host's network namespace and returns its output. If the command fails, the output includes
// standard error.
func (h *host) run(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(h.Context(), waitTimeout)
	defer cancel()
	var out, output bytes.Buffer
	c := h.command(ctx, name, args...)
	c.Stdout, c.Stderr = &out, &output
	err := h.Start(h.name, c)
	if err == nil {
		err = c.Wait()
	}
	if err != nil {
		out.Write(output.Bytes())
	}
	return out.String(), err
}

func (h *host) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, name, args...)
	c.Env = append(os.Environ(), "ROLLCALL_SOCKET="+h.dir+"/rollcall.sock")
	return c
}

func (h *host) mustRun(name string, args ...string) string {
	h.Helper()
	out, err := h.run(name, args...)
	if err != nil {
		h.Fatalf("%s: %s %s: %v: %s", h.name, name, strings.Join(args, " "), err, out)
	}
	return out
}

func (h *host) rollcall(args ...string) string {
	h.Helper()
	return h.mustRun(labtest.Command("rollcall"), args...)
}

// expectRefusal runs a rollcall command that must fail with a message that contains why.
func (h *host) expectRefusal(why string, args ...string) {
	h.Helper()
	out, err := h.run(labtest.Command("rollcall"), args...)
	if err == nil || !strings.Contains(out, why) {
		h.Errorf("rollcall %s: %v: %s\nwant %s", strings.Join(args, " "), err, out, why)
	}
}

// startVMD starts rollcall-vmd on the named nodes, or on this host if there are none. If the lab has shared storage, it
// waits until the nodes can use it. The returned function stops rollcall-vmd.
func (h *host) startVMD(names ...string) (end func()) {
	h.Helper()
	if names == nil {
		names = []string{h.name}
	}
	h.must(h.lab.StartVMD(names...))
	h.Cleanup(func() {
		for _, name := range names {
			n, err := h.lab.Node(name)
			h.must(err)
			if output, err := os.ReadFile(n.VMDLog()); h.Failed() {
				h.Logf("rollcall-vmd of %s: %v\n%s", name, err, output)
			}
		}
	})
	if h.lab.Options().Disks {
		h.awaitSharedStorage(names)
	}
	return func() {
		h.Helper()
		h.must(h.lab.StopVMD(names...))
	}
}

// awaitSharedStorage waits until each of the named hosts has confirmed the shared storage and has passed the lock test.
// The host that starts first does so only at its second probe. Until its first report, `rollcall check` prints OK.
func (h *host) awaitSharedStorage(names []string) {
	h.Helper()
	for _, name := range names {
		h.poll(name+" has passed the lock test", func() string {
			stamp, err := os.ReadFile(filepath.Join(filepath.Dir(h.images), "disks", h.lab.Options().Lab, "locks", name))
			if bytes.Contains(stamp, []byte(`"works":true`)) {
				return ""
			}
			return fmt.Sprintf("its lock file contains %q: %v", stamp, err)
		})
	}
}

// startProcess starts a long-running program, which is stopped by the returned function or at the end of the test.
func (h *host) startProcess(name string, args ...string) (end func()) {
	h.Helper()
	c := h.command(context.Background(), name, args...)
	node, err := h.lab.Node(h.name)
	h.must(err)
	c.Env = append(c.Env, node.EnvMarker()) // The lab then finds the VMs that the program leaves running.
	var output bytes.Buffer
	c.Stdout, c.Stderr = &output, &output
	h.must(h.Start(h.name, c))
	stopped := false
	end = func() {
		if stopped {
			return
		}
		stopped = true
		_ = c.Process.Signal(syscall.SIGTERM)
		if err := c.Wait(); err != nil || h.Failed() {
			h.Logf("%s of %s: %v\n%s", name, h.name, err, output.String())
		}
	}
	h.Cleanup(end)
	return end
}

// awaitCluster polls the status of a virtual cluster until cond holds, and returns that status.
func (h *host) awaitCluster(what, name string, cond func(*publish.VirtualCluster) bool) (c *publish.VirtualCluster) {
	h.Helper()
	h.poll(what, func() string {
		out := h.rollcall("vc", "show", name, "-o", "json", "-t", "30s")
		c = new(publish.VirtualCluster)
		if err := json.Unmarshal([]byte(out), c); err != nil {
			h.Fatalf("%v in %s", err, out)
		}
		if cond(c) {
			return ""
		}
		return out
	})
	return c
}

func (h *host) poll(what string, check func() string) {
	h.Helper()
	labtest.Poll(h, waitTimeout, what+" (seen from "+h.name+")", check)
}

// discard powers the VMs of virtual clusters off and deletes them. It then deletes the given number of retained disks.
func (h *host) discard(names string, disks int) {
	h.Helper()
	h.rollcall("vc", "stop", names, "--shutdown", "0")
	for name := range strings.SplitSeq(names, ",") {
		h.awaitCluster("it is off", name, isReleased)
	}
	h.rollcall("vc", "delete", names)
	h.poll("the disks are retained and deleted", func() string {
		d, err := h.lab.Nodes()[0].Client().RetainedDisks(h.Context())
		h.must(err)
		for _, disk := range d.Disks {
			h.rollcall("vc", "disks", "delete", disk.Name)
			disks--
		}
		return onlyIf(disks != 0, fmt.Sprint(disks, " disks are missing"))
	})
}

// awaitCleanup waits until this host has no VM directories and no tap devices.
func (h *host) awaitCleanup() {
	h.Helper()
	h.poll("all VMs are cleaned up", func() string {
		left, err := os.ReadDir(h.dir + "/vmd")
		h.must(err)
		taps := h.mustRun("sh", "-c", "ip -o link | grep ' vm[0-9]' || true")
		if len(left) == 0 && taps == "" {
			return ""
		}
		return fmt.Sprint(left, taps)
	})
}
