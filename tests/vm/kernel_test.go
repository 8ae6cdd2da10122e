package vm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

const configuration = `
cluster    = "vm"
interfaces = ["eth0"]
founders   = "n[1-3]"
prefer     = "n1"
interval   = "100ms"
rounds     = 5
found_wait = "2s"
quarantine = 0

[[group]]
id    = 0
name  = "group0"
nodes = "n[1-3]"
`

// interval and rounds repeat the configuration. emulationSlack is the extra time that an emulated CPU may need to
// decide and install a view.
const (
	interval       = 100 * time.Millisecond
	rounds         = 5
	emulationSlack = 2 * time.Second
)

// startDaemon is a script that starts rollcalld and waits until all nodes are alive. It polls for the socket, because a
// shell cannot wait for a file to appear.
const startDaemon = `rollcalld >/dev/console 2>&1 &
until [ -S /run/rollcall/rollcall.sock ]; do usleep 50000; done
rollcall wait 'n[1-3]' alive`

// TestKernel runs all scenarios on the same three VMs for each cluster, because booting takes most of the time. Each
// cluster ends with another kind of crash, because a crashed VM does not return and the group survives only one.
func TestKernel(t *testing.T) {
	must.Suite(t, "vm", "given-kernel")
	type cluster struct {
		series    []string // series names the kernel of each VM. The first VM leads, and the second is the member under test.
		lastName  string
		lastCrash func(*group, *testing.T)
	}
	clusters := []cluster{
		{[]string{"5.10", "5.10", "6.12"}, "a leader that is powered off is replaced", (*group).killLeader},
		{[]string{"6.1", "6.1", "6.1"}, "a node whose kernel panics is removed", (*group).panicMember},
		{[]string{"6.12", "6.12", "6.12"}, "a node that runs kexec is removed", (*group).kexecMember},
	}
	if *kernelImage != "" {
		clusters = clusters[:1]
		clusters[0].series = []string{givenKernel, givenKernel, givenKernel}
	}
	for _, c := range clusters {
		t.Run(c.series[0], func(t *testing.T) {
			g := bootstrap(t, c.series)
			if c.series[0] != givenKernel { // TestDataPlane loads the programs into that kernel.
				t.Run("programs load", g.checkProgramsLoad)
			}
			if c.series[0] == "5.10" || c.series[0] == givenKernel {
				t.Run("the kernel answers full-size pings", g.checkFullSizePings)
			}
			t.Run("the kernel handles heartbeats", g.checkKernelHeartbeats)
			t.Run("doctor agrees with the daemon", g.checkDoctor)
			t.Run("a starved member stays", func(t *testing.T) { g.starve(t, false, "950000") })
			t.Run("a starved leader stays without throttling", func(t *testing.T) { g.starve(t, true, "-1") })
			t.Run("a killed node is removed and rejoins", g.killAndRejoin)
			t.Run(c.lastName, func(t *testing.T) { c.lastCrash(g, t) })
		})
	}
}

// group is a running cluster of three VMs.
type group struct {
	*rig
	series   []string // series names the kernel of each VM.
	machines []*machine.Machine
}

func bootstrap(t *testing.T, series []string) *group {
	kernel := kernelOf(t, series[0])
	dir := t.TempDir()
	key, config := filepath.Join(dir, "cluster.key"), filepath.Join(dir, "rollcall.toml")
	if out, err := exec.Command(binaries+"/rollcall", "keygen", key).CombinedOutput(); err != nil {
		t.Fatalf("generate a key: %v: %s", err, out)
	}
	if err := os.WriteFile(config, []byte(configuration), 0o644); err != nil {
		t.Fatal(err)
	}
	files := machine.Files{"/etc/rollcall/cluster.key": key, "/etc/rollcall/rollcall.toml": config, "/vmlinuz": kernel.Image()}
	for _, name := range []string{"rollcalld", "rollcall", "cpuhog", "kexec", "kernel.test", "fence.test", "prober.test"} {
		files["/bin/"+name] = filepath.Join(binaries, name)
	}
	g := &group{rig: newRig(t, files), series: series}
	for i := range series {
		g.machines = append(g.machines, g.boot(i+1, series[i]))
	}
	g.runOnAll(g.machines, "sh", "-c", startDaemon)
	return g
}

