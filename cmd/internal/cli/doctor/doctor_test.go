package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/setup"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// inspect runs doctor on a configuration and returns its findings by check.
func inspect(t *testing.T, socket, text string) (clitest.Result, map[string]Result) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rollcall.toml")
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	r := invoke(t.Context(), socket, "doctor", "--config", path, "-o", "json")
	var list []Result
	if err := json.Unmarshal([]byte(r.Stdout), &list); err != nil {
		t.Fatalf("doctor wrote %q: %v", r.Stdout, err)
	}
	found := make(map[string]Result)
	for _, f := range list {
		if old, ok := found[f.Check]; !ok || old.Verdict == VerdictOK {
			found[f.Check] = f
		}
	}
	return r, found
}

func TestDoctor(t *testing.T) {
	f := clitest.Start(t)
	key := filepath.Join(t.TempDir(), "cluster.key")

	r, found := inspect(t, f.Socket, clitest.Configuration(key, "lo"))
	if r.Code != command.ExitError || found["key"].Verdict != verdictFail || !strings.Contains(found["key"].What, "rollcall keygen "+key) {
		t.Errorf("without a key: exit %d, %+v", r.Code, found["key"])
	}
	if r := invoke(t.Context(), f.Socket, "keygen", key); r.Code != command.ExitOK {
		t.Fatal(r)
	}
	r, found = inspect(t, f.Socket, clitest.Configuration(key, "lo"))
	if r.Code != command.ExitOK {
		t.Errorf("exit %d on a healthy host: %v", r.Code, r)
	}
	for _, check := range []string{"config", "key", "daemon", "pacer"} {
		if found[check].Verdict != VerdictOK {
			t.Errorf("%s: %+v", check, found[check])
		}
	}
	f.Paced = publish.Pacing{Pacer: plane.PacerThread, Refused: plane.ByConfiguration, CPU: -1}
	_, found = inspect(t, f.Socket, clitest.Configuration(key, "lo"))
	if found["pacer"].Verdict != VerdictNote || !strings.Contains(found["pacer"].Remedy, "auto") {
		t.Errorf("with the thread pacer: %+v", found["pacer"])
	}
	must.Do(t, os.Chmod(key, 0o444))
	if _, found = inspect(t, f.Socket, clitest.Configuration(key, "lo")); !strings.Contains(found["key"].What, "chmod") {
		t.Errorf("key that others can read: %+v", found["key"])
	}
	if r, found = inspect(t, f.Socket, clitest.Configuration(key, "nosuch0")); found["interface"].Verdict != verdictFail ||
		r.Code != command.ExitError {
		t.Errorf("missing interface: %+v", found["interface"])
	}
	if r, found = inspect(t, f.Socket, "colour = 1\n"); found["config"].Verdict != verdictFail || r.Code != command.ExitError {
		t.Errorf("bad configuration: %+v", found["config"])
	}
	if _, found = inspect(t, filepath.Join(t.TempDir(), "nobody"), clitest.Configuration(key, "lo")); found["daemon"].Verdict != VerdictNote {
		t.Errorf("no daemon: %+v", found["daemon"])
	}
}

func TestJudgeKernel(t *testing.T) {
	refused := &kernel.RefusedError{
		Reason: "the verifier of Linux 9.9 refuses program rc_tick: R3 max value is outside of the allowed memory range", Remedy: "run another",
		Program: "rc_tick", Log: []string{"7: (79) r1 = *(u64 *)(r3 +0)", "R3 max value is outside of the allowed memory range"},
	}
	why := Result{"kernel", VerdictNote, refused.Reason, refused.Remedy}
	asked := why
	asked.Verdict = verdictFail
	log := []Result{
		{"verifier", VerdictNote, "rc_tick: 7: (79) r1 = *(u64 *)(r3 +0)", ""},
		{"verifier", VerdictNote, "rc_tick: R3 max value is outside of the allowed memory range", ""},
	}
	for _, c := range []struct {
		name   string
		needed bool
		err    error
		want   []Result
	}{
		{"taken", true, nil, []Result{OK("kernel", "Linux 9.9 loaded the BPF programs in 64ms")}},
		{"refused, but a socket is allowed", false, refused, append([]Result{why}, log...)},
		{"refused, and BPF is required", true, refused, append([]Result{asked}, log...)},
		{"even root is refused", true, fmt.Errorf("load: %w", unix.EPERM), []Result{{"kernel", verdictFail, "load: operation not permitted", ""}}},
		{"broken", true, errors.New("no object"), []Result{{"kernel", verdictFail, "no object", ""}}},
	} {
		if got := judgeKernel("9.9", c.needed, 64*time.Millisecond, c.err); !cmp.Equal(got, c.want) {
			t.Errorf("%s: %s", c.name, cmp.Diff(c.want, got))
		}
	}
}

