package e2e

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

// remedyCommand matches the command in a line of doctor, in backticks or up to the end of its clause.
var remedyCommand = regexp.MustCompile("`([^`]+)`|(?:run:?|new cluster:) ((?:chmod|chown|ip|mkdir|mount|rollcall|sysctl) [^;,]+)")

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
	for _, tool := range []string{"ss", "sysctl", "bpftool"} {
		_, err := exec.LookPath(tool)
		must.Need(t, "requires "+tool, err)
	}
	t.Parallel()
	for name, follow := range map[string]func(*operator, *cluster.Node){
		"files": (*operator).followDoctorOnFiles, "network": (*operator).followDoctorOnNetwork, "ports": (*operator).followDoctorOnPorts,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOperator(t, cluster.Options{Nodes: 2, Attach: "generic", Interval: defaultInterval, VMHosts: []string{"n01", "n02"}})
			n := o.named("n01")
			o.must(os.MkdirAll(n.VMDir(), 0o711))
			follow(o, n)
		})
	}
}

func (o *operator) followDoctorOnFiles(n *cluster.Node) {
	program := filepath.Join(n.Dir, "check")
	o.must(os.WriteFile(program, []byte("#!/bin/sh\n"), 0o755))
	o.rewrite(n, `^key_file`, fmt.Sprintf("check_programs = %q\ncheck_timeout = \"2s\"\nkey_file", program))
	for _, f := range []hostFault{
		{cause: "chmod 644 " + keyOf(n), isLasting: true, problem: "too permissive"},
		{cause: "rm " + keyOf(n), isLasting: true, problem: "load cluster key"},
		{cause: "chmod 755 " + n.VMDir(), isLasting: true, problem: "other users can open"},
		{cause: "chmod 700 " + n.VMDir(), isLasting: true, problem: "cannot enter"},
		{cause: "chmod -x " + program, isLasting: true, problem: "not executable"},
		{cause: "chmod o+w " + program, isLasting: true, problem: "can be changed by others"},
		{cause: "chown 65534 " + program, isLasting: true, problem: "who could change it"},
		{cause: "while umount -l /sys/fs/bpf 2>/dev/null; do :; done", problem: "not on a BPF file system"},
	} {
		o.followDoctor(n, f)
	}
	o.rewrite(n, `^pin_dir.*`, fmt.Sprintf("pin_dir = %q", filepath.Join(n.Dir, "pins")))
	o.followDoctor(n, hostFault{cause: ":", problem: "not on a BPF file system"})
}

// followDoctorOnNetwork changes only settings that belong to the node's network namespace.
func (o *operator) followDoctorOnNetwork(n *cluster.Node) {
	o.rewrite(n, `^bridge.*`, `bridge = "vms0"`)
	for _, f := range []hostFault{
		{cause: "ip link set eth0 down", problem: ", down"},
		{cause: ":", problem: "vms0 does not exist"},
		{cause: "ip link set vms0 down", problem: "vms0 is down"},
		{cause: "ip link set vms0 type bridge stp_state 1", problem: "spanning tree"},
		{cause: "sysctl -qw net.core.somaxconn=1", problem: "somaxconn"},
		{cause: "sysctl -qw net.ipv4.tcp_syncookies=0 net.ipv4.tcp_max_syn_backlog=1", problem: "syn_backlog"},
	} {
		f.isLasting = true
		o.followDoctor(n, f)
	}

	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "foreign", Type: ebpf.XDP, License: "GPL",
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, xdpPass), asm.Return()},
	})
	o.must(err)
	defer program.Close()
	for _, flags := range []link.XDPAttachFlags{link.XDPDriverMode, link.XDPGenericMode} {
		for _, isHeldByLink := range []bool{false, true} {
			o.must(o.Network().Inside(n.Name, func() error {
				eth0, err := netlink.LinkByName("eth0")
				if err != nil {
					return err
				}
				if !isHeldByLink {
					return netlink.LinkSetXdpFdWithFlags(eth0, program.FD(), int(flags))
				}
				held, err := link.AttachXDP(link.XDPOptions{Program: program, Interface: eth0.Attrs().Index, Flags: flags})
				if err == nil {
					o.Cleanup(func() { held.Close() })
				}
				return err
			}))
			o.followDoctor(n, hostFault{cause: ":", problem: "XDP hook is taken"})
		}
	}

	o.rewrite(n, `^interfaces.*\naddress.*`, `interfaces = ["eno9"]`)
	o.followDoctor(n, hostFault{cause: ":", problem: "no interface eno9", shows: `eth0`})
	o.followDoctor(n, hostFault{cause: ":", problem: "choose an interface", shows: `eth0`})
	o.rewrite(n, `^interfaces.*`, `interfaces = ["10.99.0.0/16"]`)
	o.followDoctor(n, hostFault{cause: ":", problem: "choose a subnet", shows: `eth0.* ` + regexp.QuoteMeta(n.IPv4.String())})
}

// xdpPass is the verdict with which an XDP program accepts a packet.
const xdpPass = 2

func (o *operator) followDoctorOnPorts(n *cluster.Node) {
	o.rewrite(n, `^bridge`, "port = 7750\nbridge")
	for _, port := range []string{"7746", "7750"} {
		o.must(o.Network().Inside(n.Name, func() error {
			l, err := net.Listen("tcp", ":"+port)
			if err == nil {
				o.Cleanup(func() { l.Close() })
			}
			return err
		}))
		o.followDoctor(n, hostFault{cause: ":", problem: port + ": bind", shows: fmt.Sprintf("pid=%d,", os.Getpid())})
	}
	o.followFailedStart(n)
	other := o.named("n02")
	o.rewrite(other, `^attach.*`, `attach = "socket"`)
	o.must(o.Network().Inside(other.Name, func() error {
		l, err := net.ListenPacket("udp", ":7746")
		if err == nil {
			o.Cleanup(func() { l.Close() })
		}
		return err
	}))
	o.followFailedStart(other)
}

// followFailedStart starts a daemon whose port belongs to this process. The advice must name the process. Under systemd,
// the daemon would wait, and status would show the same error.
func (o *operator) followFailedStart(n *cluster.Node) {
	o.Helper()
	_ = o.shell(n, "timeout 60 rollcalld --config "+n.Config())
	match := regexp.MustCompile(`\(see (ss .*?)\)`).FindStringSubmatch(o.output)
	if match == nil {
		o.Fatalf("the daemon recommends no command: %s", o.output)
	}
	o.adviser().followAdvice("`"+match[1]+"` on it", n.Name, fmt.Sprintf(`:7746 .*pid=%d,`, os.Getpid()))
}

// followDoctor causes a fault, and runs the command that doctor recommends for it.
func (o *operator) followDoctor(n *cluster.Node, f hostFault) {
	o.Helper()
	run := func(script string) error {
		return o.shell(n, "unshare -m sh -e <<'END'\n"+script+"\nEND")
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
