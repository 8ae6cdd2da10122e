package daemon

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coreos/go-systemd/v22/unit"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

// The example configuration is valid, shows every key, and its commented-out values are the real defaults.
func TestExampleConfigurationShowsDefaults(t *testing.T) {
	text, err := os.ReadFile("../packaging/rollcall.toml")
	must.Do(t, err)
	as := map[string]string{"node": "cn001"}
	plain, err := config.Parse("rollcall.toml", text, as)
	must.Do(t, err)
	full, err := config.Parse("rollcall.toml", regexp.MustCompile(`(?m)^#(\w+ *= )`).ReplaceAll(text, []byte("$1")), as)
	must.Do(t, err)
	full.Profile = plain.Profile // Setting interval or rounds changes it to custom.
	for _, k := range config.Keys {
		line := regexp.MustCompile(`(?m)^#?` + k.Name + ` *= .*`).FindString(string(text))
		namesOtherDefault := strings.Contains(line, "default: ")
		if line == "" {
			t.Errorf("the example does not show %s", k.Name)
		} else if !namesOtherDefault && k.Value(full) != k.Value(plain) {
			t.Errorf("the example shows %s = %q, but the default is %q", k.Name, k.Value(full), k.Value(plain))
		}
	}
}

func TestServiceUnit(t *testing.T) {
	f, err := os.Open("../packaging/rollcalld.service")
	must.Do(t, err)
	defer f.Close()
	options, err := unit.DeserializeOptions(f)
	must.Do(t, err)
	got := map[string]string{}
	for _, o := range options {
		got[o.Section+"."+o.Name] = o.Value
	}
	for name, want := range map[string]string{
		"Unit.StartLimitIntervalSec": "0",
		"Unit.ConditionPathExists":   "", // The daemon waits for its configuration.
		"Service.Type":               "notify",
		"Service.StateDirectory":     "", // This would prevent a start on a read-only root.
		// This is the only command before the daemon, and it may fail. There is no --check, because an interface may
		// appear late and the daemon waits for it.
		"Service.ExecStartPre":             "-+/bin/mkdir -p -m 0700 /var/lib/rollcall",
		"Service.Restart":                  "always",
		"Service.RestartPreventExitStatus": "",    // A Go panic exits with 2, like an invalid configuration.
		"Service.RuntimeDirectoryPreserve": "yes", // The cached rosters must survive a restart.
		// This would prevent a start in a cgroup without a real-time budget.
		"Service.CPUSchedulingPolicy": "",
		"Service.ProtectHostname":     "", // The daemon must see changes of the host name.
		"Service.TimeoutStartSec":     strings.TrimSuffix(loadTimeout.String(), "0s") + "in",
		"Install.WantedBy":            "multi-user.target",
	} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
	line := strings.Fields(got["Service.ExecStart"])
	if len(line) == 0 || !strings.HasSuffix(line[0], "/rollcalld") {
		t.Fatalf("ExecStart is %q", line)
	}
	if err := command().ParseFlags(line[1:]); err != nil {
		t.Errorf("ExecStart: %v", err)
	}
	for _, c := range []string{"CAP_BPF", "CAP_PERFMON", "CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_SYS_NICE", "CAP_IPC_LOCK"} {
		if !strings.Contains(got["Service.CapabilityBoundingSet"], c) {
			t.Errorf("the unit does not grant %s", c)
		}
	}
}

// systemd accepts every key of the unit, and rates its sandboxing as OK.
func TestServiceUnitVerifies(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("needs the package systemd: ", err)
	}
	text, err := os.ReadFile("../packaging/rollcalld.service")
	must.Do(t, err)
	path := filepath.Join(t.TempDir(), "rollcalld.service")
	here := strings.Replace(string(text), "/usr/sbin/rollcalld", os.Args[0], 1) // The executable must exist.
	must.Do(t, os.WriteFile(path, []byte(here), 0o644))
	if out, err := exec.Command(analyze, "verify", "--man=no", path).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
	const exposed = 40 // the exposure level in tenths, within the range that systemd rates as "OK"
	if out, err := exec.Command(analyze, "security", "--offline=true", fmt.Sprint("--threshold=", exposed), path).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// settingsOfSystemd239 lists settings that systemd 239 knows. Check its manual pages before you add one.
