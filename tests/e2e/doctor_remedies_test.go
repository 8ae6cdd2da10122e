package e2e

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

// remedyCommand matches the command in a line of doctor, in backticks or at the end of the line.
var remedyCommand = regexp.MustCompile("`([^`]+)`|(?:run:?|new cluster:) ((?:chmod|ip|mount|rollcall) [^;]+)$")

// hostFault is a fault for which doctor recommends a command.
type hostFault struct {
	// cause is a shell script. It runs in a private mount namespace before each call of doctor, unless it has lasting
	// effects.
	cause     string
	isLasting bool
	problem   string // problem is a part of doctor's line about the fault.
	// shows is a pattern for the command's output. If it is empty, the command must fix the fault instead.
	shows string
}

// TestDoctorsRemediesWork causes faults on a VM host whose daemon has not started yet, and runs the command that doctor
// recommends for each.
func TestDoctorsRemediesWork(t *testing.T) {
	_, err := exec.LookPath("ss")
	must.Need(t, "requires ss", err)
	t.Parallel()
	o := newOperator(t, cluster.Options{Nodes: 2, Interval: defaultInterval, VMHosts: []string{"n01", "n02"}})
	n := o.named("n01")
	o.rewrite(n, `^bridge`, "port = 7750\nbridge")
	o.must(os.MkdirAll(n.VMDir(), 0o711))
	for _, f := range []hostFault{
		{cause: "chmod 644 " + keyOf(n), isLasting: true, problem: "too permissive"},
		{cause: "rm " + keyOf(n), isLasting: true, problem: "load cluster key"},
		{cause: "ip link set eth0 down", isLasting: true, problem: ", down"},
		{cause: "chmod 755 " + n.VMDir(), isLasting: true, problem: "other users can open"},
		{cause: "chmod 700 " + n.VMDir(), isLasting: true, problem: "cannot enter"},
		{cause: "while umount -l /sys/fs/bpf 2>/dev/null; do :; done", problem: "not on a BPF file system"},
	} {
		o.followDoctor(n, f)
	}

	for _, port := range []string{"7746", "7750"} {
		o.must(o.Network().Inside(n.Name, func() error {
			l, err := net.Listen("tcp", ":"+port)
			if err == nil {
				t.Cleanup(func() { l.Close() })
			}
			return err
		}))
		o.followDoctor(n, hostFault{cause: ":", problem: port + ": bind", shows: fmt.Sprintf("pid=%d,", os.Getpid())})
	}
	o.rewrite(n, `^interfaces.*\naddress.*`, `interfaces = ["10.99.0.0/16"]`)
	o.followDoctor(n, hostFault{cause: ":", problem: "choose a subnet", shows: `eth0.* ` + regexp.QuoteMeta(n.IPv4.String())})
}

// followDoctor causes a fault, and runs the command that doctor recommends for it.
func (o *operator) followDoctor(n *cluster.Node, f hostFault) {
	o.Helper()
	run := func(script string) error {
		return o.shell(n, "PATH=$PATH:/usr/sbin:/sbin unshare -m sh -e <<'END'\n"+script+"\nEND")
	}
	doctor := "rollcall doctor --config " + n.Config() + " 2>/dev/null | grep -F '" + f.problem + "' || true"
	o.must(run(f.cause + "\n" + doctor))
	line, _, _ := strings.Cut(o.output, "\n")
	match := remedyCommand.FindStringSubmatch(line)
	if match == nil {
		o.Fatalf("doctor recommends no command for %q: %s", f.problem, o.output)
	}
	command := cmp.Or(match[1], match[2])
	script := command + " >/dev/null 2>&1\n" + doctor
	if f.shows != "" {
		script = command
	}
	if !f.isLasting {
		script = f.cause + "\n" + script
	}
	if err := run(script); err != nil || !regexp.MustCompile(cmp.Or(f.shows, `^$`)).MatchString(o.output) {
		o.Errorf("%s neither shows nor fixes the fault in %q: %v: %s", command, line, err, o.output)
	}
}
