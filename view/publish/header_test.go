package publish

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"rollcall/tests/must"
	"rollcall/view"
)

// findCompiler returns a C compiler that accepts the flags, or "" if there is none.
func findCompiler(flags ...string) string {
	for _, name := range []string{"clang", "gcc", "cc"} {
		try := exec.Command(name, slices.Concat([]string{"-x", "c"}, flags, []string{"-", "-o", os.DevNull})...)
		try.Stdin = strings.NewReader("int main(void) { return 0; }")
		if try.Run() == nil {
			return name
		}
	}
	return ""
}

// compile builds a C source file against rollcall.h and returns the path of the program.
func compile(t testing.TB, source string, flags ...string) string {
	t.Helper()
	with := findCompiler(flags...)
	if with == "" {
		must.Need(t, "install clang or gcc", fmt.Errorf("no C compiler accepts %s", flags))
	}
	program := filepath.Join(t.TempDir(), "ask")
	args := append([]string{"-Wall", "-Wextra", "-Wconversion", "-Wshadow", "-Werror", "-pedantic", "-I../c", "-o", program}, flags...)
	if out, err := exec.Command(with, append(args, source)...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", with, strings.Join(args, " "), err, out)
	}
	return program
}

// cProgram is a running test program that prints one line in response to each line of input.
type cProgram struct {
	t       testing.TB
	process *os.Process
	in      io.Writer
	out     *bufio.Reader
}

func startProgram(t testing.TB, program string, h *host) *cProgram {
	t.Helper()
	cmd := exec.Command(program, h.socket)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must.Do(t, err)
	out, err := cmd.StdoutPipe()
	must.Do(t, err)
	must.Do(t, cmd.Start())
	a := &cProgram{t, cmd.Process, in, bufio.NewReader(out)}
	opened := a.line()
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); (err == nil) != (opened == "open") {
			t.Errorf("%s: %v", opened, err)
		}
	})
	if opened != "open" {
		t.Fatal(opened)
	}
	return a
}

func (a *cProgram) line() string {
	a.t.Helper()
	line, err := a.out.ReadString('\n')
	if err != nil {
		a.t.Fatalf("the program exited after printing %q: %v", line, err)
	}
	return strings.TrimSuffix(line, "\n")
}

func (a *cProgram) query(what string) string {
	a.t.Helper()
	if _, err := io.WriteString(a.in, what+"\n"); err != nil {
		a.t.Fatal(err)
	}
	return a.line()
}

// show formats the state of a Reader in the same way as the "show" command of testdata/query.c.
func show(r *Reader) string {
	digit := map[bool]int{true: 1}
	s := fmt.Sprintf("valid %d retired %d epoch %d", digit[r.Valid()], digit[r.Retired()], r.Epoch())
	if v := r.View(); v != nil {
		s += fmt.Sprintf(" instance %d cluster %s leader %s", v.Instance, v.Cluster, v.Leader)
		for _, m := range v.Members {
			s += fmt.Sprintf(" | %s %d %d %d %d%d", m.Name, m.Group, m.Slot, m.Incarnation, digit[r.Has(m.Name)], digit[r.Alive(m.Name)])
		}
	}
	return s
}

// unusualView returns a view with non-ASCII names and a name of the maximum length.
func unusualView(epoch uint64) *view.View {
	v := &view.View{Cluster: "Käsekästchen", Instance: 3, Epoch: epoch, Leader: "рак-7"}
	for i, name := range []string{"рак-7", "计算节点01", "a b", "ü", "u\u0308", "🦀", strings.Repeat("é", view.NameMax/2) + "x"} {
		v.Members = append(v.Members, view.Identity{Name: name, Group: uint16(i / 3), Slot: uint16(i), Incarnation: 1<<63 + epoch})
	}
	return v
}

