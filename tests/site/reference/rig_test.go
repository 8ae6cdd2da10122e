package reference

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
	"rollcall/tests/vm/remote"
)

const (
	head = "head1"
	// victim is the node that fails alone. It is always the same one, because the Slurm service's rate limit would
	// hold a second node.
	victim = "cn003"
	// timeout limits each command and each wait. It allows for a boot of all hosts on a busy computer.
	timeout = 15 * time.Minute
	// pollInterval is long, because each command costs much CPU time under emulation.
	pollInterval = 3 * time.Second

	// cpu has neither AVX nor fast string instructions, which are slow under emulation.
	cpu = "Westmere"
	// parameters turns off the kernel's hardening and self-tests, which are slow too. On a busy computer, a unit can
	// need more than the 90 s that systemd allows by default.
	parameters = "lsm=capability audit=0 init_on_alloc=0 rodata=off nokaslr norandmaps noreplace-smp nowatchdog cryptomgr.notests " +
		"transparent_hugepage=never systemd.unit=multi-user.target systemd.default_timeout_start_sec=900"
)

var (
	computeNodes = []string{"cn001", "cn002", "cn003"}
	allNodes     = append([]string{head}, computeNodes...)
)

// site holds the VMs, and switches their power.
type site struct {
	*testing.T
	*images
	network         *machine.Network
	initramfs, disk string // These are the head node's files.
	newImage        string // newImage is the compute nodes' image after the upgrade.
	consoles        string // consoles is the directory of the console logs.
	began           time.Time

	oldPackage, newPackage string // These are the paths of the Debian packages.
	// restartTime is how long a job needed to restart with the site's daemons, or 0 until crashNode has measured that.
	restartTime time.Duration

	mu      sync.Mutex
	image   string                      // image is the file that a compute node gets at its next boot.
	running map[string]*machine.Machine // running holds the hosts that are switched on, by name.
}

// newSite returns a site whose hosts are switched off.
func newSite(t *testing.T, cache, oldPackage, newPackage string) *site {
	s := &site{T: t, began: time.Now(), images: newImages(t, cache), consoles: t.TempDir(), running: map[string]*machine.Machine{}}
	s.oldPackage, s.newPackage = oldPackage, newPackage
	s.initramfs, s.disk = s.buildHead(t, oldPackage, newPackage)
	s.image, s.newImage = s.buildCompute(t, oldPackage, newPackage), s.buildCompute(t, newPackage)
	var err error
	s.network, err = machine.NewNetwork(fmt.Sprintf("rc-site%d", os.Getpid()))
	must.Do(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			s.showLogs()
		}
		must.Do(t, s.network.Close())
	})
	return s
}

