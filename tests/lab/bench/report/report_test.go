package report

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"reflect"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/noise"
	"rollcall/tests/must"
)

const ms = time.Millisecond

func comparison(service, setting string, median time.Duration, removed int) Comparison {
	return Comparison{
		Name: Name{service, setting}, Nodes: 16, Detection: Times{20, median, median * 11 / 10, 2 * median},
		FalseRemovals: []FalseRemovals{{"No load", 0}, {"Busy", removed}},
	}
}

func example() *Report {
	r := &Report{
		Comparison: []Comparison{
			comparison(Rollcall, "10 ms x 5", 50*ms, 0), comparison("slow", "a<b", 600*ms, 9), comparison("fast", "", 100*ms, 20),
		},
		Failover: []Failover{{Victim: "a member", Setting: "1 ms x 5", Decided: Times{Median: 6 * ms}}, {
			Victim: "the root", Setting: "1 ms x 5", Groups: 4, PerGroup: 4, Decided: Times{2, 9 * ms, 30 * ms, 30 * ms},
			Last: Times{Median: 12 * ms}, Spread: Times{Median: 3 * ms},
			Crashes: []LeaderCrash{{9 * ms, 12 * ms, 4 * ms, 2, 0}, {30 * ms, 33 * ms, ms, 3, 1}},
		}},
		Checks: []Check{
			{Check: noise.Check{Measured: 0.02, Modelled: 0.015, Interrupt: ms / 200}},
			{Services: []string{Rollcall}, Check: noise.Check{Measured: 0.06, Modelled: 0.05, Interrupt: ms / 200}},
		},
		Slowdown: []Slowdown{{Name{Rollcall, "defaults"}, 1950, 16, 0.07, 0.005, 0.05, 0.01, 0.04, 0.02, 0.03, 0.9, false}},
	}
	r.Rest = []Rest{
		{r.Comparison[0].Name, 16, 1, Member, time.Second, 2 * ms, ms / 2, ms, 100, 24 << 20, 5 << 20, false},
		{Name: r.Comparison[0].Name, Nodes: 64, Groups: 4, Role: Leader, Disturbed: true},
	}
	return r
}