// TestHeaderMatchesGoReader compares the C and Go readers in many states, including a restart of the daemon with a
// different register layout.
func TestHeaderMatchesGoReader(t *testing.T) {
	program := compile(t, "testdata/query.c", "-std=c99", "-O1")
	h := newHost(t)
	c, r := startProgram(t, program, h), h.open()
	same := func(what string, valid bool) {
		t.Helper()
		want := show(r)
		if got := c.query("show"); got != want || r.Valid() != valid {
			t.Errorf("%s:\nC  %s\nGo %s", what, got, want)
		}
	}
	same("no view", false)
	h.grantLease(3, 7, time.Hour)
	same("a lease without a view", false)
	h.publish(unusualView(7))
	same("a view", true)
	if c.query("has ü") != "1" || c.query("has u") != "0" || c.query("has ") != "0" {
		t.Error("has")
	}
	h.reg.digest = 1
	same("a different digest was decided", false)
	h.reg.digest = unusualView(7).Hash()
	same("the view's digest was decided", true)
	h.reg.version++
	h.grantLease(3, 7, 50*time.Millisecond)
	same("a write outlasts the lease", false)
	h.reg.version++
	h.grantLease(3, 7, time.Hour)
	h.reg.upperUntil = 1
	same("the upper lease expired", false)
	h.grantLease(4, 7, time.Hour)
	same("another instance", false)
	h.grantLease(3, 7, time.Hour)

	h.stop()
	h.Retire()
	same("the lease remains valid without a daemon", true)
	if got := c.query("reopen"); !strings.HasPrefix(got, "cannot connect") {
		t.Error(got)
	}
	same("a failed reopen", true)
	upgraded := newHost(t, func(next *host) {
		next.socket = h.socket
		const moved = 512
		next.reg = (*register)(unsafe.Add(unsafe.Pointer(next.reg), moved))
		fields := next.layout.fields()
		for _, at := range fields[:registerFields-1] {
			*at += moved
		}
	})
	if got, err := c.query("reopen"), r.Reopen(); got != "open" || err != nil {
		t.Error(got, err)
	}
	same("a daemon that has no view yet", true)
	upgraded.grantLease(3, 8, time.Hour)
	upgraded.publish(unusualView(8))
	if got, err := c.query("reopen"), r.Reopen(); got != "open" || err != nil {
		t.Error(got, err)
	}
	same("an upgraded daemon", true)
	upgraded.reg.committed = 9
	same("the kernel knows of a later view", false)
}

// TestHeaderWaitWakesAndReconnects checks that rollcall_wait wakes for each view, reconnects after the daemon is
// killed, and fails if it cannot read the new daemon's pages.
func TestHeaderWaitWakesAndReconnects(t *testing.T) {
	program := compile(t, "testdata/query.c", "-O2")
	h := newHost(t)
	c := startProgram(t, program, h)
	h.grantLease(1, 100, time.Hour)
	process := fmt.Sprint(c.process.Pid)
	wait := func(process string) {
		t.Helper()
		if _, err := io.WriteString(c.in, "wait -1\n"); err != nil {
			t.Fatal(err)
		}
		waitUntilAsleep(t, process)
	}
	var slept time.Duration
	const views = 20
	for e := uint64(1); e <= views; e++ {
		wait(process)
		began := time.Now()
		h.publish(viewForEpoch(e))
		if got := c.line(); got != fmt.Sprint("epoch ", e) {
			t.Fatal(got)
		}
		slept += time.Since(began)
	}
	if slept > views*pollInterval/10 {
		t.Errorf("waking up for %d views took %v", views, slept)
	}
	if got := c.query("wait 1"); got != "timeout" {
		t.Error(got)
	}

	wait(process)
	h.stop()
	h.grantLease(1, views+1, time.Hour)
	next := newHost(t, func(next *host) { next.socket = h.socket; next.publish(viewForEpoch(views + 1)) })
	if got := c.line(); got != fmt.Sprint("epoch ", views+1) {
		t.Error(got)
	}
	next.stop()
	next.Retire()
	newHost(t, func(later *host) { later.socket = h.socket; later.page.store(wordMagic, pageMagic+1) })
	if got := c.query("wait -1"); !strings.HasPrefix(got, "unsupported page layout") {
		t.Error(got)
	}
	if got := c.query("show"); !strings.HasPrefix(got, "valid 0 retired 1 epoch 21 ") {
		t.Error("the view was lost after a failed reconnect:", got)
	}
}

// TestHeaderNeverSeesATornView reads views in C while the publisher writes as fast as it can.
func TestHeaderNeverSeesATornView(t *testing.T) {
	program := compile(t, "testdata/query.c", "-O2")
	h := newHost(t)
	h.publish(viewForEpoch(1))
	c := startProgram(t, program, h)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for e := uint64(2); ; e++ {
			select {
			case <-stop:
				return
			default:
				h.publish(viewForEpoch(e))
			}
		}
	}()
	epochs := map[string]bool{}
	for range 1000 {
		_, members, _ := strings.Cut(c.query("show"), " | ")
		list := strings.Split(members, " | ")
		var epoch uint64
		for slot, m := range list {
			var name, has string
			var group, at int
			var incarnation uint64
			if _, err := fmt.Sscan(m, &name, &group, &at, &incarnation, &has); err != nil || name != fmt.Sprint("n", slot) || at != slot ||
				slot > 0 && incarnation != epoch {
				t.Fatalf("torn: %s", members)
			}
			epoch = incarnation
		}
		if len(list) != int(epoch%40+1) {
			t.Fatalf("torn: epoch %d has %d members", epoch, len(list))
		}
		epochs[fmt.Sprint(epoch)] = true
	}
	close(stop)
	<-stopped
	if len(epochs) < 10 {
		t.Errorf("only %d views were seen", len(epochs))
	}
}

