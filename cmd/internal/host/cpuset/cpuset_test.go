package cpuset

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"rollcall/tests/must"
)

func set(t *testing.T, list string) Set {
	t.Helper()
	s, err := Parse(list)
	must.Do(t, err)
	return s
}

func TestParse(t *testing.T) {
	for list, want := range map[string]string{"": "", "0": "0", "3, 1,2": "1-3", "0-1,63-65,1023": "0-1,63-65,1023"} {
		if got := set(t, list).String(); got != want {
			t.Errorf("%q is shown as %q, want %q", list, got, want)
		}
	}
	for _, list := range []string{",", "1-", "-1", "2-1", "1024", "0x1", "1-2-3", "all"} {
		if _, err := Parse(list); err == nil {
			t.Errorf("%q was accepted", list)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("0-3,64")
	f.Fuzz(func(t *testing.T, list string) {
		parseMask(list)
		if s, err := Parse(list); err == nil && set(t, s.String()) != s {
			t.Errorf("%q changes when it is written as %q", list, s)
		}
	})
}

// testHost has 40 CPUs, of which 4 to 39 are isolated. Its bond consists of a PCI device and a virtio device.
func testHost() Host {
	root := fstest.MapFS{"sys/class/net/eth1": {Mode: fs.ModeSymlink, Data: []byte("../../devices/pci/virtio0/net/eth1")}}
	for name, text := range map[string]string{
		"sys/devices/system/cpu/online":                         "0-39",
		"sys/devices/system/cpu/nohz_full":                      "4-19",
		"sys/devices/system/cpu/isolated":                       "16-39",
		"sys/class/net/bond0/lower_eth0":                        "",
		"sys/class/net/bond0/lower_eth1":                        "",
		"sys/class/net/eth0/device/msi_irqs/70":                 "msix",
		"sys/devices/pci/msi_irqs/71":                           "msix",
		"sys/devices/pci/virtio0/net/eth1/queues/rx-0/rps_cpus": "02,00000001",
		"proc/irq/70/effective_affinity_list":                   "1",
		"proc/irq/70/smp_affinity_list":                         "0-39",
		"proc/irq/71/smp_affinity_list":                         "5-6",
	} {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return Host{root}
}

func TestDefaultAvoidsIsolatedCPUs(t *testing.T) {
	for affinity, want := range map[string]string{"0-39": "0-3", "2-20": "2-3", "30": "30"} {
		if got := testHost().Default(set(t, affinity)).String(); got != want {
			t.Errorf("with the affinity %s, the default is %s, want %s", affinity, got, want)
		}
	}
}

func TestUndisturbedExcludesReceivingCPUs(t *testing.T) {
	for _, c := range []struct{ configured, name, want string }{
		{"", "eth0", "4-39"},
		{"0", "eth0", "2-39"},
		{"100", "eth0", "4-39"}, // The daemon falls back to the default.
		{"", "bond0", "4,7-32,34-39"},
		{"", "veth0", ""}, // Any CPU may receive.
	} {
		if got := testHost().Undisturbed(set(t, c.configured), []string{c.name}).String(); got != c.want {
			t.Errorf("cpus = %q, %s: got %q, want %q", c.configured, c.name, got, c.want)
		}
	}
}

func TestNeverReceivingExcludesCPUsThatMayGetWork(t *testing.T) {
	h, rails := testHost(), []string{"bond0"}
	isolated := h.NeverReceiving(Set{}, set(t, "0"), rails)
	if !isolated.Has(7) {
		t.Fatalf("got %v, which lacks the isolated CPU 7", isolated)
	}
	if got := h.NeverReceiving(Set{}, set(t, "7"), rails); got.Has(7) {
		t.Errorf("got %v, although the daemon runs on CPU 7", got)
	}
	if got := h.NeverReceiving(set(t, "0"), set(t, "0"), rails); got != isolated || got == h.Undisturbed(set(t, "0"), rails) {
		t.Errorf("with cpus = 0: got %v, want only the isolated CPUs %v", got, isolated)
	}
}
