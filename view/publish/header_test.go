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

// compiler finds a C compiler that takes the flags, "" if there is none.
func compiler(flags ...string) string {
	for _, name := range []string{"clang", "gcc", "cc"} {
		try := exec.Command(name, slices.Concat([]string{"-x", "c"}, flags, []string{"-", "-o", os.DevNull})...)
		try.Stdin = strings.NewReader("int main(void) { return 0; }")
		if try.Run() == nil {
			return name
		}
	}
	return ""
}

// compile makes a program of a C file and rollcall.h.
func compile(t testing.TB, source string, flags ...string) string {
	t.Helper()
	with := compiler(flags...)
	if with == "" {
		if os.Getenv("ROLLCALL_REQUIRE_BPF") == "1" {
			t.Fatalf("no C compiler takes %s: install clang", flags)
		}
		t.Skipf("no C compiler takes %s: clang, gcc or cc is missing", flags)
	}
	program := filepath.Join(t.TempDir(), "ask")
	args := append([]string{"-Wall", "-Wextra", "-Wconversion", "-Wshadow", "-Werror", "-pedantic", "-I../c", "-o", program}, flags...)
	if out, err := exec.Command(with, append(args, source)...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", with, strings.Join(args, " "), err, out)
	}
	return program
}

// asked is a program that answers a line for a line.
type asked struct {
	t       testing.TB
	process *os.Process
	in      io.Writer
	out     *bufio.Reader
}

