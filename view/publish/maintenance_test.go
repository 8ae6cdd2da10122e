package publish

import (
	"context"
	"errors"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/view"
)

func (f *fakeSource) Expected() []ExpectedNodes {
	return []ExpectedNodes{{Nodes: f.expects.Nodes, Expected: Expected{Why: f.expects.Why}}}
}

func (f *fakeSource) Expect(_ context.Context, o Expectation) ([]string, error) {
	if o.Why == "refuse" {
		return nil, errors.New("quorum would be lost")
	}
	f.expects = o
	return []string{"cn001 leads"}, nil
}

func TestExpectValidatesAndForwardsAnnouncements(t *testing.T) {
	must.NeedRoot(t, "operator commands require root")
	f, c, _ := startServer(t)
	o := Expectation{Nodes: []string{"cn001", "cn002"}, For: time.Hour, Why: "new <DIMMs> & fans", Force: true}
	warnings, err := c.Expect(t.Context(), o)
	if err != nil || !slices.Equal(warnings, []string{"cn001 leads"}) || f.expects.By.PID != os.Getpid() {
		t.Errorf("got %q, %v, by %+v", warnings, err, f.expects.By)
	}
	if f.expects.By = (Peer{}); !cmp.Equal(f.expects, o) {
		t.Errorf("ordered %+v", f.expects)
	}
	if list, err := c.Expected(t.Context()); err != nil || len(list) != 1 || list[0].Why != o.Why {
		t.Errorf("Expected returned %+v, %v", list, err)
	}
	for name, bad := range map[string]func(*Expectation){
		"no nodes":          func(o *Expectation) { o.Nodes = nil },
		"no reason":         func(o *Expectation) { o.Why = " " },
		"a long reason":     func(o *Expectation) { o.Why = strings.Repeat("x", WhyMax+1) },
		"several lines":     func(o *Expectation) { o.Why = "new\nDIMMs" },
		"duration too long": func(o *Expectation) { o.For = ExpectMax + 1 },
		"negative duration": func(o *Expectation) { o.For = -1 },
	} {
		o := o
		if bad(&o); o.Validate() == nil {
			t.Errorf("%s: valid", name)
		}
		if _, err := c.Expect(t.Context(), o); !isAPI(err, http.StatusBadRequest) {
			t.Errorf("%s: %v", name, err)
		}
	}
	o.Why = "refuse"
	if _, err := c.Expect(t.Context(), o); !isAPI(err, http.StatusConflict) || !strings.Contains(err.Error(), "quorum would be lost") {
		t.Error(err)
	}
}

// TestExpectMarksMissingNodesAsPlanned checks that an announced node is planned if it is gone, has left or is absent.
func TestExpectMarksMissingNodesAsPlanned(t *testing.T) {
	d := Document{}
	for s := range view.States {
		d.Members = append(d.Members, Member{Name: s.String(), State: s}, Member{Name: "other", State: s})
	}
	d.Expect(func(name string) *Expected {
		if name == "other" {
			return nil
		}
		return &Expected{}
	})
	var planned []string
	for i := range d.Members {
		if m := &d.Members[i]; m.State == view.Planned && m.Expected != nil {
			planned = append(planned, m.Name)
		}
	}
	if !slices.Equal(planned, []string{"gone", "left", "planned", "absent"}) || d.Counts[view.Planned] != 5 {
		t.Errorf("planned: %v, %v", planned, d.Counts)
	}
}
