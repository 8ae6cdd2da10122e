package report

import (
	"cmp"
	"errors"
	"fmt"
	"html"
	"image"
	"math"
	"slices"
	"strings"
	"time"
)

// The size of the chart, and the edges of the plot inside it, in pixels.
const (
	chartWidth, chartHeight = 760, 440
	plotLeft, plotRight     = 70, 730
	plotTop, plotBottom     = 100, 370
	// zeroMargin is the space below the line for zero, which keeps the markers off the axis.
	zeroMargin = 16
)

// chartStyle gives the chart its own background, so that it stays readable if the page and the browser use different
// color schemes.
const chartStyle = `<style>
text { font: 13px sans-serif; fill: #57606a }
.strong { font-weight: bold; fill: #1f2328 } .title { font-size: 16px }
.background { fill: #fff } .grid { stroke: #d8dee4 } .leader { stroke: #8c959f }
.ours { fill: #0969da; stroke: #0969da } .peer { fill: #bc4c00; stroke: #bc4c00 }
@media (prefers-color-scheme: dark) {
  text { fill: #9da7b3 } .strong { fill: #e6edf3 }
  .background { fill: #0d1117 } .grid { stroke: #30363d }
  .ours { fill: #58a6ff; stroke: #58a6ff } .peer { fill: #f0883e; stroke: #f0883e }
}
</style>
`

// chart draws one marker for each service. The time axis is logarithmic.
type chart struct {
	strings.Builder
	firstDecade, lastDecade int // These are the ends of the time axis, as powers of ten milliseconds.
	step, top               int // step is the distance between the lines for false removals, and top the highest.
	// taken holds the areas that markers and labels cover.
	taken []image.Rectangle
}

// Chart returns an SVG image that plots each service's detection time against its false removals. It omits a
// second rollcalld, whose markers would cover those of the first.
func (r *Report) Chart() (string, error) {
	services := slices.DeleteFunc(slices.Clone(r.Comparison), func(s Comparison) bool { return strings.HasSuffix(s.Setting, OfOtherDaemon) })
	if len(services) == 0 {
		return "", errors.New("draw the chart: the results contain no comparison; run the benchmark with the part compare")
	}
	for _, s := range services {
		if total := s.totalFalseRemovals(); s.Detection.Median <= 0 || s.Detection.P90 < s.Detection.Median || total < 0 || total > math.MaxInt32 {
			return "", fmt.Errorf("draw the chart: the results of %v are invalid", s.Name)
		}
	}
	slices.SortFunc(services, func(a, b Comparison) int {
		return cmp.Compare(a.Detection.Median, b.Detection.Median)
	})
	c := newChart(services)
	const title = "Detection time against false removals"
	fmt.Fprintf(c, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img">`+"\n",
		chartWidth, chartHeight)
	fmt.Fprintf(c, "<title>%s</title>\n%s"+`<rect class="background" width="100%%" height="100%%" rx="6"/>`+"\n", title, chartStyle)
	c.text(20, 30, `class="strong title"`, title)
	c.text(20, 50, "", fmt.Sprintf("%d nodes. Markers show the median, and lines extend to the 90th percentile. Lower left is better.",
		services[0].Nodes))
	c.axes()
	for _, s := range services {
		c.marker(&s)
	}
	for _, s := range services {
		c.label(&s)
	}
	return c.String() + "</svg>\n", nil
}

// newChart chooses axes that contain all services, which must be sorted by their median.
func newChart(services []Comparison) *chart {
	c := &chart{firstDecade: int(math.Floor(decades(services[0].Detection.Median)))}
	most := 0
	c.lastDecade = c.firstDecade + 1
	for _, s := range services {
		c.lastDecade = max(c.lastDecade, int(math.Ceil(decades(s.Detection.P90))))
		most = max(most, s.totalFalseRemovals())
	}
	for i := 0; c.step*5 <= most; i++ {
		c.step = []int{1, 2, 5}[i%3] * int(math.Pow10(i/3))
	}
	c.top = (most/c.step + 1) * c.step
	return c
}