// TestDoctorInterface checks that doctor reports how attaching would affect an interface, and which modes cannot work
// on it.
func TestDoctorInterface(t *testing.T) {
	runtime.LockOSThread() // The thread is never unlocked, so it and its namespace end with the test.
	_, err := netns.New()
	must.Need(t, "needs root, to make a network namespace", err)
	for name, mode := range map[string]netlink.TuntapMode{
		"foreign0": netlink.TUNTAP_MODE_TUN, "nic0": netlink.TUNTAP_MODE_TAP, "jumbo0": netlink.TUNTAP_MODE_TAP,
	} {
		l := &netlink.Tuntap{Name: name, Mode: mode, Queues: 1, Flags: netlink.TUNTAP_MULTI_QUEUE_DEFAULTS}
		if err := netlink.LinkAdd(l); err != nil {
			must.SkipForHost(t, "this kernel has no tun devices: %v", err)
		}
		defer l.Fds[0].Close()
		must.Do(t, netlink.LinkSetUp(l))
		if name == "jumbo0" {
			address := &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 88, 0, 1), Mask: net.CIDRMask(24, 32)}}
			must.Do(t, errors.Join(netlink.LinkSetMTU(l, 9000), netlink.AddrAdd(l, address)))
		}
	}
	must.Do(t, netlink.LinkAdd(&netlink.Bridge{Name: "docker0"}))
	for _, c := range []struct{ name, attach, transport, verdict, message string }{
		{"foreign0", plane.AttachAuto, plane.TransportUDP, VerdictOK, "the kernel answers"},
		{"foreign0", plane.AttachSocket, plane.TransportUDP, VerdictOK, "the daemon answers"},
		{"foreign0", plane.AttachTC, plane.TransportUDP, VerdictOK, "the kernel answers"},
		{"foreign0", plane.AttachNative, plane.TransportUDP, verdictFail, `attach = "auto"`},
		{"foreign0", plane.AttachAuto, plane.TransportEther, verdictFail, `transport = "udp"`},
		{"nic0", plane.AttachAuto, plane.TransportUDP, VerdictOK, ""},
		{"nic0", plane.AttachNative, plane.TransportUDP, VerdictNote, "interrupt all its traffic"},
		{"jumbo0", plane.AttachNative, plane.TransportUDP, VerdictNote, "MTU 9000, at which many drivers refuse"},
		{"10.88.0.0/16", plane.AttachAuto, plane.TransportUDP, VerdictOK, "jumbo0: tun"},
		{"10.89.0.0/16", plane.AttachAuto, plane.TransportUDP, verdictFail, "no interface has an address in 10.89.0.0/16"},
		{"docker0", plane.AttachAuto, plane.TransportUDP, VerdictNote, "other hosts have a separate one"},
	} {
		f := checkRails(&config.Config{Attach: c.attach, Transport: c.transport, Interfaces: []string{c.name}})[0]
		if f.Verdict != c.verdict || !strings.Contains(f.What+f.Remedy, c.message) {
			t.Errorf("%s, attach %s, transport %s: %+v", c.name, c.attach, c.transport, f)
		}
	}
	twice := checkRails(&config.Config{Transport: plane.TransportUDP, Interfaces: []string{"jumbo0", "10.88.0.0/16"}})
	if f := twice[len(twice)-1]; f.Verdict != verdictFail || !strings.Contains(f.What, "both select jumbo0") {
		t.Errorf("two rails on one interface: %+v", twice)
	}
}

func TestDoctorReportsLowDiskSpace(t *testing.T) {
	for size, want := range map[string]string{"512k": VerdictNote, "2m": VerdictOK} {
		f := checkState(&config.Config{StateDir: must.Mount(t, "tmpfs", "size="+size)})[0]
		if f.Verdict != want || strings.Contains(f.What, "events are not saved") != (want == VerdictNote) {
			t.Errorf("with %s: %+v", size, f)
		}
	}
}