// note logs an event with the time since the start of the test.
func (s *site) note(format string, args ...any) {
	s.Helper()
	s.Logf("%v: %s", time.Since(s.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// upgradeImage makes the compute nodes boot with the new package from now on.
func (s *site) upgradeImage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.image = s.newImage
}

// powerOn starts the hosts that are off. It does not wait until they are up.
func (s *site) powerOn(nodes ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range nodes {
		if s.running[node] != nil {
			continue
		}
		o := machine.Options{
			Number: 1 + slices.Index(allNodes, node), Name: node, Cards: []string{"igb"}, Megabytes: 1536,
			OwnSession: true, CPU: cpu, Parameters: parameters, Kernel: s.kernel, Initramfs: s.image, Log: filepath.Join(s.consoles, node),
		}
		switch node {
		case head:
			o.Initramfs, o.Disk = s.initramfs, s.disk
		case "cn003":
			o.Cards = []string{"igb,addr=4", "igb,addr=8"} // The virtual functions of each card need two PCI slots.
		}
		m, err := s.network.Start(o)
		if err != nil {
			return err
		}
		s.running[node] = m
	}
	return nil
}

// powerOff cuts the power of the hosts simultaneously.
func (s *site) powerOff(nodes ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var killed sync.WaitGroup
	for _, node := range nodes {
		if m := s.running[node]; m != nil {
			killed.Go(m.Kill)
			delete(s.running, node)
		}
	}
	killed.Wait()
}

// reboot shuts a host down gracefully, and boots it again. It does not wait until the host is up.
func (s *site) reboot(node string) {
	s.Helper()
	m := s.machineOf(node)
	_, err := s.try(node, "systemctl reboot", nil) // The shutdown may end the command server before it replies.
	select {
	case <-m.Exited():
	case <-time.After(timeout):
		s.Fatalf("%s has not shut down after %v: %v", node, timeout, err)
	}
	s.note("%s has shut down", node)
	s.powerOff(node)
	must.Do(s, s.powerOn(node))
}

// machineOf returns nil if the host is off.
func (s *site) machineOf(node string) *machine.Machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[node]
}

// servePower carries out the requests of wwctl until the head node loses power.
func (s *site) servePower() {
	s.run(head, "install -d -o slurm /run/bmc; mkfifo /run/bmc/request /run/bmc/reply; chown slurm /run/bmc/*")
	m := s.machineOf(head)
	var serving sync.WaitGroup
	s.Cleanup(serving.Wait)
	serving.Go(func() {
		for {
			request, err := m.Run(s.Context(), "cat", "/run/bmc/request")
			if err != nil {
				return
			}
			s.note("wwctl power %s", strings.TrimSpace(request))
			if words := strings.Fields(request); words[0] == "off" {
				s.powerOff(words[1:]...)
			} else if err := s.powerOn(words[1:]...); err != nil {
				s.Error(err)
			}
			_, _ = m.Run(s.Context(), "sh", "-c", "echo >/run/bmc/reply") // The next request reports any error.
		}
	})
}

// try runs a script as root on a host, and returns its output with standard error.
func (s *site) try(node, script string, input []byte) (string, error) {
	m := s.machineOf(node)
	if m == nil {
		return "", fmt.Errorf("%s is switched off", node)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	out, err := m.RunCommand(ctx, remote.Command{Args: []string{"sh", "-ec", "exec 2>&1; " + script}, Input: input})
	return strings.TrimSpace(out), err
}

// run runs a script that must succeed.
func (s *site) run(node, script string) string {
	s.Helper()
	out, err := s.try(node, script, nil)
	must.Do(s, err)
	return out
}

// runOn runs a script that must succeed on several hosts concurrently, and returns their outputs.
func (s *site) runOn(nodes []string, script string) []string {
	s.Helper()
	outputs, errs := make([]string, len(nodes)), make([]error, len(nodes))
	var finished sync.WaitGroup
	for i, node := range nodes {
		finished.Go(func() { outputs[i], errs[i] = s.try(node, script, nil) })
	}
	finished.Wait()
	must.Do(s, errors.Join(errs...))
	return outputs
}

// runAsUser runs a script that must succeed on the head node, as the ordinary user and with the environment of a login.
func (s *site) runAsUser(script string) string {
	s.Helper()
	const login = "cd /home/user1; setpriv --reuid user1 --regid user1 --init-groups --reset-env bash -e"
	out, err := s.try(head, login, []byte(script))
	must.Do(s, err)
	return out
}

// write creates a file on a host.
func (s *site) write(node, path, mode, content string) {
	s.Helper()
	_, err := s.try(node, fmt.Sprintf("cat >%[1]s; chmod %[2]s %[1]s", path, mode), []byte(content))
	must.Do(s, err)
}

// await repeats a script on the head node until it succeeds with the wanted output.
func (s *site) await(script, want string) {
	s.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(pollInterval) {
		out, err := s.try(head, script, nil)
		if err == nil && out == want {
			return
		}
		if time.Now().After(deadline) {
			s.Fatalf("after %v, %s prints %q, want %q: %v", timeout, script, out, want, err)
		}
	}
}

// query returns the JSON output of a rollcall command.
func query[T any](s *site, node, command string) (document T) {
	s.Helper()
	const withoutNotes = " 2>notes || { cat notes; false; }" // A command names the daemons that have not answered it.
	must.Do(s, json.Unmarshal([]byte(s.run(node, "rollcall -o json "+command+withoutNotes)), &document))
	return document
}

// showLogs logs the console and the end of the journal of each host.
func (s *site) showLogs() {
	for _, node := range allNodes {
		console, _ := os.ReadFile(filepath.Join(s.consoles, node))
		s.Logf("the console of %s:\n%s", node, console[max(0, len(console)-2000):])
		if m := s.machineOf(node); m != nil {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			journal, err := m.Run(ctx, "sh", "-c", "journalctl --boot --lines 80; rollcall status; tail /home/user1/*/output; true")
			cancel()
			s.Logf("the journal of %s (error: %v):\n%s", node, err, journal)
		}
	}
}
