package statuspage

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// selectedColor is a JavaScript expression for the color of the selected node's square, in the form rgb(…). legendColor
// returns the same for a state in the legend.
const selectedColor = `(() => {
	const [canvas, mark] = [document.querySelector('canvas'), document.getElementById('mark')];
	const [r, g, b] = canvas.getContext('2d').getImageData(mark.offsetLeft - canvas.offsetLeft + 2, mark.offsetTop - canvas.offsetTop + 2, 1, 1).data;
	return 'rgb(' + r + ', ' + g + ', ' + b + ')';
})()`

func legendColor(state any) string {
	return fmt.Sprintf(
		`getComputedStyle([...document.querySelectorAll('#legend button')].find(b => b.innerText.endsWith(%q)), '::before').backgroundColor`,
		fmt.Sprint(" ", state))
}

// TestPageShowsCrash checks that the page shows a crash, and shows its reason when the node is selected.
func TestPageShowsCrash(t *testing.T) {
	must.Suite(t, "site")
	c := NewCluster("tofu", Racks(3, 16))
	at, _ := serve(t, c.Handler(), "")
	b := open(t, at, 1280, 800)
	b.waitForText("#headline", "48 of 48 nodes here")

	b.do(chromedp.SendKeys(chromedp.CSS("#search input"), "cn00018"))
	b.waitForText("#node", "alive")
	b.waitFor(selectedColor + " === " + legendColor(view.Alive))

	c.Set(view.Gone, "5 rounds unanswered", "cn00018")
	b.waitForText("#headline", "47 of 48 nodes here")
	b.waitForText("#legend", "1 gone")
	b.waitForText("#latest", "cn00018: gone")
	b.waitFor(selectedColor + " === " + legendColor(view.Gone))

	place := value[struct{ X, Y float64 }](b, `(({x, y}) => ({X: x + 5, Y: y + 5}))(document.getElementById('mark').getBoundingClientRect())`)
	b.do(chromedp.KeyEvent("\u001b"))
	b.waitFor("document.getElementById('node').hidden")
	b.do(chromedp.MouseClickXY(place.X, place.Y))
	for _, text := range []string{"cn00018", "rack002", "since", "removed in epoch 2 (5 rounds unanswered)"} {
		b.waitForText("#node", text)
	}
	if len(b.pageErrors) > 0 {
		t.Errorf("errors in the page: %q", b.pageErrors)
	}
}

// TestPageShowsFindings checks that a degraded node is marked and still counts as present, until its finding clears.
func TestPageShowsFindings(t *testing.T) {
	must.Suite(t, "site")
	c := NewCluster("tofu", Racks(3, 16))
	at, _ := serve(t, c.Handler(), "")
	b := open(t, at, 1280, 800)
	b.waitForText("#legend", "48 alive")
	b.do(chromedp.SendKeys(chromedp.CSS("#search input"), "cn00018"))

	c.SetFindings(publish.Finding{
		Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: []string{"cn00018"}, Rail: "ib0", Loss: 0.05,
		Evidence: "<b>40 of 800</b>", NextCheck: "check the cable",
	}, publish.Finding{Code: publish.CodeUnreachable, Scope: publish.ScopeGroupPath, Groups: []string{"rack001", "rack003"}})
	b.waitForText("#findings", "cn00018: loss 5% on ib0; group path rack001 and rack003: unreachable")
	b.waitForText("#legend", "1 degraded")
	b.waitForText("#legend", "47 alive")
	b.waitForText("#headline", "48 of 48 nodes here")
	b.waitFor(selectedColor + " === " + legendColor("degraded"))
	for _, text := range []string{"alive, degraded", "<b>40 of 800</b>", "check the cable"} {
		b.waitForText("#node", text)
	}

	c.SetFindings()
	b.waitFor("document.getElementById('findings').hidden")
	b.waitFor(selectedColor + " === " + legendColor(view.Alive))
	if len(b.pageErrors) > 0 {
		t.Errorf("errors in the page: %q", b.pageErrors)
	}
}

// TestNamesAreEscaped checks that names and reasons are shown as text and never interpreted as HTML.
func TestNamesAreEscaped(t *testing.T) {
	must.Suite(t, "site")
	const hostile = `<img src=x onerror="document.title='taken'">`
	c := NewCluster(hostile, []Group{{Name: hostile, Nodes: []string{"cn1", "cn2" + hostile}}})
	c.Set(view.Planned, hostile, "cn2"+hostile)
	c.Announce("cn2"+hostile, hostile)
	at, _ := serve(t, c.Handler(), "")
	b := open(t, at, 1280, 800)
	b.waitForText("#view", hostile)
	b.do(chromedp.SendKeys(chromedp.CSS("#search input"), "cn2"))
	b.waitForText("#node h2", "cn2"+hostile)
	b.waitForText("#node", "removed in epoch 2 ("+hostile+")")
	b.waitForText("#node", ": "+hostile+" (root@cn2"+hostile+")")
	if n := value[int](b, "document.images.length"); n != 0 {
		t.Errorf("the page contains %d injected images", n)
	}
	if title := value[string](b, "document.title"); !strings.HasPrefix(title, "1 of 2 nodes here") {
		t.Errorf("title %q", title)
	}
}

// TestPageReportsStaleData checks the page's warnings when the serving node loses its lease, when its daemon stops, and
// when the daemon is overloaded. The page must recover each time.
func TestPageReportsStaleData(t *testing.T) {
	must.Suite(t, "site")
	c := NewCluster("tofu", Racks(1, 3))
	at, stop := serve(t, c.Handler(), "")
	b := open(t, at, 1280, 800)
	b.waitForText("#headline", "3 of 3 nodes here")
	c.Cut(true)
	b.waitForText("#headline", "View not valid")
	c.Cut(false)
	b.waitForText("#headline", "3 of 3 nodes here")
	stop()
	b.waitForText("#headline", "No answer")
	_, stop = serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "too many clients", http.StatusServiceUnavailable)
	}), at)
	b.waitForText("#view", "says: too many clients")
	stop()
	serve(t, c.Handler(), at)
	b.waitForText("#headline", "3 of 3 nodes here")
}

// TestPageOnPhone checks that the grid gets most of a phone's screen, even if the legend shows every state. Tapping the
// selected node must deselect it, because a phone has no Escape key.
func TestPageOnPhone(t *testing.T) {
	must.Suite(t, "site")
	c := NewCluster("tofu", Racks(8, 32))
	for s := range view.States {
		c.Set(s, "", fmt.Sprintf("cn%05d", 20*s+1))
	}
	at, _ := serve(t, c.Handler(), "")
	b := open(t, at, 390, 844)
	b.waitForText("#headline", "nodes here")
	b.waitForText("#legend", "frozen")
	if share := value[float64](b, "document.querySelector('main').clientHeight / innerHeight"); share < 0.6 {
		t.Errorf("the grid has only %.0f%% of the screen", 100*share)
	}
	if wide := value[float64](b, "document.documentElement.scrollWidth - innerWidth"); wide > 0 {
		t.Errorf("the page is %.0f pixels wider than the screen", wide)
	}
	b.do(chromedp.MouseClickXY(20, value[float64](b, "document.querySelector('canvas').getBoundingClientRect().top + 30")))
	b.waitForText("#node", "cn00001")
	place := value[struct{ X, Y float64 }](b, `(({x, y}) => ({X: x + 5, Y: y + 5}))(document.getElementById('mark').getBoundingClientRect())`)
	b.do(chromedp.MouseClickXY(place.X, place.Y))
	b.waitFor("document.getElementById('node').hidden")
}