// checkProgramsLoad checks that the kernel's verifier accepts all BPF programs. Before Linux 5.11 they count against
// the limit on locked memory.
func (g *group) checkProgramsLoad(t *testing.T) {
	for binary, test := range map[string]string{"kernel.test": "TestProgramsLoad", "fence.test": "TestFenceDropsSpoofedPackets"} {
		out := g.run(t, g.machines[0], "sh", "-c", "ulimit -l unlimited; ROLLCALL_REQUIRE_BPF=1 "+binary+" -test.v -test.run=^"+test+"$")
		if !strings.Contains(out, "--- PASS: "+test) {
			t.Errorf("no %s: %s", test, out)
		}
	}
}

// checkFullSizePings sends pings through a router inside the first VM, once to XDP and once to TC.
func (g *group) checkFullSizePings(t *testing.T) {
	out := g.run(t, g.machines[0], "sh", "-c",
		"ulimit -l unlimited; ROLLCALL_REQUIRE_BPF=1 prober.test -test.v -test.run='^TestFullSizePingsAreAnswered$/^(native,udp4|tc,udp6)$'")
	if strings.Count(out, "--- PASS: TestFullSizePingsAreAnswered/") != 2 {
		t.Errorf("want two tests that pass: %s", out)
	}
}

// checkKernelHeartbeats checks that the kernel, and not the daemon, sends and answers heartbeats.
func (g *group) checkKernelHeartbeats(t *testing.T) {
	for _, m := range g.machines {
		s := rollcallJSON[publish.StatusDocument](t, g.rig, m, "status")
		if s.Attach != "native" && s.Attach != "tc" || s.Pacing.Pacer != "kernel" {
			t.Errorf("%s has attach mode %s and pacer %s; refused: %v, %s",
				m.Name, s.Attach, s.Pacing.Pacer, s.Refused, s.Pacing.Refused)
		}
	}
	leader, _ := g.roles(t)
	t.Log(g.run(t, leader, "sh", "-c", "uname -r; rollcall status || true"))
}

// checkDoctor checks that doctor predicts the kernel data plane, and notices whether the kernel has BPF timers.
func (g *group) checkDoctor(t *testing.T) {
	g.run(t, g.machines[0], "sh", "-c", "mkdir -p /var/lib; : >/var/lib/rollcall.persistent") // The guest has no disk.
	out := g.run(t, g.machines[0], "rollcall", "doctor")
	hasTimers := g.series[0] != "5.10"
	if g.series[0] == givenKernel { // A vendor's release number does not show its backports.
		hasTimers = g.run(t, g.machines[0], "sh", "-c", "grep -w bpf_timer_init /proc/kallsyms || true") != ""
	}
	if !strings.Contains(out, "loaded the BPF programs") || strings.Contains(out, "no BPF timers") == hasTimers {
		t.Errorf("doctor reports on Linux %s:\n%s", g.series[0], out)
	}
}

// roles waits until the preferred first VM leads, and returns it and the number of the second VM.
func (g *group) roles(t *testing.T) (leader *machine.Machine, member int) {
	t.Helper()
	leader = g.machines[0]
	for deadline := time.Now().Add(commandTimeout); ; time.Sleep(time.Second) {
		s := rollcallJSON[publish.StatusDocument](t, g.rig, leader, "status")
		if s.Leader == leader.Name {
			return leader, 2
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s does not lead: %+v", leader.Name, s)
		}
	}
}

// removals returns the events recorded on m that removed the given node.
func (g *group) removals(t *testing.T, m *machine.Machine, node string) []publish.EventDocument {
	t.Helper()
	events := decodeAll[publish.EventDocument](t, g.run(t, m, "rollcall", "events", "-o", "json", "--kind", "installed"))
	return slices.DeleteFunc(events, func(e publish.EventDocument) bool { return !slices.Contains(e.Removed, node) })
}

