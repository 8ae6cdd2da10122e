package vms

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// patience bounds how long anything may take, on a busy host.
const patience = 3 * time.Minute

// service is what a machine is there for: the daemon, which finds its configuration and key. Before, it tries to use
// another's address. At its console it repeats what is typed.
const service = `#!/bin/sh
ip address add 10.79.0.99/24 dev eth0
ping -c 1 -W 1 -I 10.79.0.99 10.79.0.254
ip address del 10.79.0.99/24 dev eth0
while read -r line; do echo "heard $line"; done </dev/ttyS0 >/dev/ttyS0 &
exec rollcalld --http :7747
`

func TestMain(m *testing.M) {
	status := m.Run()
	if built != "" {
		_ = os.RemoveAll(built)
	}
	os.Exit(status)
}

var built string // folder of the commands

// build builds them, once for all tests.
var build = sync.OnceValue(func() (err error) {
	if built, err = os.MkdirTemp("", "rollcall-commands"); err != nil {
		return err
	}
	return machine.Build(context.Background(), built, "rollcall/cmd/rollcalld", "rollcall/cmd/rollcall", "rollcall/cmd/rollcall-vmd")
})

// host runs machines, as the only node of a lab.
type host struct {
	*testing.T
	*netlab.Network
	lab    *cluster.Cluster
	name   string
	dir    string // of its files
	images string // folder of what machines may boot
}

// stand makes a host whose daemon runs.
func stand(t *testing.T) *host {
	t.Helper()
	return standWith(t, cluster.Options{Nodes: 1, Machines: []string{"n01"}})
}

// standWith makes a lab whose daemons run, and gives its first node.
func standWith(t *testing.T, o cluster.Options) *host {
	t.Helper()
	if os.Getenv("ROLLCALL_SITE") == "" {
		t.Skip("needs qemu and a kernel of Debian: make test-site")
	}
	h := &host{T: t}
	h.must(build())
	var err error
	o.Lab, o.Daemon, o.Tied = fmt.Sprintf("site%d", os.Getpid()), built+"/rollcalld", true
	h.lab, err = cluster.Up(o)
	h.must(err)
	t.Cleanup(func() { h.must(h.lab.Down()) })
	node := h.lab.Nodes()[0]
	h.Network, h.name, h.dir, h.images = h.lab.Network(), node.Name, node.Dir, h.lab.Images()
	h.must(kernel(t).Node(t.Context(), h.images, service))
	h.must(h.lab.WaitForAPI(t.Context(), h.lab.Names()...))
	h.rollcall("wait", strings.Join(h.lab.Names(), ","), "alive")
	return h
}

// kernel is one that machines may boot.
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

// run runs a command in the host's network, and gives its output, with what else it said where it failed.
func (h *host) run(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(h.Context(), patience)
	defer cancel()
	var out, said bytes.Buffer
	c := h.command(ctx, name, args...)
	c.Stdout, c.Stderr = &out, &said
	err := h.Start(h.name, c)
	if err == nil {
		err = c.Wait()
	}
	if err != nil {
		out.Write(said.Bytes())
	}
	return out.String(), err
}

func (h *host) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, name, args...)
	c.Env = append(os.Environ(), "ROLLCALL_SOCKET="+h.dir+"/rollcall.sock")
	return c
}

func (h *host) does(name string, args ...string) string {
	h.Helper()
	out, err := h.run(name, args...)
	if err != nil {
		h.Fatalf("%s: %s %s: %v: %s", h.name, name, strings.Join(args, " "), err, out)
	}
	return out
}

func (h *host) rollcall(args ...string) string {
	h.Helper()
	return h.does(built+"/rollcall", args...)
}

// refuses gives an order that must fail, and say why.
func (h *host) refuses(why string, args ...string) {
	h.Helper()
	out, err := h.run(built+"/rollcall", args...)
	if err == nil || !strings.Contains(out, why) {
		h.Errorf("rollcall %s: %v: %s\nwant %s", strings.Join(args, " "), err, out, why)
	}
}

// beginHands starts rollcall-vmd, here unless others are named, and ends it when it is told to.
func (h *host) beginHands(names ...string) (end func()) {
	h.Helper()
	if names == nil {
		names = []string{h.name}
	}
	h.must(h.lab.StartVMD(names...))
	h.Cleanup(func() {
		for _, name := range names {
			n, err := h.lab.Node(name)
			h.must(err)
			if said, err := os.ReadFile(n.VMDLog()); h.Failed() {
				h.Logf("rollcall-vmd of %s: %v\n%s", name, err, said)
			}
		}
	})
	return func() {
		h.Helper()
		h.must(h.lab.StopVMD(names...))
	}
}

// beginBy starts a program that stays, and ends it with the test or when it is told to.
func (h *host) beginBy(name string, args ...string) (end func()) {
	h.Helper()
	c := h.command(context.Background(), name, args...)
	var said bytes.Buffer
	c.Stdout, c.Stderr = &said, &said
	h.must(h.Start(h.name, c))
	over := false
	end = func() {
		if over {
			return
		}
		over = true
		_ = c.Process.Signal(syscall.SIGTERM)
		if err := c.Wait(); err != nil || h.Failed() {
			h.Logf("%s of %s: %v\n%s", name, h.name, err, said.String())
		}
	}
	h.Cleanup(end)
	return end
}

// awaits looks at a virtual cluster until it is as expected.
func (h *host) awaits(what, name string, is func(*publish.VirtualCluster) bool) (c *publish.VirtualCluster) {
	h.Helper()
	h.until(what, func() string {
		out := h.rollcall("vc", "show", name, "-o", "json", "-t", "30s")
		c = new(publish.VirtualCluster)
		if err := json.Unmarshal([]byte(out), c); err != nil {
			h.Fatalf("%v in %s", err, out)
		}
		if is(c) {
			return ""
		}
		return out
	})
	return c
}

// until looks again and again at what tells nobody when it changes, until nothing is lacking.
func (h *host) until(what string, lacks func() string) {
	h.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		lack := lacks()
		if lack == "" {
			return
		}
		if time.Now().After(deadline) {
			h.Fatalf("%s: %s: not within %v: %s", h.name, what, patience, lack)
		}
	}
}

// gone expects that nothing is left of any machine here.
func (h *host) gone() {
	h.Helper()
	h.until("nothing is left", func() string {
		left, err := os.ReadDir(h.dir + "/vmd")
		h.must(err)
		taps := h.does("sh", "-c", "ip -o link | grep ' vm[0-9]' || true")
		if len(left) == 0 && taps == "" {
			return ""
		}
		return fmt.Sprint(left, taps)
	})
}
