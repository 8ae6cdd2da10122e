package doctor

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/softirqd"
	"rollcall/tests/must"
)

func TestDoctorChecksCPUsAndInterrupts(t *testing.T) {
	for _, c := range []struct{ cpus, irq, rps, want string }{
		{"", "3", "0", "cpus ok Rollcall may run on every CPU"},
		{"8", "3", "0", "cpus note cpus is 8, but only CPUs 0-3 are online"},
		{"0-1", "1", "1", "interrupts ok eth0 interrupts only CPUs 1"},
		{"0-1", "1-2", "0", "interrupts note eth0 interrupts CPUs 2,"},
		{"0-1", "1", "e", "interrupts note RPS passes packets of eth0 to CPUs 2-3,"},
		{"0-1", "", "0", "interrupts note found no interrupts of eth0"},
	} {
		cpus, err := cpuset.Parse(c.cpus)
		must.Do(t, err)
		found := checkCPUs(&config.Config{CPUs: cpus, Interfaces: []string{"eth0"}}, cpuset.Host{Root: fstest.MapFS{
			"sys/devices/system/cpu/online":           {Data: []byte("0-3\n")},
			"sys/class/net/eth0/device/msi_irqs/9":    {},
			"sys/class/net/eth0/queues/rx-0/rps_cpus": {Data: []byte(c.rps)},
			"proc/irq/9/effective_affinity_list":      {Data: []byte(c.irq)},
		}})
		last := found[len(found)-1]
		if got := fmt.Sprint(last.Check, " ", last.Verdict, " ", last.What); !strings.HasPrefix(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestDoctorReportsConflictWithCPUController(t *testing.T) {
	for _, c := range []struct {
		option, cgroupFile string
		priority, want     int
	}{
		{"CONFIG_RT_GROUP_SCHED=y", "cgroup.controllers", 98, 1},
		{"CONFIG_RT_GROUP_SCHED=y", "cgroup.controllers", 0, 0},
		{"CONFIG_RT_GROUP_SCHED=y", "cpu/tasks", 98, 0},
		{"# CONFIG_RT_GROUP_SCHED is not set", "cgroup.controllers", 98, 0},
	} {
		found := checkCPUController(&config.Config{Priority: c.priority}, fstest.MapFS{
			"proc/sys/kernel/osrelease":     {Data: []byte("4.18.0\n")},
			"boot/config-4.18.0":            {Data: []byte("CONFIG_CGROUPS=y\n" + c.option + "\n")},
			"sys/fs/cgroup/" + c.cgroupFile: {},
		})
		if len(found) != c.want {
			t.Errorf("%+v: %v", c, found)
		}
	}
}

func TestDoctorReportsEachRiskOnce(t *testing.T) {
	risk := softirqd.Risk{Problem: "eth0 uses threads", Remedy: "turn them off"}
	found := judgeLoad(&config.Config{Attach: "socket"}, []softirqd.Risk{risk})
	found = withoutRepeats(append(found, Result{"daemon", VerdictNote, "eth0 uses threads; turn them off", ""}))
	if len(found) != 2 || !strings.Contains(found[0].What, "the daemon answers heartbeats") ||
		found[1] != (Result{"load", VerdictNote, risk.Problem, risk.Remedy}) {
		t.Errorf("the findings are %q", found)
	}
}
