package vm

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

// bondedNodes is a guest with the three nodes of testdata/bonds.sh. It keeps virtual time, so the results do not depend
// on the load of this host.
type bondedNodes struct {
	*testing.T
	ctx   context.Context
	guest *machine.Alone
}

// bootBondedNodes builds the nodes with the given arguments of the script. It starts no daemon.
func bootBondedNodes(t *testing.T, setup string) *bondedNodes {
	kernel := kernelOf(t, "6.1").WithModules("bonding", "bridge", "8021q", "vrf")
	t.Parallel()
	ip, err := exec.LookPath("ip")
	must.Do(t, err)
	libraries, err := exec.Command("ldd", ip).Output()
	must.Do(t, err)
	files := machine.Files{"/opt/ip": ip, "/opt/bonds.sh": "testdata/bonds.sh"}
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		files[library] = library
	}
	for _, binary := range []string{"rollcall", "rollcalld"} {
		files["/bin/"+binary] = filepath.Join(binaries, binary)
	}
	ctx, cancel := beforeDeadline(t)
	t.Cleanup(cancel)
	b := &bondedNodes{T: t, ctx: ctx}
	b.guest, err = kernel.BootAlone(ctx, files)
	must.Do(t, err)
	t.Cleanup(func() { b.guest.Close() })
	b.shell("sh /opt/bonds.sh " + setup)
	return b
}

// shell runs a script, which must succeed, and returns its output.
func (b *bondedNodes) shell(script string) string {
	b.Helper()
	out, err := b.guest.Run(b.ctx, "sh", "-euc", script)
	if err != nil {
		logs, _ := b.guest.Run(b.ctx, "sh", "-c", "tail /run/n?/log")
		b.Fatalf("%s: %v\n%s\n%s\nthe console:\n%s", script, err, out, logs, b.guest.Console())
	}
	return out
}

// bondScenario starts the daemons and waits for longer than a finding needs. It then fails and repairs each port of the
// leader and of a member. Virtual time races ahead between two commands, so the scenario must be a single one.
const bondScenario = `
for i in 1 2 3; do on $i rollcalld --config /run/n$i/conf >/run/n$i/log 2>&1 & done
timeout 120 sh -c 'until on 1 rollcall wait "n[1-3]" alive -t 5s; do sleep 1; done' >/dev/null 2>&1
sleep 45
for port in p1a p1b p3a p3b; do
	/opt/ip link set $port down; sleep 3
	/opt/ip link set $port up; sleep 5
done
for i in 1 2 3; do on $i rollcall status; on $i rollcall stats | grep frames; on $i rollcall -o json events; done
on 1 rollcall wait "n[1-3]" alive -t 1s
kill $(pidof rollcalld)`

// TestBonds runs a cluster with the default settings on each mode of Linux's bonding driver, and on devices above a
// bond. No node may lose its lease, or be removed or degraded.
func TestBonds(t *testing.T) {
	for _, setup := range []string{
		"balance-rr", "active-backup", "balance-xor", "broadcast", "802.3ad", "balance-tlb", "balance-alb",
		"802.3ad vlan", "802.3ad bridge", "balance-alb vlan", "balance-alb bridge",
	} {
		t.Run(setup, func(t *testing.T) {
			out := bootBondedNodes(t, setup).shell(bondScenario)
			events := regexp.MustCompile(`"kind":"(\w+)"`).FindAllStringSubmatch(out, -1)
			isExpected := len(events) > 0 && !strings.Contains(out, `"removed":["`)
			for _, e := range events {
				isExpected = isExpected && (e[1] == "founded" || e[1] == "installed")
			}
			if !isExpected || strings.Count(out, "kernel tc") != 3 {
				t.Errorf("the nodes lost a lease or a member, got a finding, or did not use the kernel:\n%s", out)
			}
		})
	}
}

// startAndStop starts the daemon of n1 behind a prefix, and prints its status once it has bootstrapped the cluster.
// It then runs a command, prints the status again, and stops the daemon.
const startAndStop = `
on 1 %s rollcalld --config /run/n1/conf >/run/n1/log 2>&1 &
timeout 60 sh -c 'until on 1 rollcall wait n1 alive -t 5s; do sleep 1; done' >/dev/null 2>&1
on 1 rollcall status; on 1 rollcall doctor || true
%s
sleep 2; echo AFTERWARDS; on 1 rollcall status
kill $(pidof rollcalld); wait`

// TestDoubtfulInterfacesAreNamed changes one node step by step. The daemon must start whenever it can run, and both
// its status and doctor must name each fault.
func TestDoubtfulInterfacesAreNamed(t *testing.T) {
	b := bootBondedNodes(t, "balance-tlb vlan")
	const ip = "/opt/ip -n n1 "
	const spoilTLB, repairTLB = ip + "link set bond0 type bond all_slaves_active 0; ", ip + "link set bond0 type bond all_slaves_active 1"
	const inVRF = "interface alb belongs to the VRF red"
	for _, step := range []struct{ change, prefix, want, repair string }{
		{change: spoilTLB, want: "interface top: the balance-tlb bond bond0 drops", repair: repairTLB},
		{change: spoilTLB + ip + "address flush top; " + ip + "link add br0 up type bridge; " + ip + "link set top master br0; " +
			ip + "address add 10.9.0.1/24 dev br0", want: "interface br0: the balance-tlb bond bond0 drops", repair: repairTLB},
		{change: ip + "link del br0; " + ip + "link add alb up type bond mode balance-alb; " + ip + "address add 10.9.0.1/24 dev alb; " +
			`sed -i '1i attach = "generic"' /run/n1/conf`, want: "the balance-alb bond alb, so the node uses TC"},
		{change: "sed -i s/generic/native/ /run/n1/conf", want: "the balance-alb bond alb, so the node uses TC"},
		{change: ip + "link add red up type vrf table 10; " + ip + "link set alb master red; " +
			"mkdir /run/cgroup; mount -t cgroup2 none /run/cgroup", prefix: "/opt/ip vrf exec red", want: inVRF},
	} {
		b.shell(step.change)
		before, after, _ := strings.Cut(b.shell(fmt.Sprintf(startAndStop, step.prefix, step.repair)), "AFTERWARDS")
		if strings.Count(before, step.want) != 2 || !strings.Contains(before, "kernel tc") {
			t.Errorf("the node does not use TC, or status or doctor lacks %q:\n%s", step.want, before)
		}
		if advice := strings.TrimPrefix(step.repair, ip); advice != "" && strings.Count(before, "`ip "+advice+"`") != 2 {
			t.Errorf("status or doctor does not recommend %s:\n%s", step.repair, before)
		}
		if step.repair != "" && strings.Contains(after, step.want) {
			t.Errorf("the warning outlasts its cause:\n%s", after)
		}
	}
	for _, command := range []string{"rollcalld --config /run/n1/conf", "rollcall doctor"} {
		if out := b.shell("! on 1 timeout 60 " + command + " 2>&1"); !strings.Contains(out, inVRF) {
			t.Errorf("outside the VRF, the output of %s lacks %q:\n%s", command, inVRF, out)
		}
	}
}
