package scenarios

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"rollcall/view/hostlist"
)

func TestStory(t *testing.T) {
	const text = "off n[01,05]; 300ms; on n01; leave n[02-04]; join n03"
	s, err := Parse(text)
	if err != nil || s.String() != text {
		t.Fatalf("%q is read as %q, %v", text, s, err)
	}
	ever, still := s.Away()
	if hostlist.Fold(ever) != "n[01-05]" || hostlist.Fold(still) != "n[02,04-05]" {
		t.Errorf("away: %v, still: %v", ever, still)
	}
	for _, wrong := range []string{"", "off", "off ", "fly n01", "on n[1-"} {
		if s, err := Parse(wrong); err == nil {
			t.Errorf("%q is read as %q", wrong, s)
		}
	}
}

// Whatever chance has happen, it can be told again, happens to somebody, and all are back at the end.
func TestRandom(t *testing.T) {
	hosts := strings.Fields("n01 n02 n03 n04 n05")
	var seen []string
	for seed := range uint64(200) {
		s := Random(rand.New(rand.NewPCG(seed, 0)), hosts)
		again, err := Parse(s.String())
		if err != nil || again.String() != s.String() {
			t.Fatalf("%q is read as %q, %v", s, again, err)
		}
		ever, still := s.Away()
		if len(ever) == 0 || len(still) != 0 {
			t.Errorf("%q: away are %v, at the end %v", s, ever, still)
		}
		if !slices.Contains(seen, hostlist.Fold(ever)) {
			seen = append(seen, hostlist.Fold(ever))
		}
	}
	if len(seen) != 1<<len(hosts)-1 {
		t.Errorf("%d sets of hosts went, of %d", len(seen), 1<<len(hosts)-1)
	}
}