func TestMarkdownRelatesResultsToTheFastestPeer(t *testing.T) {
	got := example().Markdown()
	for _, want := range []string{
		"| Rollcall, 10 ms x 5 | 20 | 50 ms | 55 ms | 100 ms | 0.50 |",
		"| slow, a<b | 20 | 600 ms | 660 ms | 1200 ms | 6.00 |",
		"| Busy | 0 | 9 | 20 |",
		"| The root (4 groups of 4, 1 ms x 5) | 2 | 9 ms | 30 ms | 30 ms | 1.50 | 12 ms | 3 ms | 1 ms | 4 ms | 2 to 3 | 1 |",
		"| Rollcall, 10 ms x 5 | Member of 16 | 1s | 2.5 ms | 2 ms | 0.5 ms | 100 | 1 ms | 5 MB | 24 MB |",
		"| Leader of 64 in 4 groups (unreliable: the cluster was not at rest) |",
		"| Rollcall, defaults | 1950 in groups of 16 | 0.5% | 7% | 5% | 1% | 4% | 2% | 3% | 90% |",
		"| None | 2% | 1.5% | 5 µs | passed |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

func TestMarkdownRefusesSlowdownAfterFailedCheck(t *testing.T) {
	for _, modelled := range []float64{0.2, 0.005} {
		r := example()
		r.Checks = append(r.Checks, Check{Check: noise.Check{Measured: 0.025, Modelled: modelled}})
		got := r.Markdown()
		if !strings.Contains(got, "| Rollcall, defaults | Refused, ") || !strings.Contains(got, "| failed |") || strings.Contains(got, "| 7% |") {
			t.Errorf("with %v modelled for 0.025 measured, the report is\n%s", modelled, got)
		}
	}
}

func TestMarkdownRefusesSlowdownIfCheckIsMissing(t *testing.T) {
	r := example()
	r.Checks = r.Checks[:1]
	if got := r.Markdown(); !strings.Contains(got, "| Rollcall, defaults | Refused, ") || strings.Contains(got, "| 7% |") {
		t.Errorf("without the check next to the service, the report is\n%s", got)
	}
}

func TestReadReturnsTheSavedReport(t *testing.T) {
	saved, err := json.Marshal(example())
	must.Do(t, err)
	if got, err := Read(bytes.NewReader(saved)); err != nil || !reflect.DeepEqual(got, example()) {
		t.Errorf("read %+v, %v", got, err)
	}
}

func FuzzRead(f *testing.F) {
	saved, err := json.Marshal(example())
	must.Do(f, err)
	f.Add(saved)
	f.Add([]byte(`{"rest":[{}]}`))
	f.Add([]byte(`{"comparison":[{}],"failover":[{}],"checks":[{}]}`))
	f.Fuzz(func(_ *testing.T, text []byte) {
		if r, err := Read(bytes.NewReader(text)); err == nil {
			r.Markdown()
			r.Chart()
		}
	})
}

func TestChartPlacesMarkersOnItsAxes(t *testing.T) {
	r := example()
	r.Comparison = append(r.Comparison, comparison(Rollcall, "defaults"+OfOtherDaemon, 50*ms, 0))
	text, err := r.Chart()
	must.Do(t, err)
	var svg struct {
		Rects []struct {
			Class string `xml:"class,attr"`
			X     int    `xml:"x,attr"`
			Y     int    `xml:"y,attr"`
		} `xml:"rect"`
	}
	must.Do(t, xml.Unmarshal([]byte(text), &svg))
	if len(svg.Rects) != 4 {
		t.Fatalf("want a background and three markers in\n%s", text)
	}
	ours, fast, slow := svg.Rects[1], svg.Rects[2], svg.Rects[3]
	if ours.Class != "ours" || ours.X >= fast.X || fast.X >= slow.X || ours.Y <= slow.Y || slow.Y <= fast.Y {
		t.Errorf("the markers are in the wrong order: %+v", svg.Rects)
	}
	// The axis runs from 10 to 1,000 ms, so 100 ms is in its middle. A marker's radius is 6.
	if want := (plotLeft+plotRight)/2 - 6; fast.X != want {
		t.Errorf("the marker for 100 ms is at %d, want %d", fast.X, want)
	}
	if _, err := new(Report).Chart(); err == nil {
		t.Error("drew a chart without a comparison")
	}
}

func TestChartLabelsDoNotOverlap(t *testing.T) {
	services := []Comparison{
		comparison(Rollcall, "10 ms x 5", 50*ms, 0), comparison("one", "token 20 ms", 60*ms, 0), comparison("two", "token 30 ms", 70*ms, 0),
	}
	c := newChart(services)
	for _, s := range services {
		c.label(&s)
	}
	for i, a := range c.taken {
		for _, b := range c.taken[:i] {
			if a.Overlaps(b) {
				t.Errorf("the labels at %v and %v overlap", a, b)
			}
		}
	}
}

func TestSearchTableShowsRanges(t *testing.T) {
	r := Report{Searches: []Search{
		{Name{"memberlist", "probe 30 ms"}, 30 * ms, Times{Median: 90 * ms}},
		{Name{Rollcall, "0.5 ms x 5"}, ms / 2, Times{Median: 3 * ms}},
		{Name{"memberlist", "probe 10 ms"}, 10 * ms, Times{Median: 150 * ms}},
		{Name{"memberlist", "probe 20 ms"}, 20 * ms, Times{Median: 40 * ms}},
	}}
	want := "| memberlist | 3 | probe 10 ms to probe 30 ms | 40 ms to 150 ms |\n| Rollcall | 1 | 0.5 ms x 5 | 3 ms |\n"
	if got := r.Markdown(); !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant it to contain\n%s", got, want)
	}
}
