package vm

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

const configuration = `
cluster    = "vm"
interfaces = ["eth0"]
founders   = "n[1-3]"
interval   = "100ms"
rounds     = 5
found_wait = "2s"
quarantine = 0

[[group]]
id    = 0
name  = "group0"
nodes = "n[1-3]"
`

// What the configuration says, and what an emulated processor may need beside, to decide and to install.
const (
	interval = 100 * time.Millisecond
	rounds   = 5
	emulated = 2 * time.Second
)

// daemon starts one, and waits until all agree. That there is a socket is no event for a shell.
const daemon = `rollcalld >/dev/console 2>&1 &
until [ -S /run/rollcall/rollcall.sock ]; do usleep 50000; done
rollcall wait 'n[1-3]' alive`

// TestKernel has three machines of each kernel live through everything, since to boot them takes longest.
func TestKernel(t *testing.T) {
	for _, series := range []string{"6.1", "6.12"} {
		t.Run(series, func(t *testing.T) {
			g := found(t, series)
			t.Run("programs load", g.loads)
			t.Run("kernels answer", g.answers)
			t.Run("a starved member stays", func(t *testing.T) { g.starve(t, false, "950000") })
			t.Run("a starved leader stays without throttling", func(t *testing.T) { g.starve(t, true, "-1") })
			t.Run("a killed node goes and comes back", g.lose)
		})
	}
}

// group is a standing group of three machines.
type group struct {
	*rig
	machines []*machine.Machine
}

func found(t *testing.T, series string) *group {
	kernelOf(t, series)
	dir := t.TempDir()
	key, config := filepath.Join(dir, "cluster.key"), filepath.Join(dir, "rollcall.toml")
	if out, err := exec.Command(binaries+"/rollcall", "keygen", key).CombinedOutput(); err != nil {
		t.Fatalf("make a key: %v: %s", err, out)
	}
	if err := os.WriteFile(config, []byte(configuration), 0o644); err != nil {
		t.Fatal(err)
	}
	files := machine.Files{"/etc/rollcall/cluster.key": key, "/etc/rollcall/rollcall.toml": config}
	for _, name := range []string{"rollcalld", "rollcall", "cpuhog", "kernel.test", "fence.test"} {
		files["/bin/"+name] = filepath.Join(binaries, name)
	}
	g := &group{rig: stand(t, series, files)}
	for number := 1; number <= 3; number++ {
		g.machines = append(g.machines, g.boot(number))
	}
	g.each(g.machines, "sh", "-c", daemon)
	return g
}

// loads has the kernel's verifier judge all programs.
func (g *group) loads(t *testing.T) {
	for binary, test := range map[string]string{"kernel.test": "TestProgramsLoad", "fence.test": "TestFenceDropsSpoofedPackets"} {
		out := g.run(t, g.machines[0], "env", "ROLLCALL_REQUIRE_BPF=1", binary, "-test.v", "-test.run=^"+test+"$")
		if !strings.Contains(out, "--- PASS: "+test) {
			t.Errorf("no %s: %s", test, out)
		}
	}
}

// answers has daemons be needed neither for answers nor for beats.
func (g *group) answers(t *testing.T) {
	for _, m := range g.machines {
		s := ask[publish.StatusDocument](t, g.rig, m, "status")
		if s.Attach != "native" && s.Attach != "tc" || s.Pacing.Pacer != "kernel" {
			t.Errorf("%s answers by %s, and keeps its beat by %s: %v, %s",
				m.Name, s.Attach, s.Pacing.Pacer, s.Refused, s.Pacing.Refused)
		}
	}
}

// roles gives the machine that leads, and the number of one that does not.
func (g *group) roles(t *testing.T) (leader *machine.Machine, member int) {
	t.Helper()
	s := ask[publish.StatusDocument](t, g.rig, g.machines[0], "status")
	lead := slices.IndexFunc(g.machines, func(m *machine.Machine) bool { return m.Name == s.Leader })
	if lead < 0 {
		t.Fatalf("nobody leads: %+v", s)
	}
	return g.machines[lead], (lead+1)%len(g.machines) + 1
}

// removals are the changes that took a node out, as one machine recorded them.
func (g *group) removals(t *testing.T, m *machine.Machine, node string) []publish.EventDocument {
	t.Helper()
	events := lines[publish.EventDocument](t, g.run(t, m, "rollcall", "events", "-o", "json", "--kind", "installed"))
	return slices.DeleteFunc(events, func(e publish.EventDocument) bool { return !slices.Contains(e.Removed, node) })
}

// starve takes the only processor of a member, or of the leader, away from everything for a while, and has it not be
// removed. The machines themselves may stand still: where that explains a removal, nothing is shown, and it is tried
// again.
func (g *group) starve(t *testing.T, leads bool, realtime string) {
	for range 3 {
		witness, number := g.roles(t)
		starved := g.machines[number-1]
		if leads {
			witness, starved = starved, witness
		}
		before := len(g.removals(t, witness, starved.Name))
		watched := make(chan string)
		go func() { watched <- g.run(t, witness, "cpuhog", "90", "7s", "5ms") }()
		looped := g.run(t, starved, "sh", "-c", "echo "+realtime+" >/proc/sys/kernel/sched_rt_runtime_us; cpuhog 60 6s")
		stalls := append(lines[Stall](t, looped), lines[Stall](t, <-watched)...)
		g.run(t, witness, "rollcall", "wait", "n[1-3]", "alive")

		removed := g.removals(t, witness, starved.Name)[before:]
		if len(removed) == 0 {
			return
		}
		for _, e := range removed {
			if !slices.ContainsFunc(stalls, func(s Stall) bool { return s.explains(e.At, interval, rounds) }) {
				t.Fatalf("%s removed %s, which lived: %s %+v; machines stood still: %v",
					witness.Name, starved.Name, e.Why, e.Evidence, stalls)
			}
		}
		t.Logf("%s was removed while machines stood still: %v", starved.Name, stalls)
	}
	t.Error("the host is too busy to tell whether live nodes are removed")
}

// lose takes the power from a member, and has the others go on without it; then it boots, and is a member again.
func (g *group) lose(t *testing.T) {
	leader, number := g.roles(t)
	member := g.machines[number-1]
	member.Kill()
	for _, m := range g.machines {
		if m != member {
			g.run(t, m, "rollcall", "wait", member.Name, "gone")
		}
	}
	removed := g.removals(t, leader, member.Name)
	last := removed[len(removed)-1]
	took := time.Duration(last.InstallNS - last.LastEvidenceNS)
	if most := (rounds+1)*interval + emulated; took > most {
		t.Errorf("%s was gone after %v, at most %v was promised", member.Name, took, most)
	}
	t.Logf("%s was gone after %v", member.Name, took)
	g.machines[number-1] = g.boot(number)
	g.run(t, g.machines[number-1], "sh", "-c", daemon)
}
