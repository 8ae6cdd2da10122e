package scenarios

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"rollcall/view/hostlist"
)

func TestParse(t *testing.T) {
	const text = "off n[01,05]; 300ms; on n01; leave n[02-04]; join n03"
	s, err := Parse(text)
	if err != nil || s.String() != text {
		t.Fatalf("%q was parsed as %q, %v", text, s, err)
	}
	ever, still := s.Away()
	if hostlist.Fold(ever) != "n[01-05]" || hostlist.Fold(still) != "n[02,04-05]" {
		t.Errorf("Away returned %v and %v", ever, still)
	}
	for _, wrong := range []string{"", "off", "off ", "fly n01", "on n[1-"} {
		if s, err := Parse(wrong); err == nil {
			t.Errorf("invalid text %q was parsed as %q", wrong, s)
		}
	}
}

// TestRandom checks that a random scenario can be parsed from its text, affects at least one node, and brings all nodes
// back.
func TestRandom(t *testing.T) {
	hosts := strings.Fields("n01 n02 n03 n04 n05")
	var seen []string
	for seed := range uint64(200) {
		s := Random(rand.New(rand.NewPCG(seed, 0)), hosts)
		again, err := Parse(s.String())
		if err != nil || again.String() != s.String() {
			t.Fatalf("%q was parsed as %q, %v", s, again, err)
		}
		ever, still := s.Away()
		if len(ever) == 0 || len(still) != 0 {
			t.Errorf("%q: nodes %v go down, and %v stay down", s, ever, still)
		}
		if !slices.Contains(seen, hostlist.Fold(ever)) {
			seen = append(seen, hostlist.Fold(ever))
		}
	}
	if len(seen) != 1<<len(hosts)-1 {
		t.Errorf("%d different sets of nodes went down, want %d", len(seen), 1<<len(hosts)-1)
	}
}
