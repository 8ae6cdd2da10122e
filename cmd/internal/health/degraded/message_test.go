package degraded

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rollcall/view"
)

var testStart = time.Unix(1_800_000_000, 0)

// testCluster returns two groups of four nodes, named n0 to n7. Node n0 is the root.
func testCluster() *Cluster {
	c := &Cluster{Root: "n0", Groups: []Group{{Number: 0, Leader: "n0"}, {Number: 1, Leader: "n4"}}}
	for i := range 8 {
		g := &c.Groups[i/4]
		g.Members = append(g.Members, view.Identity{Name: fmt.Sprintf("n%d", i), Group: g.Number, Slot: uint16(i % 4), Incarnation: 1})
	}
	return c
}

func testMachine(self string) *Machine {
	m := New(Config{Self: self, Rails: 2, ReplyTimeout: time.Second, Seed: 1})
	m.Step(Input{Now: testStart, Cluster: testCluster()})
	return m
}

func TestDecodeRejectsInvalidMessages(t *testing.T) {
	const finding = `{"code":"loss","rail":0,"scope":"node","nodes":["n1"]}`
	findings := func(list string) string { return `{"kind":"verdict","from":"n0","findings":[` + list + `]}` }
	claims := func(list string) string { return `{"kind":"report","from":"n1","claims":[` + list + `]}` }
	if _, err := Decode([]byte(findings(finding))); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ text, want string }{
		{``, "unexpected end"},
		{strings.Repeat(" ", MessageMax+1), "exceed the limit"},
		{`{"kind":"gossip","from":"n1"}`, "unknown kind"},
		{`{"kind":"ask"}`, "invalid node name"},
		{`{"kind":"ask","from":"n1","rail":4}`, "out of range"},
		{`{"kind":"summary","from":"n1","omitted":-1}`, "out of range"},
		{findings(finding + "," + finding), "finding 1"},
		{findings(strings.Repeat(finding+",", FindingsMax) + finding), "exceed the limits"},
		{findings(`{"code":"loss","scope":"node"}`), "finding 0"},
		{findings(`{"code":"loss","scope":"group_path","groups":[1]}`), "finding 0"},
		{findings(`{"code":"loss","scope":"planet"}`), "finding 0"},
		{findings(`{"code":"loss","scope":"fabric","loss":1.5}`), "finding 0"},
		{findings(`{"code":"loss","scope":"fabric","detail":"\u001b[2J"}`), "finding 0"},
		{claims(`{"code":"loss","extent":"peer","node":"n1","peer":"n1"}`), "claim 0"},
		{claims(`{"code":"loss","extent":"host","rail":0}`), "claim 0"},
	} {
		if _, err := Decode([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Decode(%.80q) returned %v, want an error with %q", c.text, err, c.want)
		}
	}
}

// A sender that was built with a newer Go can print characters that this one does not know.
func TestDecodeAcceptsCharactersOfNewerUnicode(t *testing.T) {
	const unassigned = "\U00050000"
	m, err := Decode([]byte(`{"kind":"verdict","from":"n0","findings":[{"code":"loss","scope":"fabric","detail":"` + unassigned + `"}]}`))
	if err != nil || m.Findings[0].Detail != unassigned {
		t.Errorf("Decode returned %+v and %v, want the detail %+q", m, err, unassigned)
	}
}

func TestLargestMessageFits(t *testing.T) {
	text, name := strings.Repeat(`"`, TextMax), strings.Repeat(`\`, view.NameMax-3)
	m := Message{Kind: kindSpread, From: name, RelayTo: name}
	for i := range FindingsMax {
		s := Symptom{Code: Code(text), Check: text, Detail: text, Loss: 1.0 / 3}
		m.Findings = append(m.Findings, Finding{
			Symptom: s, Scope: ScopePair, Nodes: []string{name, fmt.Sprintf("%s%03d", name, i)}, Since: testStart,
		})
	}
	if _, err := Decode(m.Encode()); err != nil {
		t.Error(err)
	}
}

func TestOutputOfACheckStaysOneShortLine(t *testing.T) {
	m := testMachine("n1")
	out := m.Step(Input{Now: testStart, HostChecked: true, Host: []HostFault{{"check_failed", "gpu", "a\n\x1b\xff" + strings.Repeat("€", TextMax)}}})
	got, err := Decode(out.Sends[0].Message.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if want := "a  \uFFFD" + strings.Repeat("€", (TextMax-6)/3); got.Claims[0].Detail != want {
		t.Errorf("the detail is %q, want %q", got.Claims[0].Detail, want)
	}
}

// FuzzMessages passes each line to a member, a leader and the root, and lets them run. They must not panic, exceed a
// limit, or send a message that their peers would reject.
func FuzzMessages(f *testing.F) {
	for _, seed := range []string{
		`{"kind":"hello","from":"n1"}`,
		`{"kind":"ask","from":"n5","group":1,"rail":1}` + "\n" + `{"kind":"ask","from":"n2","relay_to":"n7"}`,
		`{"kind":"report","from":"n1","claims":[{"code":"mtu","loss":1,"extent":"all","node":"n1","count":1}]}` + "\n" +
			`{"kind":"report","from":"n2","claims":[{"code":"mtu","loss":1,"extent":"peer","node":"n2","peer":"n1","count":1}]}`,
		`{"kind":"summary","from":"n4","group":1,"omitted":9,"claims":[{"code":"loss","extent":"far","count":3},{"code":"x","rail":-1,"extent":"host"}]}` +
			"\n" +
			`{"kind":"report","from":"n3","claims":[{"code":"loss","extent":"group","peer_group":1,"node":"n3","count":1}]}`,
		`{"kind":"spread","from":"n0","seq":5,"findings":[{"code":"loss","scope":"uplink","groups":[1]},{"code":"loss","loss":1,"scope":"path","nodes":["n0","n4"]}]}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, lines string) {
		for _, self := range []string{"n0", "n4", "n5"} {
			m, now := testMachine(self), testStart
			step := func(in Input) {
				in.Now = now
				out := m.Step(in)
				if len(out.Pings) > BatchMax || !out.Wake.After(now) {
					t.Fatalf("%s sends %d pings and sleeps for %s", self, len(out.Pings), out.Wake.Sub(now))
				}
				for _, s := range out.Sends {
					if _, err := Decode(s.Message.Encode()); err != nil {
						t.Fatalf("%s sends an invalid message: %v", self, err)
					}
				}
				now = out.Wake
			}
			for line := range strings.Lines(lines) {
				if msg, err := Decode([]byte(line)); err == nil {
					step(Input{Message: msg})
				}
			}
			for end := now.Add(20 * time.Second); now.Before(end); {
				step(Input{})
			}
		}
	})
}
