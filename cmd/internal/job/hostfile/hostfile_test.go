package hostfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

var formats = []struct{ name, text, hosts, withoutSecond string }{
	{"PBS", "a\na\nb\nb\na\nc", "a b c", "a\na\na\nc\n"},
	{"Open MPI", "# rack 1\na slots=4 max_slots=8\n\n  b\tslots=2 # old\nme@c slots=1\n", "a b c", "a slots=4 max_slots=8\nme@c slots=1\n"},
	{"MPICH", "a:4\nb:2\nc:4:ifhn=10.0.0.3\nd ifhn=d-ib\n", "a b c d", "a:4\nc:4:ifhn=10.0.0.3\nd ifhn=d-ib\n"},
	{"Windows", "\ufeffa.example.org\r\nB\r\n\r\nb:2\r\n", "a.example.org B", "a.example.org\n"},
	{"addresses", "fd00::1 slots=2\n10.0.0.2:4\n", "fd00::1 10.0.0.2", "fd00::1 slots=2\n"},
}

func TestFormatKeepsLinesOfRemainingHosts(t *testing.T) {
	for _, c := range formats {
		f, err := Parse([]byte(c.text))
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		got := string(f.Format(slices.Delete(all(f), 1, 2)))
		if strings.Join(f.Hosts, " ") != c.hosts || got != c.withoutSecond {
			t.Errorf("%s: got %q and %q, want %q and %q", c.name, f.Hosts, got, c.hosts, c.withoutSecond)
		}
	}
}

func all(f *File) (hosts []int) {
	for i := range f.Hosts {
		hosts = append(hosts, i)
	}
	return hosts
}

func TestParseNamesTheProblem(t *testing.T) {
	var many strings.Builder
	for i := range HostsMax + 1 {
		fmt.Fprintln(&many, i)
	}
	for text, want := range map[string]string{
		"# nothing\n":                       "names no host",
		"a\nslots=4\n":                      "line 2",
		"n[01-04]\n":                        "one host on each line",
		"a\rb\r":                            "one host on each line",
		"a\x00\n\x00":                       "line 1",
		"a " + strings.Repeat("x", LineMax): "limit of 4096 bytes",
		many.String():                       "limit of 65536 hosts",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.20q) = %v, want an error with %q", text, err, want)
		}
	}
}

// FuzzParse checks that a generated file has the same hosts and lines as its source.
func FuzzParse(f *testing.F) {
	for _, c := range formats {
		f.Add([]byte(c.text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		first, err := Parse(text)
		if err != nil {
			return
		}
		generated := first.Format(all(first))
		second, err := Parse(generated)
		if err != nil || !slices.Equal(first.Hosts, second.Hosts) || !slices.Equal(generated, second.Format(all(second))) {
			t.Errorf("%q became %q, which is read differently: %v", text, generated, err)
		}
	})
}

func TestSlotsAreCountedInEachSyntax(t *testing.T) {
	f, err := Parse([]byte("a slots=4 max_slots=9\nb:3:binding=x\nc 2 all.q@c UNDEFINED\nd\nd\nfe80::1\ne max_slots=9\n"))
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range []int{4, 3, 2, 2, 1, 1} {
		if got := f.Slots([]int{host}); got != want {
			t.Errorf("%s has %d slots, want %d", f.Hosts[host], got, want)
		}
	}
}

func TestSeveralHostsOnOneLineAreRejected(t *testing.T) {
	if _, err := Parse([]byte("n01 n02 n03\n")); err == nil {
		t.Error("the line was accepted")
	}
}
