package vms

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// countingGuest is a boot sector. At each timer tick it checks and increments a counter in 128 pages, and prints one
// character: "." at first, "s" once a key has been typed, and "!" from the moment a page had a wrong value.
var countingGuest = []byte{
	0x31, 0xed, // xor bp, bp
	0xb3, '.', // mov bl, '.'
	0xfb, 0xf4, // tick: sti; hlt
	0xb8, 0x00, 0x10, // mov ax, 0x1000
	0x8e, 0xc0, // page: mov es, ax
	0x85, 0xed, 0x74, 0x09, // test bp, bp; jz store
	0x26, 0x39, 0x2e, 0x00, 0x00, 0x74, 0x02, // cmp [es:0], bp; je store
	0xb3, '!', // mov bl, '!'
	0x8d, 0x4e, 0x01, 0x26, 0x89, 0x0e, 0x00, 0x00, // store: lea cx, [bp+1]; mov [es:0], cx
	0xfe, 0xc4, 0x80, 0xfc, 0x90, 0x72, 0xe2, // inc ah; cmp ah, 0x90; jb page
	0x45,                        // inc bp
	0x80, 0xfb, '.', 0x75, 0x08, // cmp bl, '.'; jne print
	0xb4, 0x01, 0xcd, 0x16, 0x74, 0x02, // mov ah, 1; int 0x16; jz print
	0xb3, 's', // mov bl, 's'
	0xba, 0xf8, 0x03, 0x88, 0xd8, 0xee, // print: mov dx, 0x3f8; mov al, bl; out dx, al
	0xeb, 0xc7, // jmp tick
}

// migrationLab is a lab with two VM hosts and the VM db1, which runs countingGuest. A key has been typed at its
// console, so the guest prints "s" for as long as it is neither rebooted nor corrupted.
type migrationLab struct {
	*host
	from, to string // from is the host that runs the guest, and to is the other host.
}

func startMigrationLab(t *testing.T) *migrationLab {
	o := cluster.Options{Nodes: 3, VMHosts: []string{"n02", "n03"}, Disks: true, Interval: 200 * time.Millisecond}
	l := &migrationLab{host: startLabWithoutImages(t, o)}
	image := make([]byte, 1<<20)
	copy(image, countingGuest)
	copy(image[510:], "\x55\xaa")
	l.must(os.WriteFile(l.images+"/counting.img", image, 0o644))
	l.startVMD("n02", "n03")
	l.apply("memory = \"32M\"")
	l.poll("the guest prints", func() string { return lacksSuffix(l.consoleLog(), ".....") })
	l.poll("the guest has read a key", func() string {
		_, _ = l.run("sh", "-c", "{ sleep 0.3; echo; sleep 0.3; } | "+labtest.Dir()+"/rollcall vc console db1 -t 2s")
		return lacksSuffix(l.consoleLog(), "s")
	})
	l.locate(l.vm())
	return l
}

// runOn runs a shell command on a node as an operator would, and returns its output. The command must succeed.
func runOn(t *testing.T, lab *cluster.Cluster, node, command string) string {
	t.Helper()
	var out strings.Builder
	c := exec.CommandContext(labtest.Within(t, waitTimeout), "sh", "-c", "PATH="+labtest.Dir()+":$PATH; "+command)
	c.Stdout, c.Stderr = &out, &out
	if err := lab.StartOn(node, c); err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(); err != nil {
		t.Fatalf("%s on %s: %v: %s", command, node, err, &out)
	}
	return out.String()
}

func lacksSuffix(output, suffix string) string {
	if strings.HasSuffix(output, suffix) {
		return ""
	}
	return "the console shows " + output
}

// apply creates or updates the virtual cluster db with the given lines of TOML.
func (l *migrationLab) apply(lines string) {
	path := filepath.Join(l.TempDir(), "db.toml")
	l.must(os.WriteFile(path, []byte("name = \"db\"\nimage = \"counting.img\"\n"+lines+"\n"), 0o644))
	l.rollcall("vc", "apply", path)
}

func (l *migrationLab) consoleLog() string { return strings.TrimSpace(l.outputOf("db1")) }

func (l *migrationLab) vm() *publish.VirtualMachine {
	return l.await("it is shown", func(*publish.VirtualMachine) bool { return true })
}

func (l *migrationLab) await(what string, cond func(*publish.VirtualMachine) bool) *publish.VirtualMachine {
	l.Helper()
	return &l.awaitCluster(what, "db", func(c *publish.VirtualCluster) bool { return cond(&c.Machines[0]) }).Machines[0]
}

func (l *migrationLab) locate(m *publish.VirtualMachine) {
	l.from, l.to = m.Host, map[string]string{"n02": "n03", "n03": "n02"}[m.Host]
}

// beginMove starts a migration to the other host, and returns its number.
func (l *migrationLab) beginMove() uint64 {
	l.Helper()
	before := l.vm().Ordered
	l.must(l.lab.Nodes()[0].Client().Provide(l.Context(), publish.VirtualOrder{Kind: "move", Names: "db1", To: l.to}))
	return l.await("the migration has begun", func(m *publish.VirtualMachine) bool {
		return m.Migration != nil && m.Migration.Ordered > before
	}).Migration.Ordered
}

