package statuspage

import (
	"io/fs"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/view"
)

func request(method, path, tag string) *http.Response {
	r := httptest.NewRequest(method, path, nil)
	if tag != "" {
		r.Header.Set("If-None-Match", tag)
	}
	w := httptest.NewRecorder()
	Handler().ServeHTTP(w, r)
	return w.Result()
}

func TestPageIsSentOnce(t *testing.T) {
	for path, kind := range map[string]string{"/": "text/html", "/page.css": "text/css", "/main.js": "javascript", "/icon.svg": "image/svg+xml"} {
		first := request(http.MethodGet, path, "")
		if first.StatusCode != http.StatusOK || !strings.Contains(first.Header.Get("Content-Type"), kind) {
			t.Errorf("%s: %s, %s", path, first.Status, first.Header.Get("Content-Type"))
		}
		policy := first.Header.Get("Content-Security-Policy")
		if !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
			t.Errorf("%s: policy %q", path, policy)
		}
		if again := request(http.MethodGet, path, first.Header.Get("ETag")); again.StatusCode != http.StatusNotModified {
			t.Errorf("%s with its ETag: %s", path, again.Status)
		}
	}
	if none := request(http.MethodGet, "/none.js", ""); none.StatusCode != http.StatusNotFound || none.Header.Get("ETag") != "" {
		t.Errorf("missing file: %s, ETag %q", none.Status, none.Header.Get("ETag"))
	}
}

// pageFiles returns the content of each file of the page.
func pageFiles(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := fs.WalkDir(embedded, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(embedded, path)
		all[strings.TrimPrefix(path, "page/")] = string(b)
		return err
	})
	must.Do(t, err)
	return all
}

// The page never interprets data as HTML or code, and never refers to another host.
func TestPageWritesTextOnly(t *testing.T) {
	refused := regexp.MustCompile(`(?i)innerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser|\beval\b|(https?:)?//[a-z0-9]+\.`)
	for name, text := range pageFiles(t) {
		text = strings.ReplaceAll(text, `xmlns="http://www.w3.org/2000/svg"`, "")
		if found := refused.FindString(text); found != "" {
			t.Errorf("%s has %q", name, found)
		}
	}
}

// The page has a description and two colors for every state, in the order of view.State.
func TestPageKnowsEveryState(t *testing.T) {
	files := pageFiles(t)
	known := regexp.MustCompile(`(?m)^\t([a-z]+): '`).FindAllStringSubmatch(files["states.js"], -1)
	if len(known) != int(view.States) {
		t.Fatalf("the page knows %d states, there are %d", len(known), view.States)
	}
	for s := range view.States {
		if known[s][1] != s.String() {
			t.Errorf("state %d is %s, the page has %s", s, s, known[s][1])
		}
		if n := len(regexp.MustCompile(`--`+s.String()+`: #[0-9a-f]{6};`).FindAllString(files["page.css"], -1)); n != 2 {
			t.Errorf("%d colors for %s, want one for the light theme and one for the dark theme", n, s)
		}
	}
}

// States can be distinguished without color vision: alive differs from every other state in lightness, and each state
// has its own mark.
func TestStatesDifferWithoutColors(t *testing.T) {
	css := pageFiles(t)["page.css"]
	looks := []string{"degraded"}
	for s := range view.States {
		looks = append(looks, s.String())
	}
	for _, scheme := range strings.SplitN(css, "prefers-color-scheme: dark", 2) {
		light := map[string]float64{}
		for _, color := range regexp.MustCompile(`--([a-z]+): #([0-9a-f]{6});`).FindAllStringSubmatch(scheme, -1) {
			light[color[1]] = luminance(t, color[2])
		}
		alive := light[view.Alive.String()] + 0.05
		for _, s := range looks {
			other := light[s] + 0.05
			if contrast := max(alive, other) / min(alive, other); s != view.Alive.String() && contrast < 1.5 {
				t.Errorf("the contrast of %s to alive is %.2f, want 1.5", s, contrast)
			}
		}
	}
	marks := map[string]string{}
	for _, mark := range regexp.MustCompile(`--([a-z]+)-mark: "(.?)";`).FindAllStringSubmatch(css, -1) {
		if same := marks[mark[2]]; same != "" {
			t.Errorf("%s and %s have the mark %q", same, mark[1], mark[2])
		}
		marks[mark[2]] = mark[1]
	}
	if len(marks) != len(looks) {
		t.Errorf("%d marks for %d states", len(marks), len(looks))
	}
}

// luminance returns the relative luminance of the color rrggbb, as WCAG defines it.
func luminance(t *testing.T, color string) (sum float64) {
	t.Helper()
	n, err := strconv.ParseUint(color, 16, 32)
	must.Do(t, err)
	for i, weight := range []float64{0.0722, 0.7152, 0.2126} {
		v := float64(n>>(8*i)&0xff) / 255
		if v <= 0.04045 {
			v /= 12.92
		} else {
			v = math.Pow((v+0.055)/1.055, 2.4)
		}
		sum += weight * v
	}
	return sum
}