func run(t testing.TB, program string, h *host) *asked {
	t.Helper()
	cmd := exec.Command(program, h.socket)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must.Do(t, err)
	out, err := cmd.StdoutPipe()
	must.Do(t, err)
	must.Do(t, cmd.Start())
	a := &asked{t, cmd.Process, in, bufio.NewReader(out)}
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

func (a *asked) line() string {
	a.t.Helper()
	line, err := a.out.ReadString('\n')
	if err != nil {
		a.t.Fatalf("the program ended after %q: %v", line, err)
	}
	return strings.TrimSuffix(line, "\n")
}

func (a *asked) ask(what string) string {
	a.t.Helper()
	if _, err := io.WriteString(a.in, what+"\n"); err != nil {
		a.t.Fatal(err)
	}
	return a.line()
}

// show says what a Reader answers as testdata/ask.c does.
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

// foreign is a view whose names are not of ASCII letters, or of the greatest length.
func foreign(epoch uint64) *view.View {
	v := &view.View{Cluster: "Käsekästchen", Instance: 3, Epoch: epoch, Leader: "рак-7"}
	for i, name := range []string{"рак-7", "计算节点01", "a b", "ü", "u\u0308", "🦀", strings.Repeat("é", view.NameMax/2) + "x"} {
		v.Members = append(v.Members, view.Identity{Name: name, Group: uint16(i / 3), Slot: uint16(i), Incarnation: 1<<63 + epoch})
	}
	return v
}

// TestHeaderReadsWhatReaderReads, through restarted daemons and one whose register has another layout.
func TestHeaderReadsWhatReaderReads(t *testing.T) {
	program := compile(t, "testdata/ask.c", "-std=c99", "-O1")
	h := newHost(t)
	c, r := run(t, program, h), h.open()
	same := func(what string, valid bool) {
		t.Helper()
		want := show(r)
		if got := c.ask("show"); got != want || r.Valid() != valid {
			t.Errorf("%s:\nC  %s\nGo %s", what, got, want)
		}
	}
	same("no view", false)
	h.take(3, 7, time.Hour)
	same("a lease without a view", false)
	h.publish(foreign(7))
	same("a view", true)
	if c.ask("has ü") != "1" || c.ask("has u") != "0" || c.ask("has ") != "0" {
		t.Error("has")
	}
	h.reg.digest = 1
	same("other content was decided", false)
	h.reg.digest = foreign(7).Hash()
	same("its own", true)
	h.reg.version++
	same("the register is being written", false)
	h.reg.version++
	h.reg.upperUntil = 1
	same("the lease above ended", false)
	h.take(4, 7, time.Hour)
	same("another instance", false)
	h.take(3, 7, time.Hour)

	h.stop()
	h.Retire()
	same("the kernel's lease runs on without a daemon", true)
	if got := c.ask("reopen"); !strings.HasPrefix(got, "nobody answers") {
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
	if got, err := c.ask("reopen"), r.Reopen(); got != "open" || err != nil {
		t.Error(got, err)
	}
	same("a daemon that has no view yet", true)
	upgraded.take(3, 8, time.Hour)
	upgraded.publish(foreign(8))
	if got, err := c.ask("reopen"), r.Reopen(); got != "open" || err != nil {
		t.Error(got, err)
	}
	same("an upgraded daemon", true)
	upgraded.reg.committed = 9
	same("the kernel knows of a later view", false)
}

// TestHeaderWaits for each view and is woken, follows a daemon that is killed, and says when it cannot read the next.
func TestHeaderWaits(t *testing.T) {
	program := compile(t, "testdata/ask.c", "-O2")
	h := newHost(t)
	c := run(t, program, h)
	h.take(1, 100, time.Hour)
	process := fmt.Sprint(c.process.Pid)
	wait := func(process string) {
		t.Helper()
		if _, err := io.WriteString(c.in, "wait -1\n"); err != nil {
			t.Fatal(err)
		}
		asleep(t, process)
	}
	var slept time.Duration
	const views = 20
	for e := uint64(1); e <= views; e++ {
		wait(process)
		began := time.Now()
		h.publish(numbered(e))
		if got := c.line(); got != fmt.Sprint("epoch ", e) {
			t.Fatal(got)
		}
		slept += time.Since(began)
	}
	if slept > views*lookAgain/10 {
		t.Errorf("%d views were told after %v", views, slept)
	}
	if got := c.ask("wait 1"); got != "time is up" {
		t.Error(got)
	}

	wait(process)
	h.stop()
	h.take(1, views+1, time.Hour)
	next := newHost(t, func(next *host) { next.socket = h.socket; next.publish(numbered(views + 1)) })
	if got := c.line(); got != fmt.Sprint("epoch ", views+1) {
		t.Error(got)
	}
	next.stop()
	next.Retire()
	newHost(t, func(later *host) { later.socket = h.socket; later.page.store(wordMagic, pageMagic+1) })
	if got := c.ask("wait -1"); !strings.HasPrefix(got, "page of another layout") {
		t.Error(got)
	}
	if got := c.ask("show"); !strings.HasPrefix(got, "valid 0 retired 1 epoch 21 ") {
		t.Error("a daemon that cannot be read took the view away:", got)
	}
}

// TestHeaderNeverSeesATornView while the daemon publishes as fast as it can.
func TestHeaderNeverSeesATornView(t *testing.T) {
	program := compile(t, "testdata/ask.c", "-O2")
	h := newHost(t)
	h.publish(numbered(1))
	c := run(t, program, h)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for e := uint64(2); ; e++ {
			select {
			case <-stop:
				return
			default:
				h.publish(numbered(e))
			}
		}
	}()
	epochs := map[string]bool{}
	for range 1000 {
		_, members, _ := strings.Cut(c.ask("show"), " | ")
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

// TestHeaderRefusesWhatReaderRefuses: pages that are cut short or have a wrong byte are read alike.
func TestHeaderRefusesWhatReaderRefuses(t *testing.T) {
	flags := []string{"-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"}
	if compiler(flags...) == "" {
		flags = flags[:2] // what it reads beyond its memory goes unnoticed then
	}
	program := compile(t, "testdata/ask.c", flags...)
	h := newHost(t)
	h.take(3, 7, time.Hour)
	c, r := run(t, program, h), h.open()
	whole, err := foreign(7).AppendBinary(publication{layout: layout, seq: 7, digest: 1}.append(nil))
	must.Do(t, err)
	read := 0
	try := func(what string, body []byte) {
		t.Helper()
		h.page.write(body)
		want := show(r)
		if got := c.ask("show"); got != want {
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
		t.Errorf("%d of the parts of a view are views", read)
	}
	for at := range whole {
		body := slices.Clone(whole)
		if body[at] ^= 1 << 7; body[at] < ' ' { // which would end a name in C, or the answer's line
			body[at] = 'x'
		}
		try(fmt.Sprint("byte ", at), body)
	}
	h.page.write(whole)
	h.page.buffer(h.page.load(wordCurrent)).store(0, 1<<40)
	if got, want := c.ask("show"), show(r); got != want || r.View() != nil {
		t.Errorf("a size beyond the page: C %s, Go %s", got, want)
	}
}

// TestHeaderIsCxx as well.
func TestHeaderIsCxx(t *testing.T) {
	compile(t, "testdata/ask.c", "-x", "c++", "-std=c++11")
}

// TestManualInC: the program that the manual shows for C does what it says.
func TestManualInC(t *testing.T) {
	manual, err := os.ReadFile("../README.md")
	must.Do(t, err)
	_, rest, _ := strings.Cut(string(manual), "```c\n")
	text, _, found := strings.Cut(rest, "```")
	if !found {
		t.Fatal("the manual shows no program in C")
	}
	source := filepath.Join(t.TempDir(), "manual.c")
	must.Do(t, os.WriteFile(source, []byte(text), 0o644))
	h := newHost(t)
	h.publish(numbered(2))
	h.take(1, 2, time.Hour)
	cmd := exec.Command(compile(t, source, "-std=c99"), h.socket)
	var out strings.Builder
	cmd.Stdout = &out
	must.Do(t, cmd.Start())
	asleep(t, fmt.Sprint(cmd.Process.Pid))
	h.stop()
	h.Retire()
	newHost(t, func(later *host) { later.socket = h.socket; later.page.store(wordMagic, pageMagic+1) }) // ends it
	if err := cmd.Wait(); err != nil || out.String() != "epoch 2, valid 1, cn017 0: n0 n1 n2\n" {
		t.Errorf("%q, %v", out.String(), err)
	}
}

// BenchmarkHeader is BenchmarkReader in C.
func BenchmarkHeader(b *testing.B) {
	program := compile(b, "testdata/ask.c", "-O2")
	h := newHost(b)
	h.publish(numbered(39))
	h.take(1, 39, time.Hour)
	c := run(b, program, h)
	for _, what := range []string{"valid", "alive", "has"} {
		b.Run(what, func(b *testing.B) {
			for b.Loop() {
				ns := 0.0
				if _, err := fmt.Sscan(c.ask("bench "+what), &ns); err != nil || ns < 0 {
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
