package cli

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// inspect runs doctor on a configuration and returns its findings by check.
func inspect(t *testing.T, socket, text string) (result, map[string]finding) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rollcall.toml")
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	r := invoke(t.Context(), socket, "doctor", "--config", path, "-o", "json")
	var list []finding
	if err := json.Unmarshal([]byte(r.out), &list); err != nil {
		t.Fatalf("doctor wrote %q: %v", r.out, err)
	}
	found := make(map[string]finding)
	for _, f := range list {
		if old, ok := found[f.Check]; !ok || old.Verdict == verdictOK {
			found[f.Check] = f
		}
	}
	return r, found
}

func configuration(key, device string) string {
	return fmt.Sprintf(`cluster = "tofu"
node = "cn001"
interfaces = [%q]
attach = "socket"
key_file = %q
founders = "cn001"
contacts = ["127.0.0.1:7746"]
rpc = "127.0.0.1:7746"
[[group]]
id = 0
nodes = "cn[001-004]"
`, device, key)
}

func TestMain(m *testing.M) {
	hostcheck.BecomeWorker()
	// Parallel tests spend most of their time waiting for a command's timeout.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

func TestDoctorRunsHostChecks(t *testing.T) {
	t.Parallel()
	must.NeedRoot(t, "only root runs the checks")
	missing := filepath.Join(t.TempDir(), "unmounted")
	settings := config.Degraded{HostCheck: config.On, CheckPaths: []string{missing}, CheckTimeout: time.Minute}
	found := runHostChecks(t.Context(), &config.Config{Degraded: settings})
	if len(found) != 3 || found[0].Verdict != verdictOK || found[1].Verdict != verdictNote || !strings.HasPrefix(found[1].What, missing+": failed") {
		t.Errorf("got %+v", found)
	}
}

func TestDoctor(t *testing.T) {
	f := start(t)
	key := filepath.Join(t.TempDir(), "cluster.key")

	r, found := inspect(t, f.socket, configuration(key, "lo"))
	if r.code != exitError || found["key"].Verdict != verdictFail || !strings.Contains(found["key"].What, "rollcall keygen "+key) {
		t.Errorf("without a key: exit %d, %+v", r.code, found["key"])
	}
	if r := invoke(t.Context(), f.socket, "keygen", key); r.code != exitOK {
		t.Fatal(r)
	}
	r, found = inspect(t, f.socket, configuration(key, "lo"))
	if r.code != exitOK {
		t.Errorf("exit %d on a healthy host: %v", r.code, r)
	}
	for _, check := range []string{"config", "key", "daemon", "pacer"} {
		if found[check].Verdict != verdictOK {
			t.Errorf("%s: %+v", check, found[check])
		}
	}
	f.paced = publish.Pacing{Pacer: plane.PacerThread, Refused: plane.ByConfiguration, CPU: -1}
	_, found = inspect(t, f.socket, configuration(key, "lo"))
	if found["pacer"].Verdict != verdictNote || !strings.Contains(found["pacer"].Remedy, "auto") {
		t.Errorf("with the thread pacer: %+v", found["pacer"])
	}
	must.Do(t, os.Chmod(key, 0o444))
	if _, found = inspect(t, f.socket, configuration(key, "lo")); !strings.Contains(found["key"].What, "chmod") {
		t.Errorf("key that others can read: %+v", found["key"])
	}
	if r, found = inspect(t, f.socket, configuration(key, "nosuch0")); found["interface"].Verdict != verdictFail || r.code != exitError {
		t.Errorf("missing interface: %+v", found["interface"])
	}
	if r, found = inspect(t, f.socket, "colour = 1\n"); found["config"].Verdict != verdictFail || r.code != exitError {
		t.Errorf("bad configuration: %+v", found["config"])
	}
	if _, found = inspect(t, filepath.Join(t.TempDir(), "nobody"), configuration(key, "lo")); found["daemon"].Verdict != verdictNote {
		t.Errorf("no daemon: %+v", found["daemon"])
	}
}

func TestJudgeKernel(t *testing.T) {
	refused := &kernel.RefusedError{
		Reason: "the verifier of Linux 9.9 refuses program rc_tick: R3 max value is outside of the allowed memory range", Remedy: "run another",
		Program: "rc_tick", Log: []string{"7: (79) r1 = *(u64 *)(r3 +0)", "R3 max value is outside of the allowed memory range"},
	}
	why := finding{"kernel", verdictNote, refused.Reason, refused.Remedy}
	asked := why
	asked.Verdict = verdictFail
	log := []finding{
		{"verifier", verdictNote, "rc_tick: 7: (79) r1 = *(u64 *)(r3 +0)", ""},
		{"verifier", verdictNote, "rc_tick: R3 max value is outside of the allowed memory range", ""},
	}
	for _, c := range []struct {
		name   string
		needed bool
		err    error
		want   []finding
	}{
		{"taken", true, nil, []finding{okFinding("kernel", "Linux 9.9 loaded the BPF programs in 64ms")}},
		{"refused, but a socket is allowed", false, refused, append([]finding{why}, log...)},
		{"refused, and BPF is required", true, refused, append([]finding{asked}, log...)},
		{"even root is refused", true, fmt.Errorf("load: %w", unix.EPERM), []finding{{"kernel", verdictFail, "load: operation not permitted", ""}}},
		{"broken", true, errors.New("no object"), []finding{{"kernel", verdictFail, "no object", ""}}},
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
		{"foreign0", plane.AttachAuto, plane.TransportUDP, verdictOK, "the kernel answers"},
		{"foreign0", plane.AttachSocket, plane.TransportUDP, verdictOK, "the daemon answers"},
		{"foreign0", plane.AttachTC, plane.TransportUDP, verdictOK, "the kernel answers"},
		{"foreign0", plane.AttachNative, plane.TransportUDP, verdictFail, `attach = "auto"`},
		{"foreign0", plane.AttachAuto, plane.TransportEther, verdictFail, `transport = "udp"`},
		{"nic0", plane.AttachAuto, plane.TransportUDP, verdictOK, ""},
		{"nic0", plane.AttachNative, plane.TransportUDP, verdictNote, "interrupt all its traffic"},
		{"jumbo0", plane.AttachNative, plane.TransportUDP, verdictNote, "MTU 9000, at which many drivers refuse"},
		{"10.88.0.0/16", plane.AttachAuto, plane.TransportUDP, verdictOK, "jumbo0: tun"},
		{"10.89.0.0/16", plane.AttachAuto, plane.TransportUDP, verdictFail, "no interface has an address in 10.89.0.0/16"},
		{"docker0", plane.AttachAuto, plane.TransportUDP, verdictNote, "other hosts have a separate one"},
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
	for size, want := range map[string]string{"512k": verdictNote, "2m": verdictOK} {
		f := checkState(&config.Config{StateDir: must.Mount(t, "tmpfs", "size="+size)})[0]
		if f.Verdict != want || strings.Contains(f.What, "events are not saved") != (want == verdictNote) {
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
		"a directory that does not exist yet": {fmt.Sprintf("state_dir = %q", dir+"/state/of/it"), "state", verdictOK, ""},
	} {
		text := configuration(secret, "lo")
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
	path := write(t, "rollcall.toml", configuration(secret, "lo"))
	var found []finding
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

func TestDoctorReportsVMHostThatCannotFence(t *testing.T) {
	for hosts, want := range map[string]bool{"n1": false, "n1 n2": true, "n2 n3": false} {
		c := &config.Config{Node: "n1", Attach: plane.AttachSocket, Virtual: config.Virtual{Hosts: strings.Fields(hosts)}}
		if found := fmt.Sprint(checkKernel(c)); strings.Contains(found, "starts no VM") != want {
			t.Errorf("with the hosts %s: %s", hosts, found)
		}
	}
}
