package qemu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// A guest gets every CPU feature that its first host can provide. It must see exactly those features after a live
// migration. The flags in /proc/cpuinfo cannot ensure that, because the features also depend on KVM and on the version
// of QEMU, so this file asks QEMU for them.

// CPUModel returns the model name of the host's CPU.
func CPUModel() string { return cpuinfo("model name") }

// cpuinfo returns a field of the last CPU in /proc/cpuinfo, or "" if there is no such field.
func cpuinfo(field string) (found string) {
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == field {
			found = strings.TrimSpace(value)
		}
	}
	return found
}

// cpuArgument returns the value of QEMU's -cpu option.
func (o *Options) cpuArgument() string {
	cpu := "host"
	if o.Accelerator == Emulated {
		cpu = "max"
	}
	for _, feature := range o.hiddenFeatures {
		cpu += "," + feature + "=off"
	}
	return cpu
}

// CPUFeatures returns the sorted names of the CPU features that the guest sees.
func (m *Machine) CPUFeatures(ctx context.Context) (features []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var cpus []struct {
		Path string `json:"qom-path"`
	}
	if err := m.monitor.do(ctx, "query-cpus-fast", nil, &cpus); err != nil {
		return nil, fmt.Errorf("list the VM's CPUs: %w", err)
	}
	if len(cpus) == 0 {
		return nil, errors.New("QEMU lists no CPU for the VM")
	}
	known, err := m.knownCPUFeatures(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range known {
		enabled := false
		if err := m.monitor.do(ctx, "qom-get", map[string]any{"path": cpus[0].Path, "property": name}, &enabled); err != nil {
			return nil, fmt.Errorf("read the CPU feature %s: %w", name, err)
		}
		if enabled {
			features = append(features, name)
		}
	}
	return features, nil
}

// knownCPUFeatures returns the sorted names of the CPU features that this QEMU knows, whether or not the host has them.
func (m *Machine) knownCPUFeatures(ctx context.Context) (names []string, err error) {
	var expanded struct {
		Model struct {
			Props map[string]any `json:"props"`
		} `json:"model"`
	}
	query := map[string]any{"type": "static", "model": map[string]any{"name": "max"}}
	if err := m.monitor.do(ctx, "query-cpu-model-expansion", query, &expanded); err != nil {
		return nil, fmt.Errorf("list QEMU's CPU features: %w", err)
	}
	for name, value := range expanded.Model.Props {
		// QEMU clears apic while the guest has disabled its APIC, so that feature is part of the guest's state.
		if _, isFeature := value.(bool); isFeature && name != "apic" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// startWithCPUFeatures starts a VM whose guest sees exactly o.CPUFeatures, if those are set. If this host provides more
// features, it starts QEMU a second time with those hidden. The names on the command line thus come from the local
// QEMU, and never from the other host.
func startWithCPUFeatures(ctx context.Context, dir string, o Options, tap *os.File) (*Machine, error) {
	for {
		m, err := start(ctx, dir, o, tap)
		if err != nil || o.CPUFeatures == nil {
			return m, err
		}
		provided, err := m.CPUFeatures(ctx)
		missing, extra := without(o.CPUFeatures, provided), without(provided, o.CPUFeatures)
		switch {
		case err != nil:
		case len(missing) > 0:
			err = fmt.Errorf("the destination lacks CPU features that the guest has: %.300s", strings.Join(missing, " "))
		case len(extra) == 0:
			return m, nil
		case o.hiddenFeatures != nil:
			err = fmt.Errorf("the destination cannot hide CPU features that the guest lacks: %.300s", strings.Join(extra, " "))
		}
		if err := errors.Join(err, m.Kill()); err != nil {
			return nil, err
		}
		o.hiddenFeatures = extra
	}
}

// without returns the elements of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}