// TestHeaderRejectsSameInputAsGoReader checks that both readers treat truncated and corrupted pages alike.
func TestHeaderRejectsSameInputAsGoReader(t *testing.T) {
	flags := []string{"-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"}
	if findCompiler(flags...) == "" {
		flags = flags[:2] // Without sanitizers, out-of-bounds reads go unnoticed.
	}
	program := compile(t, "testdata/query.c", flags...)
	h := newHost(t)
	h.grantLease(3, 7, time.Hour)
	c, r := startProgram(t, program, h), h.open()
	whole, err := unusualView(7).AppendBinary(publication{layout: layout, seq: 7, digest: 1}.append(nil))
	must.Do(t, err)
	read := 0
	try := func(what string, body []byte) {
		t.Helper()
		h.page.write(body)
		want := show(r)
		if got := c.query("show"); got != want {
			t.Fatalf("%s:\nC  %q\nGo %q", what, got, want)
		}
		if r.View() != nil {
			read++
		}
	}
	for size := range len(whole) + 1 {
		try(fmt.Sprint(size, " bytes"), whole[:size])
	}
	if read != 1 {
		t.Errorf("%d prefixes of the publication were accepted, want only the complete one", read)
	}
	for at := range whole {
		body := slices.Clone(whole)
		if body[at] ^= 1 << 7; body[at] < ' ' { // Control characters would end a C string or the output line.
			body[at] = 'x'
		}
		try(fmt.Sprint("byte ", at), body)
	}
	h.page.write(whole)
	h.page.buffer(h.page.load(wordCurrent)).store(0, 1<<40)
	if got, want := c.query("show"), show(r); got != want || r.View() != nil {
		t.Errorf("with a length beyond the page: C %s, Go %s", got, want)
	}
}

// TestHeaderCompilesAsCxx checks that the header is valid C++11.
func TestHeaderCompilesAsCxx(t *testing.T) {
	compile(t, "testdata/query.c", "-x", "c++", "-std=c++11")
}

// BenchmarkHeader is the C equivalent of BenchmarkReader.
func BenchmarkHeader(b *testing.B) {
	program := compile(b, "testdata/query.c", "-O2")
	h := newHost(b)
	h.publish(viewForEpoch(39))
	h.grantLease(1, 39, time.Hour)
	c := startProgram(b, program, h)
	for _, what := range []string{"valid", "alive", "has"} {
		b.Run(what, func(b *testing.B) {
			for b.Loop() {
				ns := 0.0
				if _, err := fmt.Sscan(c.query("bench "+what), &ns); err != nil || ns < 0 {
					b.Fatal(ns, err)
				}
				b.ReportMetric(ns, "ns/ask")
			}
		})
	}
}

// The C header and package view derive the same boot identity from an incarnation.
func TestHeaderReadsTheBootIdentity(t *testing.T) {
	member := view.Identity{Incarnation: 0xfedcba98_00000001}
	source := filepath.Join(t.TempDir(), "boot.c")
	must.Do(t, os.WriteFile(source, fmt.Appendf(nil, `#include <rollcall.h>
int main(void) { struct rollcall_member m = {"n", %dull, 0, 0}; return rollcall_boot(&m) != %du; }
`, member.Incarnation, member.Boot()), 0o644))
	if err := exec.Command(compile(t, source, "-std=c99")).Run(); err != nil {
		t.Errorf("rollcall_boot does not return %#x: %v", member.Boot(), err)
	}
}

// The program's clock is read only after the first lease has ended, and a heartbeat arrives meanwhile.
func TestDelayedCReaderSeesTheExtendedLease(t *testing.T) {
	source := filepath.Join(t.TempDir(), "delayed.c")
	must.Do(t, os.WriteFile(source, []byte(`#include <stdint.h>
#include <time.h>
static uint64_t fake_register[] = {0, 1000000000, UINT64_MAX};
static void delayed(struct timespec *t) { t->tv_sec = 2; t->tv_nsec = 0; fake_register[1] = 3000000000; }
#define clock_gettime(id, t) delayed(t)
#include <rollcall.h>
int main(void)
{
	static struct rollcall r;
	static struct rollcall_view v;

	r.view_ = &v;
	r.register_ = (const unsigned char *)fake_register;
	r.at_[ROLLCALL_LEASE_UNTIL_] = 8;
	r.at_[ROLLCALL_UPPER_UNTIL_] = 16;
	return rollcall_read_lease_(&r) != 1000000000;
}
`), 0o644))
	if err := exec.Command(compile(t, source)).Run(); err != nil {
		t.Error("the reader does not report the remaining second:", err)
	}
}