func decades(d time.Duration) float64 { return math.Log10(float64(d) / float64(time.Millisecond)) }

func (c *chart) x(decade float64) int {
	return plotLeft + int((decade-float64(c.firstDecade))/float64(c.lastDecade-c.firstDecade)*(plotRight-plotLeft))
}

func (c *chart) y(removals int) int {
	return plotBottom - zeroMargin - removals*(plotBottom-zeroMargin-plotTop)/c.top
}

func (c *chart) position(s *Comparison) (x, y int) {
	return c.x(decades(s.Detection.Median)), c.y(s.totalFalseRemovals())
}

func (c *chart) axes() {
	for decade := c.firstDecade; decade <= c.lastDecade; decade++ {
		x := c.x(float64(decade))
		c.line(x, plotTop, x, plotBottom, `class="grid"`)
		c.text(x, plotBottom+18, `text-anchor="middle"`, number(math.Pow10(decade)))
	}
	for removals := 0; removals <= c.top; removals += c.step {
		c.line(plotLeft, c.y(removals), plotRight, c.y(removals), `class="grid"`)
		c.text(plotLeft-10, c.y(removals)+4, `text-anchor="end"`, fmt.Sprint(removals))
	}
	c.text((plotLeft+plotRight)/2, plotBottom+46, `text-anchor="middle"`,
		"Milliseconds from a crash until every survivor has removed the node (logarithmic)")
	c.text(20, plotTop-16, "", "Live nodes removed, over all loads")
}

// marker draws a circle for Rollcall and a square for a peer, so that the chart does not depend on color.
func (c *chart) marker(s *Comparison) {
	const radius = 6
	x, y := c.position(s)
	class, rounding := "peer", 0
	if s.Service == Rollcall {
		class, rounding = "ours", radius
	}
	end := c.x(decades(s.Detection.P90))
	c.line(x, y, end, y, fmt.Sprintf(`class="%s" stroke-width="2"`, class))
	fmt.Fprintf(c, `<rect class="%s" x="%d" y="%d" width="%d" height="%[4]d" rx="%d"/>`+"\n", class, x-radius, y-radius, 2*radius, rounding)
	c.taken = append(c.taken, image.Rect(x-radius, y-radius, max(end, x+radius), y+radius))
}

// label writes two lines at the nearest free place above or below a marker.
func (c *chart) label(s *Comparison) {
	const characterWidth, lineHeight, gap = 8, 16, 10
	x, y := c.position(s)
	name, figures := s.String(), fmt.Sprintf("%s, %d removed", Duration(s.Detection.Median), s.totalFalseRemovals())
	half := max(len(name), len(figures)) * characterWidth / 2
	center := min(max(x, plotLeft+half), chartWidth-half-2*gap)
	at := func(top int) image.Rectangle { return image.Rect(center-half, top, center+half, top+2*lineHeight+2) }
	box := at(y - gap - 2*lineHeight - 2)
search:
	for distance := gap; distance < plotBottom-plotTop; distance += gap {
		for _, b := range []image.Rectangle{at(y - distance - 2*lineHeight - 2), at(y + distance)} {
			if b.Min.Y >= plotTop-gap && b.Max.Y <= plotBottom && !slices.ContainsFunc(c.taken, b.Overlaps) {
				if box = b; distance > gap {
					edge := min(max(y, b.Min.Y), b.Max.Y)
					c.line(x, y+gap*cmp.Compare(edge, y), x, edge, `class="leader"`)
				}
				break search
			}
		}
	}
	c.taken = append(c.taken, box)
	c.text(center, box.Min.Y+lineHeight-3, `class="strong" text-anchor="middle"`, name)
	c.text(center, box.Min.Y+2*lineHeight-3, `text-anchor="middle"`, figures)
}

func (c *chart) line(x1, y1, x2, y2 int, attributes string) {
	fmt.Fprintf(c, `<line x1="%d" y1="%d" x2="%d" y2="%d" %s/>`+"\n", x1, y1, x2, y2, attributes)
}

func (c *chart) text(x, y int, attributes, text string) {
	fmt.Fprintf(c, `<text x="%d" y="%d" %s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}