// TestDoctorBeforeStart checks that doctor finds problems that would prevent the daemon from starting.
func TestDoctorBeforeStart(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer taken.Close()
	dir := t.TempDir()
	secret := filepath.Join(dir, "key")
	if _, err := key.Create(secret); err != nil {
		t.Fatal(err)
	}
	others := filepath.Join(dir, "others")
	err = os.Mkdir(others, 0o500)
	if err == nil && os.Getuid() == 0 {
		err = os.Chown(others, 65534, 65534)
	}
	must.Do(t, err)
	for name, c := range map[string]struct{ line, check, verdict, message string }{
		"a port that is taken":       {"rpc = \"" + taken.Addr().String() + "\"", "ports", verdictFail, "address already in use"},
		"another node's RPC address": {`rpc = "192.0.2.1:7746"`, "ports", verdictFail, `rpc = ":7746"`},
		"another node's address": {
			`address = "192.0.2.1"`, "address", verdictFail, "remove `address` if the file is shared by all nodes",
		},
		"a founder's read-only directory":     {fmt.Sprintf("state_dir = %q", others), "state", verdictFail, "cannot be written"},
		"a directory that does not exist yet": {fmt.Sprintf("state_dir = %q", dir+"/state/of/it"), "state", VerdictOK, ""},
	} {
		text := clitest.Configuration(secret, "lo")
		head, _, _ := strings.Cut(c.line, " ")
		if head == "rpc" {
			text = strings.Replace(text, `rpc = "127.0.0.1:7746"`, "", 1)
		}
		if head != "address" {
			text = "address = \"127.0.0.1\"\n" + text
		}
		_, found := inspect(t, filepath.Join(t.TempDir(), "nobody"), c.line+"\n"+text)
		if f := found[c.check]; f.Verdict != c.verdict || !strings.Contains(f.What+f.Remedy, c.message) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

// TestDoctorReadsAsService checks that doctor reports a file that root can read but the service cannot.
func TestDoctorReadsAsService(t *testing.T) {
	must.NeedRoot(t, "needs root to change the owner of a file")
	secret := filepath.Join(t.TempDir(), "key")
	if _, err := key.Create(secret); err != nil {
		t.Fatal(err)
	}
	must.Do(t, os.Chown(secret, 65534, 65534))
	path := clitest.WriteFile(t, "rollcall.toml", clitest.Configuration(secret, "lo"))
	var found []Result
	asService(func() { _, found = checkFiles(path) })
	if len(found) != 2 || found[1].Verdict != verdictFail || !strings.Contains(found[1].What, "chown root "+secret) {
		t.Errorf("found %+v", found)
	}
	if _, err := config.Load(path, nil); err != nil {
		t.Error(err)
	}
	if _, err := key.Load(secret); err != nil {
		t.Errorf("asService did not restore root's capabilities: %v", err)
	}
}

// TestDoctorFindsHiddenUnits checks that doctor reports a unit file that hides another.
func TestDoctorFindsHiddenUnits(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	for i, dir := range dirs[1:] {
		if found := checkUnits(dirs); found != nil {
			t.Errorf("%d units: %+v", i, found)
		}
		must.Do(t, os.WriteFile(dir+"/rollcalld.service", nil, 0o600))
	}
	if found := checkUnits(dirs); len(found) != 1 || !strings.HasPrefix(found[0].What, dirs[1]+"/rollcalld.service hides "+dirs[2]) {
		t.Errorf("found %+v", found)
	}
}

func TestDoctorRunsTheChecksOfParts(t *testing.T) {
	part := Part{
		DataPlane: func(_ *config.Config, isKernel bool) []Result {
			return []Result{OK("part", fmt.Sprint("kernel: ", isKernel))}
		},
		Host:   func(*config.Config) []Result { return []Result{OK("part", "host")} },
		Health: func(context.Context, *config.Config) []Result { return []Result{OK("part", "health")} },
	}
	withParts := func(a *command.App) []*cobra.Command { return Commands(a, Part{}, part) }
	path := clitest.WriteFile(t, "rollcall.toml", clitest.Configuration("/nowhere", "lo"))
	r := clitest.Invoke(t.Context(), withParts, clitest.Start(t).Socket, "doctor", "--config", path, "-o", "json")
	var found []Result
	must.Do(t, json.Unmarshal([]byte(r.Stdout), &found))
	found = slices.DeleteFunc(found, func(f Result) bool { return f.Check != "part" })
	if diff := cmp.Diff([]Result{OK("part", "kernel: false"), OK("part", "host"), OK("part", "health")}, found); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestDoctorListsFindings(t *testing.T) {
	link := publish.Finding{Scope: publish.ScopeNode, Nodes: []string{"cn003"}, NextCheck: "the cable"}
	found := checkDegraded(&publish.StatusDocument{Findings: []publish.Finding{link}})
	if want := (Result{"degraded", VerdictNote, link.String(), "the cable"}); len(found) != 1 || found[0] != want {
		t.Errorf("got %+v, want %+v", found, want)
	}
}

// TestDoctorReportsUnreachedPeers checks that doctor lists unreachable peers only while the daemon is waiting.
func TestDoctorReportsUnreachedPeers(t *testing.T) {
	s := &publish.StatusDocument{Unreached: []publish.Call{{Node: "cn004", Why: "no such host"}}}
	if found := checkUnreached(s); found != nil {
		t.Errorf("while not waiting: %+v", found)
	}
	s.Awaiting = "founders"
	found := checkUnreached(s)
	if len(found) != 1 || found[0].Verdict != VerdictNote ||
		!strings.Contains(found[0].What, "cn004 since") || !strings.HasSuffix(found[0].What, "no such host") {
		t.Errorf("while waiting for founders: %+v", found)
	}
}

// The installation guide runs doctor right after the first start.
func TestDoctorDoesNotBlameTCPAfterStart(t *testing.T) {
	for age, want := range map[time.Duration]string{time.Second: "normal", time.Hour: "check TCP"} {
		found := checkDegraded(&publish.StatusDocument{FindingsUnknown: true, Valid: true, Started: time.Now().Add(-age)})
		if len(found) != 1 || !strings.Contains(found[0].What, want) {
			t.Errorf("%v after the start: got %+v, want %q", age, found, want)
		}
	}
}

// commands returns doctor, and the commands that create its key files.
func commands(a *command.App) []*cobra.Command { return slices.Concat(Commands(a), setup.Commands(a)) }

func invoke(ctx context.Context, socket string, args ...string) clitest.Result {
	return clitest.Invoke(ctx, commands, socket, args...)
}