// starve occupies the only CPU of a member or of the leader with a real-time loop, and checks that the node is not
// removed. The VMs themselves may stall on a busy host. If such a stall explains a removal, the attempt is repeated.
func (g *group) starve(t *testing.T, leads bool, realtime string) {
	must.Retry(t, func() string {
		witness, number := g.roles(t)
		starved := g.machines[number-1]
		if leads {
			witness, starved = starved, witness
		}
		before := len(g.removals(t, witness, starved.Name))
		watched := make(chan string)
		go func() { watched <- g.run(t, witness, "cpuhog", "90", "7s", "5ms") }()
		looped := g.run(t, starved, "sh", "-c", "echo "+realtime+" >/proc/sys/kernel/sched_rt_runtime_us; cpuhog 60 6s")
		stalls := append(decodeAll[Stall](t, looped), decodeAll[Stall](t, <-watched)...)
		g.run(t, witness, "rollcall", "wait", "n[1-3]", "alive")

		removed := g.removals(t, witness, starved.Name)[before:]
		if len(removed) == 0 {
			return ""
		}
		for _, e := range removed {
			if !slices.ContainsFunc(stalls, func(s Stall) bool { return s.explains(e.At, interval, rounds) }) {
				t.Fatalf("%s removed the live node %s: %s %+v; VM stalls: %v",
					witness.Name, starved.Name, e.Why, e.Evidence, stalls)
			}
		}
		return fmt.Sprintf("%s was removed during a VM stall: %v", starved.Name, stalls)
	})
}

// killAndRejoin powers a member off and checks that it is removed in time. It then boots the member and waits for it to
// rejoin.
func (g *group) killAndRejoin(t *testing.T) {
	leader, number := g.roles(t)
	member := g.machines[number-1]
	member.Kill()
	g.checkRemoved(t, leader, member)
	g.machines[number-1] = g.boot(number, g.series[number-1])
	g.run(t, g.machines[number-1], "sh", "-c", startDaemon)
}

// killLeader powers the leader off, and checks that the other nodes elect a successor and remove it.
func (g *group) killLeader(t *testing.T) {
	leader, _ := g.roles(t)
	leader.Kill()
	for _, m := range g.machines[1:] {
		g.run(t, m, "rollcall", "wait", leader.Name, "gone")
	}
	t.Log(g.run(t, g.machines[1], "sh", "-c", "rollcall events | tail; rollcall status || true"))
}

// panicMember makes a member's kernel panic. The VM stays powered on, with its BPF programs in memory.
func (g *group) panicMember(t *testing.T) {
	g.crashMember(t, "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger", "Kernel panic - not syncing: sysrq")
}

// kexecMember replaces a member's kernel without a shutdown. The new kernel finds no init, and halts.
func (g *group) kexecMember(t *testing.T) {
	g.crashMember(t, "dmesg -n 7; kexec /vmlinuz 'console=ttyS0 quiet no_timer_check'", "kexec_core: Starting new kernel")
}

// crashMember runs a script that ends a member's kernel, and checks that the member is removed in time. Its console
// must show the given text, and its VM must still exist.
func (g *group) crashMember(t *testing.T, script, console string) {
	leader, number := g.roles(t)
	member := g.machines[number-1]
	g.run(t, member, "sh", "-c", "(sleep 1; "+script+") >/dev/console 2>&1 &")
	g.checkRemoved(t, leader, member)
	g.awaitConsole(t, member, console)
	select {
	case <-member.Exited():
		t.Errorf("the VM of %s has exited, which is no different from a power failure", member.Name)
	default:
	}
}

// awaitConsole waits until the console of a VM shows the text. A dying kernel may print it after its removal.
func (g *group) awaitConsole(t *testing.T, m *machine.Machine, text string) {
	for deadline := time.Now().Add(commandTimeout); time.Now().Before(deadline); time.Sleep(interval) {
		if output, _ := os.ReadFile(filepath.Join(g.logs, m.Name)); strings.Contains(string(output), text) {
			return
		}
	}
	t.Errorf("the console of %s does not show %q", m.Name, text)
}

// checkRemoved checks that all other nodes remove a member that has failed, and that the leader does so in time.
func (g *group) checkRemoved(t *testing.T, leader, member *machine.Machine) {
	for _, m := range g.machines {
		if m != member {
			g.run(t, m, "rollcall", "wait", member.Name, "gone")
		}
	}
	removed := g.removals(t, leader, member.Name)
	if len(removed) == 0 {
		t.Fatalf("%s has not removed %s", leader.Name, member.Name)
	}
	last := removed[len(removed)-1]
	took := time.Duration(last.InstallNS - last.LastEvidenceNS)
	if most := (rounds+1)*interval + emulationSlack; took > most {
		t.Errorf("%s was removed after %v, want at most %v", member.Name, took, most)
	}
	t.Logf("%s was removed after %v", member.Name, took)
}