var settingsOfSystemd239 = strings.Fields(`After AmbientCapabilities Before CapabilityBoundingSet Description Documentation
	Environment ExecReload ExecStart ExecStartPre ExecStop ExecStopPost KillMode KillSignal LimitMEMLOCK LimitNOFILE
	LimitRTPRIO LockPersonality MemoryDenyWriteExecute NoNewPrivileges NotifyAccess OOMScoreAdjust PrivateDevices PrivateTmp
	ProtectControlGroups ProtectHome ProtectKernelModules ProtectKernelTunables ProtectSystem ReadWritePaths Requires
	RequiresMountsFor Restart RestartSec RestrictAddressFamilies RestrictNamespaces RestrictRealtime RuntimeDirectory
	RuntimeDirectoryMode RuntimeDirectoryPreserve StartLimitIntervalSec
	SystemCallArchitectures SystemCallErrorNumber SystemCallFilter TimeoutStartSec TimeoutStopSec Type User WantedBy Wants
	WatchdogSec Conflicts DefaultDependencies FileDescriptorStoreMax RemainAfterExit CollectMode StandardInput
	StandardOutput`)

// The manual says what happens on systemd 239 to each setting that it may not know.
func TestUnitsWorkWithSystemd239(t *testing.T) {
	page, err := os.ReadFile("../../../docs/install.md")
	must.Do(t, err)
	units, _ := filepath.Glob("../packaging/*.service")
	if len(units) == 0 {
		t.Fatal("found no units")
	}
	for _, path := range units {
		text, err := os.ReadFile(path)
		must.Do(t, err)
		options, err := unit.DeserializeOptions(bytes.NewReader(text))
		must.Do(t, err)
		for _, o := range options {
			if !slices.Contains(settingsOfSystemd239, o.Name) && !bytes.Contains(page, []byte("`"+o.Name+"=`")) {
				t.Errorf("%s: %s= is neither in the list of old settings nor in docs/install.md", path, o.Name)
			}
		}
	}
}

// The units create their state directories, and leave the mode and the owner of existing ones to the operator.
func TestUnitsKeepExistingStateDirectories(t *testing.T) {
	units, _ := filepath.Glob("../packaging/*.service")
	prepared := 0
	for _, path := range units {
		text, err := os.ReadFile(path)
		must.Do(t, err)
		options, err := unit.DeserializeOptions(bytes.NewReader(text))
		must.Do(t, err)
		for _, o := range options {
			if o.Name == "StateDirectory" {
				t.Errorf("%s: %s= resets an existing directory", path, o.Name)
			}
			if o.Name == "ExecStartPre" {
				prepared++
				checkCreatesOnly(t, strings.TrimLeft(o.Value, "-+"))
			}
		}
	}
	if prepared != 2 {
		t.Errorf("%d units create a directory, want those of the daemon and of the Slurm service", prepared)
	}
}

// checkCreatesOnly checks that a command creates a directory in /var/lib, and does not change it if it exists.
func checkCreatesOnly(t *testing.T, command string) {
	lib := t.TempDir()
	run := func() os.FileInfo {
		c := exec.Command("sh", "-c", strings.NewReplacer("/var/lib", lib, "$$", "$").Replace(command))
		c.Env = append(os.Environ(), fmt.Sprint("USER=", os.Geteuid()))
		out, err := c.CombinedOutput()
		created, _ := filepath.Glob(lib + "/*")
		if err != nil || len(created) != 1 {
			t.Fatalf("%s: %v: %s; created %v", command, err, out, created)
		}
		info, err := os.Stat(created[0])
		must.Do(t, err)
		return info
	}
	const chosen = 0o750
	must.Do(t, os.Chmod(filepath.Join(lib, run().Name()), chosen))
	if mode := run().Mode().Perm(); mode != chosen {
		t.Errorf("%s changed the mode from %o to %o", command, chosen, mode)
	}
}
