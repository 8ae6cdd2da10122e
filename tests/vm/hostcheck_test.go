package vm

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// siteCheck fails in the daemon's sandbox, which hides /root and makes /var read-only. It also needs some CPU time.
const siteCheck = `#!/bin/sh
i=0; while [ $i -lt 2000 ]; do i=$((i+1)); done
[ -e /root/visible ] && : >/var/checked
`

// hangDisk lets the workers read 2 bytes per second, so that a read waits in the block layer and cannot be killed. It
// starts right after a read, which is the worst time, and prints the seconds until the finding appears.
const hangDisk = `
echo +io >/sys/fs/cgroup/cgroup.subtree_control; echo +io >/sys/fs/cgroup/system.slice/cgroup.subtree_control
cd /sys/fs/cgroup/system.slice/system-rollcall*.slice
before=$(cat io.stat); while [ "$(cat io.stat)" = "$before" ]; do sleep 0.2; done
echo "$(cat /sys/block/vda/dev) rbps=2" >io.max
began=$(date +%s)
until rollcall -o json findings | grep -q check_hung; do sleep 0.5; done
echo $(($(date +%s) - began))`

// TestHostCheck checks the shipped units: a site's check runs outside the sandbox, busy CPUs cause no finding, and a
// hung disk is named in time without delaying a restart.
func TestHostCheck(t *testing.T) {
	must.Suite(t, "host-check")
	kernelOf(t, "6.1")
	h := &host{rig: newRig(t, nil), disk: debianDisk(t)}
	h.start()
	h.installService()
	h.install(binaries+"/cpuhog", "/usr/bin/cpuhog", "0755")
	h.installText("check_interval = \"1s\"\ncheck_timeout = \"2s\"\n"+single, "/etc/rollcall/rollcall.toml", "0644")
	h.installText(siteCheck, "/etc/rollcall/checks.d/site", "0755")
	h.shell("hostname n1; touch /root/visible; rollcall keygen /etc/rollcall/cluster.key; systemctl daemon-reload; systemctl start rollcalld")
	h.awaitMember()
	const awaitCheck = "rm -f /var/checked; until [ -e /var/checked ]; do sleep 0.5; done"
	h.shell(awaitCheck)

	h.shell(`nice -n -20 sh -c 'sleep 45 & timer=$!; for i in $(seq 30); do while [ -e /proc/$timer ]; do :; done & done; wait'`)
	h.shell("echo -1 >/proc/sys/kernel/sched_rt_runtime_us; cpuhog 60 40s; " + awaitCheck)
	if events := h.shell("rollcall -o json events"); strings.Contains(events, `"`+publish.EventDegraded+`"`) {
		t.Errorf("busy CPUs caused a finding:\n%s", events)
	}

	h.shell("systemctl stop rollcall-check.socket 'rollcall-check@*'; until rollcall status | grep -q 'cannot run'; do sleep 0.5; done")
	h.followAdvice("rollcall status", `run: (systemctl .*)`)
	h.shell("while rollcall status | grep -qE 'cannot run|^degraded'; do sleep 0.5; done")

	h.shell("rm /etc/rollcall/checks.d/site; sync") // Only the check of the disk may cause requests.
	took := strings.TrimSpace(h.shell(hangDisk))
	t.Logf("named after %s s: %s", took, h.shell("rollcall findings || true"))
	if seconds, err := strconv.Atoi(took); err != nil || seconds > 30 {
		t.Errorf("the hung disk was named after %s s, want at most 30", took)
	}
	if out := h.followAdvice("rollcall findings -o wide", "state D in `(.*?)`"); !blockedWorker.MatchString(out) {
		t.Errorf("the advice does not show the blocked check:\n%s", out)
	}
	for range 3 {
		h.shell("timeout 9 systemctl stop rollcalld; systemctl start rollcalld; sleep 5") // TimeoutStopSec is 10.
	}
	h.shell("until rollcall -o json findings | grep -q check_hung; do sleep 0.5; done")
	if threads := h.shell("ps -eLo stat,comm | grep '^D.*rollcall'"); strings.Count(threads, "\n") != 1 {
		t.Errorf("want exactly one thread that waits for the disk:\n%s", threads)
	}
	h.shell(`echo "$(cat /sys/block/vda/dev) rbps=max" | tee /sys/fs/cgroup/system.slice/system-rollcall*.slice/io.max
		while rollcall -o json findings | grep -q check_hung; do sleep 0.5; done
		systemctl stop rollcalld; while ps -e | grep -q rollcall; do sleep 0.5; done; [ ! -e /run/rollcall-check.sock ]`)
}

var blockedWorker = regexp.MustCompile(`(?m)^D.* rollcall`)

// followAdvice runs the command that a pattern's group matches in the output of another command, and returns its output.
func (h *host) followAdvice(source, pattern string) string {
	h.Helper()
	out := h.shell(source + " || true")
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if match == nil {
		h.Fatalf("%s recommends no command:\n%s", source, out)
	}
	return h.shell(match[1])
}

// installText creates a file in the VM.
func (h *host) installText(text, to, mode string) {
	h.Helper()
	from := filepath.Join(h.TempDir(), "file")
	h.must(os.WriteFile(from, []byte(text), 0o600))
	h.install(from, to, mode)
}
