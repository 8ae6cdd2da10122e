package vc

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/config"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// TestDoctorBridge checks that doctor reports each problem with the VMs' bridge.
func TestDoctorBridge(t *testing.T) {
	runtime.LockOSThread() // The thread is never unlocked, so it and its namespaces end with the test.
	_, err := netns.New()
	if err == nil {
		err = unix.Unshare(unix.CLONE_NEWNS)
	}
	must.Need(t, "needs root, to make a network namespace", err)
	must.Do(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must.Do(t, unix.Mount("sysfs", "/sys", "sysfs", 0, "")) // This sysfs shows the new network namespace.
	expect := func(name, message string) {
		t.Helper()
		f := checkBridge(name)
		if !strings.Contains(f.What, message) || (message == "") != (f.Verdict == "") {
			t.Errorf("%s: %+v, want %q", name, f, message)
		}
	}
	expect("br0", "bridge br0 does not exist")
	expect("lo", "lo is not a bridge")
	bridge := &netlink.Bridge{Name: "br0"}
	must.Do(t, netlink.LinkAdd(bridge))
	expect("br0", "br0 is down")
	must.Do(t, netlink.LinkSetUp(bridge))
	expect("br0", "")
	must.Do(t, os.WriteFile("/sys/class/net/br0/bridge/stp_state", []byte("1"), 0))
	expect("br0", "has no network for 30s")
}

func TestJudgeLabel(t *testing.T) {
	if f := judgeLabel("/vmd", "system_u:object_r:svirt_image_t:s0\x00"); f.Verdict != "" {
		t.Errorf("%+v", f)
	}
	if f := judgeLabel("/vmd", "system_u:object_r:var_lib_t:s0\x00"); f.Verdict != doctor.VerdictNote ||
		!strings.Contains(f.Remedy, "restorecon -R /vmd") {
		t.Errorf("%+v", f)
	}
}

func TestDoctorReportsVMHostThatCannotFence(t *testing.T) {
	for hosts, want := range map[string]bool{"n1": false, "n1 n2": true, "n2 n3": false} {
		c := &config.Config{Node: "n1", Attach: plane.AttachSocket, Virtual: config.Virtual{Hosts: strings.Fields(hosts)}}
		if found := fmt.Sprint(Checks().DataPlane(c, false)); strings.Contains(found, "starts no VM") != want {
			t.Errorf("with the hosts %s: %s", hosts, found)
		}
	}
}