// beginEndlessMove starts a migration that cannot converge until finishMove is called, and returns its number.
func (l *migrationLab) beginEndlessMove() uint64 {
	l.Helper()
	l.limitMigration(crawlRate)
	number := l.beginMove()
	l.awaitRound(1)
	l.allowPause(time.Millisecond)
	l.limitMigration(slowRate)
	return number
}

func (l *migrationLab) finishMove() {
	l.Helper()
	l.allowPause(time.Second)
	l.limitMigration(fullRate)
}

// allowPause sets the expected pause below which QEMU enters the last phase of the current migration.
func (l *migrationLab) allowPause(d time.Duration) {
	l.Helper()
	l.qmp(fmt.Sprintf(`"execute":"migrate-set-parameters","arguments":{"downtime-limit":%d}`, d.Milliseconds()))
}

// awaitRound waits until the current migration is in the given pass over the memory or a later one.
func (l *migrationLab) awaitRound(round int) {
	l.Helper()
	m := l.await("the memory is being copied", func(m *publish.VirtualMachine) bool {
		return m.Migration != nil && (m.Migration.Rounds >= round || m.Migration.Outcome != "")
	})
	if m.Migration.Outcome != "" {
		l.Fatalf("the migration ended early: %+v", m.Migration)
	}
}

// awaitOutcome waits for the end of a migration, and returns its description.
func (l *migrationLab) awaitOutcome(number uint64) *publish.Migration {
	l.Helper()
	m := l.await("the migration has ended", func(m *publish.VirtualMachine) bool {
		return !m.Moving && m.Migration != nil && m.Migration.Ordered == number && m.Migration.Outcome != ""
	})
	l.locate(m)
	return m.Migration
}

// expectOutcome waits for the end of a migration, and checks its outcome. An empty cause matches any.
func (l *migrationLab) expectOutcome(number uint64, outcome publish.MigrationOutcome, cause publish.MigrationCause) {
	l.Helper()
	if m := l.awaitOutcome(number); m.Outcome != outcome || cause != "" && m.Cause != cause {
		l.Fatalf("the migration ended as %+v, want the outcome %q with the cause %q", m, outcome, cause)
	}
}

// expectSameGuest checks that the guest runs, has neither rebooted nor lost a write, and still has its console output.
func (l *migrationLab) expectSameGuest() {
	l.Helper()
	before, now := l.consoleLog(), ""
	l.poll("the guest prints", func() string {
		if now = l.consoleLog(); len(now) > len(before)+2 {
			return ""
		}
		return "the console shows " + now
	})
	if !strings.HasSuffix(now, "s") || !strings.Contains(now, ".s") {
		l.Fatalf("the guest has rebooted, or has lost memory or console output: %q", now)
	}
}

// limitMigration limits the rate at which the guest's host sends to the migration port, and leaves other traffic alone.
// It also shrinks the TCP buffers in the host's network namespace, which could otherwise hold the whole guest.
func (l *migrationLab) limitMigration(rate string) {
	l.Helper()
	script := `tc qdisc show dev eth0 | grep -q htb || { tc qdisc add dev eth0 root handle 1: htb &&
		echo 4096 16384 32768 >/proc/sys/net/ipv4/tcp_wmem &&
		tc filter add dev eth0 parent 1: protocol ip u32 match ip dport %d 0xffff flowid 1:1; } &&
		tc class replace dev eth0 parent 1: classid 1:1 htb rate %s quantum 1500`
	c := exec.Command("sh", "-c", fmt.Sprintf(script, migrationPort, rate))
	c.Stderr = os.Stderr
	l.must(l.Start(l.from, c))
	l.must(c.Wait())
}

// These are rates for limitMigration.
const (
	deadRate  = "8bit"
	crawlRate = "256kbit" // The first pass over the memory takes more than 20 s.
	slowRate  = "8mbit"   // Each later pass takes half a second.
	fullRate  = "10gbit"

	migrationPort = 7748 // This is the default of port in [virtual].
)

// vmFile returns the path of a file in the VM's directory on a host.
func (l *migrationLab) vmFile(host, name string) string {
	n, err := l.lab.Node(host)
	l.must(err)
	return filepath.Join(n.VMDir(), "db1.1", name)
}

// qmp runs a command, which is given as JSON, on the guest's host. It returns the result as JSON.
func (l *migrationLab) qmp(command string) string {
	l.Helper()
	c, err := net.Dial("unix", l.vmFile(l.from, testbridge.QEMUOperatorFile))
	l.must(err)
	defer c.Close()
	l.must(c.SetDeadline(time.Now().Add(waitTimeout)))
	fmt.Fprintf(c, `{"execute":"qmp_capabilities"}{"id":1,%s}`, command)
	for output := json.NewDecoder(c); ; {
		var answer struct {
			ID     int
			Return json.RawMessage
			Error  any
		}
		if l.must(output.Decode(&answer)); answer.Error != nil {
			l.Fatalf("%s: %v", command, answer.Error)
		}
		if answer.ID == 1 {
			return string(answer.Return)
		}
	}
}
